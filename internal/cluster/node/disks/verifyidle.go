// SPDX-License-Identifier: Apache-2.0

package disks

import (
	"context"
	"errors"
	"fmt"
	"net/url"
	"slices"
	"sync"
	"time"

	"tandem/client"
	"tandem/internal/cluster/api"
	"tandem/internal/cluster/node/local"
	"tandem/internal/cluster/node/tasks"
	"tandem/internal/cluster/observe"
	"tandem/internal/cluster/specs"
	"tandem/internal/host/nbd"
	"tandem/internal/host/volume"
	"tandem/internal/services/filedisk"
	"tandem/internal/services/store/wire"
)

// idleResult is the outcome of a request to verify what no primary verifies.
type idleResult struct {
	Verified int             `json:"verified"` // copies of disks and snapshots
	Damage   []client.Damage `json:"damage,omitempty"`
}

// VerifyIdle verifies this host's snapshots and idle disks of a VM now.
func (sg *Storage) VerifyIdle(ctx context.Context, vm string, q client.VerifyRequest) (result idleResult, _ error) {
	c, s, v, err := sg.records.LoadVM(ctx, vm)
	if err != nil {
		return result, api.Refuse("%v", err) // "not found" would mean that this daemon is too old
	}
	items, err := sg.items(s)
	plan := observe.VerifyPlanOf(s, v)
	if q.Rate > 0 {
		plan.Rate = min(q.Rate, 1<<40)
	}
	for _, it := range items {
		if it.VM != vm || it.Kind == client.StoreData || sg.isInUse(s, it) || err != nil {
			continue
		}
		var d client.Damage
		if d, err = sg.scrubItem(ctx, c, it, plan); errors.Is(err, filedisk.ErrChanging) {
			err = api.Refuse("%s was started or changed meanwhile", vm)
		}
		if result.Verified++; d.Kind != "" {
			result.Damage = append(result.Damage, d)
		}
	}
	return result, errors.Join(err, sg.scrubbed.save())
}

// verifyIdle has all hosts and stores verify at once, and adds their findings to a run.
func (vf *Verifier) verifyIdle(ctx context.Context, r *tasks.Run, vm string, rate uint64, run *client.VerifyRun) error {
	_, s, v, err := vf.records.LoadVM(ctx, vm)
	if err != nil {
		return err
	}
	var mu sync.Mutex
	var all sync.WaitGroup
	ask := func(who string, do func() (idleResult, error)) {
		all.Go(func() {
			found, failed := do()
			mu.Lock()
			defer mu.Unlock()
			run.Others, run.Damage = run.Others+found.Verified, append(run.Damage, found.Damage...)
			switch {
			case client.Missing(failed):
				r.Warn("%s was left out, because it runs an older release", who)
			case errors.Is(failed, nbd.ErrNoChecksums):
				r.Warn("%s was left out, because %v", who, failed)
			case failed != nil:
				err = errors.Join(err, api.Refuse("%s: %v", who, failed))
			}
		})
	}
	for _, h := range vf.records.VMHosts(s) {
		q := client.VerifyRequest{Rate: rate}
		switch _, up := s.Alive[h.Name]; {
		case h.Name == vf.records.Self():
			ask(h.Name, func() (idleResult, error) { return vf.storage.VerifyIdle(ctx, vm, q) })
		case up:
			ask(h.Name, func() (found idleResult, err error) {
				err = vf.storage.peers.AskPeer(ctx, h, 0, "POST", "vms/"+url.PathEscape(vm)+"/verify-idle", q, &found)
				return found, err
			})
		default:
			r.Warn("%s was left out, because it is down", h.Name)
		}
	}
	for _, disk := range v.Spec.StoreDisks() {
		ask("disk "+disk, func() (idleResult, error) { return verifyOnStore(ctx, vm, disk, rate, r.Progress) })
	}
	all.Wait()
	slices.SortFunc(run.Damage, func(a, b client.Damage) int {
		return item{a.Kind, a.Where, a.Name}.compare(item{b.Kind, b.Where, b.Name})
	})
	return err
}

// storeTime is how long a store may take to answer a question about a verification.
const storeTime = 10 * time.Second

// verifyOnStore has a store verify a disk, and waits for the result.
func verifyOnStore(ctx context.Context, vm, disk string, rate uint64, progress func(client.Progress)) (result idleResult, err error) {
	ask := func(ctx context.Context, q wire.Verify) (wire.Verified, error) {
		ctx, cancel := context.WithTimeout(ctx, storeTime)
		defer cancel()
		return nbd.Verify(ctx, disk, q)
	}
	found, err := ask(ctx, wire.Verify{Begin: true, Rate: rate})
	for err == nil && found.Running {
		progress(client.Progress{Done: found.Done, Total: found.Size})
		select {
		case <-ctx.Done():
		case <-time.After(local.Tick):
		}
		found, err = ask(ctx, wire.Verify{})
	}
	switch {
	case ctx.Err() != nil:
		_, _ = ask(context.WithoutCancel(ctx), wire.Verify{Stop: true}) // otherwise it runs to its end
		return result, ctx.Err()
	case err != nil:
		return result, err
	case found.Unchecked != "":
		return result, fmt.Errorf("it has no checksums: %.300s", found.Unchecked)
	case found.Error != "":
		return result, fmt.Errorf("the store could not verify it: %.300s", found.Error)
	}
	if result.Verified = 1; found.Damaged > 0 {
		store, export, _ := specs.StoreOf(volume.Parse(disk))
		result.Damage = []client.Damage{{Kind: client.StoreData, VM: vm, Name: export, Where: store, Sectors: found.Damaged, FirstByte: found.FirstByte}}
	}
	return result, nil
}
