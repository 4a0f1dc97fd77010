// SPDX-License-Identifier: Apache-2.0

package evidence

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"math"
	"slices"
	"strings"
	"time"

	"tandem/internal/cluster/node/processes"
	"tandem/internal/cluster/node/records"
	"tandem/internal/cluster/observe"
	"tandem/internal/cluster/vmspec"
	"tandem/internal/cluster/wiring"
	"tandem/internal/host/control"
	"tandem/internal/host/tap"
)

const (
	repairEvery = time.Second
	// tellEvery bounds the events about one copy, if another program keeps undoing a repair.
	tellEvery = time.Minute
	// muteTime is how long a backup may fail to answer at its control socket before it is replaced.
	muteTime = 30 * time.Second
)

// repair puts back what the taps of this host's copies have lost, and ends a backup that could never take over. The
// cluster replaces that. The names of devices and bridges come from the VM's record, because a copy is not trusted.
func (ec *Collector) repair(ctx context.Context, replicas []processes.Replica, now time.Time) {
	if now.Sub(ec.repaired) < repairEvery {
		return
	}
	ec.repaired = now
	for _, p := range replicas {
		if p.Status.State == "" {
			continue // it is still setting its taps up
		}
		v, _ := ec.health.VM(p.VM)
		for _, card := range vmspec.Cards(v.Spec) {
			if cfg, isTap := card.Tap(); isTap {
				ec.repairTap(ctx, p, cfg, now)
			}
		}
		if cfg, routed := vmspec.Route(v.Spec); routed && p.Status.State == control.Replaying && errors.Is(ec.health.Wiring(cfg.Addresses[0]).Trouble, wiring.ErrTapLost) {
			ec.replace(ctx, p, "its tap device "+cfg.Device()+" was deleted", now)
		}
		following := ec.records.Trouble() == nil && v.Primary != nil && v.Primary.Node != ec.records.Self() && p.Status.State == control.Replaying
		if following && p.Rehearses && now.Sub(p.Heard) > muteTime {
			ec.replace(ctx, p, "it no longer answers at its control socket", now)
		}
	}
}

func (ec *Collector) repairTap(ctx context.Context, p processes.Replica, cfg tap.Config, now time.Time) {
	var tests control.TapTests
	if r := p.Status.Rehearsal; r != nil {
		if at := slices.IndexFunc(r.Taps, func(t control.TapTests) bool { return t.Name == cfg.Name }); at >= 0 {
			tests = r.Taps[at]
		}
	}
	if tests.Deleted {
		if p.Status.Role == observe.RoleBackup && p.Status.State == control.Replaying {
			ec.replace(ctx, p, "its tap device "+cfg.Name+" was deleted", now)
		}
		return
	}
	cfg.MTU = max(cfg.MTU, min(tests.MTU, math.MaxUint16))
	lost, err := ec.local.System.RestoreTap(cfg)
	switch {
	case err != nil:
		ec.tell(ctx, p, "trouble", fmt.Sprintf("on %s, %v", ec.records.Self(), err), now)
	case len(lost) > 0:
		ec.tell(ctx, p, records.KindRepaired, fmt.Sprintf("the tap device %s on %s had lost %s, and has it again", cfg.Name, ec.records.Self(), strings.Join(lost, " and ")), now)
	}
}

func (ec *Collector) replace(ctx context.Context, p processes.Replica, why string, now time.Time) {
	if ec.table.Kill(p) == nil {
		ec.tell(ctx, p, records.KindRepaired, "the backup on "+ec.records.Self()+" is replaced, because "+why, now)
	}
}

// repairEvent is the last event about a repair.
type repairEvent struct {
	text string
	at   time.Time
}

// tell records an event as soon as etcd takes it. A restart of the network takes etcd away too.
func (ec *Collector) tell(ctx context.Context, p processes.Replica, kind, text string, now time.Time) {
	maps.DeleteFunc(ec.told, func(_ string, e repairEvent) bool { return now.Sub(e.at) >= tellEvery })
	if text != ec.told[p.VM].text {
		ec.told[p.VM] = repairEvent{text, now}
		ec.records.EventSoon(ctx, p.VM, kind, text)
	}
}
