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

	"tandem/internal/cluster/datapath"
	"tandem/internal/cluster/node/processes"
	"tandem/internal/cluster/node/records"
	"tandem/internal/cluster/observe"
	"tandem/internal/host/control"
	"tandem/internal/host/tap"
)

// This file repairs the network of this host's copies, and kills a backup that can't be repaired. The planner then makes a new backup.
//
// The rule: a copy is killed only if it is a backup by its last status (Replaying), and its tap is gone or its control socket has been
// silent for silentTime. That costs protection for a while but no service, because the primary continues as after any loss of a backup.
// The status of a silent copy is old, so that case also needs etcd to work and to name a primary on another host. The rule assumes that
// the backup does not go live between that status and the kill.

const (
	repairEvery = time.Second
	// eventEvery bounds the events about one copy, if another program keeps undoing a repair.
	eventEvery = time.Minute
	// silentTime is how long a backup may fail to answer at its control socket before it is replaced.
	silentTime = 30 * time.Second
)

// repair restores the settings that the taps of this host's copies have lost, and replaces the backups that could never take over.
// The names of devices and bridges come from the VM's record, because a copy is not trusted.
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
		for _, card := range v.Spec.Cards {
			if cfg, isTap := card.Tap(); isTap {
				ec.repairTap(ctx, p, cfg, now)
			}
		}
		if cfg, routed := v.Spec.Route(); routed && p.Status.State == control.Replaying && errors.Is(ec.health.DataPath(cfg.Addresses[0]).Trouble, datapath.ErrTapLost) {
			ec.replace(ctx, p, "its tap device "+cfg.Device()+" was deleted", now)
		}
		primaryElsewhere := ec.records.Trouble() == nil && v.Primary != nil && v.Primary.Node != ec.records.Self()
		following := primaryElsewhere && p.Status.State == control.Replaying
		if following && now.Sub(p.Heard) > silentTime {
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
		ec.recordEvent(ctx, p, "trouble", fmt.Sprintf("on %s, %v", ec.records.Self(), err), now)
	case len(lost) > 0:
		ec.recordEvent(ctx, p, records.KindRepaired, fmt.Sprintf("the tap device %s on %s had lost %s, and has it again", cfg.Name, ec.records.Self(), strings.Join(lost, " and ")), now)
	}
}

func (ec *Collector) replace(ctx context.Context, p processes.Replica, why string, now time.Time) {
	if ec.table.Kill(p) == nil {
		ec.recordEvent(ctx, p, records.KindRepaired, "the backup on "+ec.records.Self()+" is replaced, because "+why, now)
	}
}

// repairEvent is the last event about a repair.
type repairEvent struct {
	text string
	at   time.Time
}

// recordEvent records an event as soon as etcd takes it. It may have to wait, because a restart of the network also cuts this host off from etcd.
func (ec *Collector) recordEvent(ctx context.Context, p processes.Replica, kind, text string, now time.Time) {
	maps.DeleteFunc(ec.lastEvents, func(_ string, e repairEvent) bool { return now.Sub(e.at) >= eventEvery })
	if text != ec.lastEvents[p.VM].text {
		ec.lastEvents[p.VM] = repairEvent{text, now}
		ec.records.EventSoon(ctx, p.VM, kind, text)
	}
}
