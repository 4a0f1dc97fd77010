// SPDX-License-Identifier: Apache-2.0

package archives

import (
	"context"
	"maps"
	"slices"
	"sync"
	"time"

	"tandem/internal/base/async"
	"tandem/internal/cluster/node/records"
	"tandem/internal/cluster/registry"
	"tandem/internal/services/archive"
)

const (
	// standbyEvery is how often a server tries each archive, for one VM that runs elsewhere.
	standbyEvery = 30 * time.Second
	// A failure is reported when a second try after standbyAgain has failed too.
	standbyAgain = 5 * time.Second
	// cacheTime is how long a client of a network file system may miss a new file.
	cacheTime = time.Minute
)

// standby rehearses what this server would do if it got the primary of a VM that runs elsewhere.
type standby struct {
	mu       sync.Mutex
	verdicts map[string]string // by VM: why this server could not continue the history; empty if it has shown that it could
}

// keep tests one VM at a time, because all VMs share the connection and the credentials. It repeats the test of a VM until it passes.
func (sb *standby) keep(ctx context.Context, rc *records.Records, id string, a *archive.Archive) {
	for turn, failures := 0, 0; ; {
		pause, verdicts := standbyAgain, map[string]string{}
		bases := basesElsewhere(rc.Newest(), rc.Self(), id)
		if vms := slices.Sorted(maps.Keys(bases)); len(vms) > 0 {
			vm := vms[turn%len(vms)]
			err := tryTakeover(archive.RetryFor(ctx, archive.ShortRetry), a.Of(vm), bases[vm])
			failures++
			if err == nil {
				turn, failures, pause = turn+1, 0, standbyEvery
			}
			for _, other := range vms {
				if err == nil {
					verdicts[other] = ""
				} else if failures > 1 && (other == vm || !archive.IsDamage(err)) {
					verdicts[other] = brief(err)
				}
			}
		}
		sb.mu.Lock()
		sb.verdicts = verdicts
		sb.mu.Unlock()
		if !async.Sleep(ctx, pause) {
			return
		}
	}
}

// basesElsewhere returns, by VM, the time of the newest base that another host has stored in an archive.
func basesElsewhere(s *registry.Snapshot, self, id string) map[string]time.Time {
	bases := map[string]time.Time{}
	for host, alive := range s.Alive {
		for vm, r := range alive.Archived {
			if host != self && r.Archive == id && !r.Saved.IsZero() {
				bases[vm] = r.Base
			}
		}
	}
	return bases
}

// tryTakeover writes to an archive, and reads the base that another host has put there.
func tryTakeover(ctx context.Context, h *archive.History, base time.Time) error {
	_, err := h.Open(ctx)
	if err == nil {
		_, err = h.CheckClock(ctx, time.Now())
	}
	if err == nil {
		err = h.Check(ctx)
	}
	if err != nil {
		return err
	}
	err = h.Touch(ctx, archive.MillisOf(base))
	if archive.IsDamage(err) && time.Since(base) < cacheTime {
		return nil
	}
	return err
}

// found returns the verdicts. Nobody changes the map.
func (sb *standby) found() map[string]string {
	sb.mu.Lock()
	defer sb.mu.Unlock()
	return sb.verdicts
}
