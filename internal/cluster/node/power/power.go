// SPDX-License-Identifier: Apache-2.0

// Package power shuts guests down before their hosts lose power, and starts them again afterwards.
//
// For a power cut, all guests are shut down in order (shutdown.go), and a record in etcd has them started in order once a
// server has booted (start.go). For the reboot of one host, its VMs move away if they can (reboot.go).
//
// # Why do VMs stay switched on during cluster shutdown?
//
// A guest that has powered off by itself is not started again, so one record of the shutdown is enough to hold the VMs
// and to remember them. The records of the VMs do not change, and the provider sees no drift. A server's boot ends the
// shutdown, because that shows that the power is back.
package power

import (
	"cmp"
	"context"
	"fmt"
	"time"

	"tandem/client"
	"tandem/internal/base/async"
	"tandem/internal/cluster/api"
	"tandem/internal/cluster/etcd"
	"tandem/internal/cluster/node/health"
	"tandem/internal/cluster/node/local"
	"tandem/internal/cluster/node/planner"
	"tandem/internal/cluster/node/processes"
	"tandem/internal/cluster/node/records"
	"tandem/internal/cluster/node/relay"
	"tandem/internal/cluster/node/tasks"
	"tandem/internal/cluster/observe"
	"tandem/internal/cluster/registry"
)

// Manager is a daemon's part in shutdowns and reboots.
type Manager struct {
	local   *local.Host
	records *records.Records
	health  *health.Monitor
	table   *processes.Table
	planner *planner.Planner
	relay   *relay.Relay
	tasks   *tasks.Runner
	ties    processes.TieBreaker
}

// NewManager connects a Manager to the parts that it uses.
func NewManager(lh *local.Host, rc *records.Records, hm *health.Monitor, table *processes.Table, pl *planner.Planner, rl *relay.Relay, rn *tasks.Runner,
	ties processes.TieBreaker) *Manager {
	rn.Register(client.TaskClusterStart, tasks.Kind{Role: client.Operate, Portable: true, New: func() tasks.Work { return &starting{} }})
	return &Manager{local: lh, records: rc, health: hm, table: table, planner: pl, relay: rl, tasks: rn, ties: ties}
}

const (
	defaultTimeout = 2 * time.Minute
	longestTimeout = time.Hour
	// askAgain is the time between two requests to a guest. It may have been booting, or have failed over.
	askAgain = 10 * time.Second
	// powerOffTime is how long a VM may take to end after its power was cut.
	powerOffTime = 15 * time.Second
)

// timeoutsOf returns the time that each guest gets for its shutdown, and the time for moves.
func timeoutsOf(q client.ShutdownRequest) (guest, moves time.Duration, err error) {
	if limit := int64(longestTimeout / time.Second); min(q.Timeout, q.MoveTimeout) < 0 || max(q.Timeout, q.MoveTimeout) > limit {
		err = api.Refuse("a timeout must be from 1s to %v", longestTimeout)
	}
	return cmp.Or(time.Duration(q.Timeout)*time.Second, defaultTimeout), cmp.Or(time.Duration(q.MoveTimeout)*time.Second, defaultTimeout), err
}

// shutDownAll shuts some guests down concurrently. ended reports whether a VM is off.
func (m *Manager) shutDownAll(ctx context.Context, vms []string, timeout time.Duration, ended func(vm string) bool) []client.VMOutcome {
	return async.Map(vms, func(vm string) client.VMOutcome {
		if m.repeatCommand(ctx, vm, relay.Shutdown, timeout, ended) == nil {
			return client.VMOutcome{VM: vm, Outcome: client.ShutDown}
		}
		err := context.Cause(ctx)
		if err == nil {
			err = m.repeatCommand(ctx, vm, relay.PowerOff, powerOffTime, ended)
		}
		if err != nil {
			return client.VMOutcome{VM: vm, Outcome: client.StillRuns, Error: err.Error()}
		}
		return client.VMOutcome{VM: vm, Outcome: client.PoweredOff}
	})
}

// repeatCommand repeats a command until a VM has ended. After the timeout it returns the error of the last try.
func (m *Manager) repeatCommand(ctx context.Context, vm string, command relay.Command, timeout time.Duration, ended func(vm string) bool) (err error) {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	next := time.Now()
	for !ended(vm) {
		if now := time.Now(); !now.Before(next) && ctx.Err() == nil {
			err = m.relay.Command(ctx, vm, command)
			next = now.Add(askAgain)
			if err != nil {
				next = now.Add(time.Second)
			}
		}
		if !async.Sleep(ctx, local.Tick) {
			return cmp.Or(err, fmt.Errorf("it has not ended within %v", timeout))
		}
	}
	return nil
}

// hasLeft reports whether this host has no copy of a VM.
func (m *Manager) hasLeft(vm string) bool { return !m.table.HasReplica(vm) }

func (m *Manager) hasEtcd() bool { return m.records.Client() != nil && m.records.Trouble() == nil }

// record changes the records now if etcd answers, and otherwise as soon as it does. If the host goes down
// first, the others never learn that its guests were shut down, and start them as after any power cut.
func (m *Manager) record(ctx context.Context, change func(context.Context, *etcd.Client, *registry.Snapshot) error) {
	retry := func(ctx context.Context) error {
		return m.records.Retry(ctx, func(c *etcd.Client, s *registry.Snapshot) error { return change(ctx, c, s) })
	}
	soon, cancel := context.WithTimeout(ctx, local.FindTime)
	defer cancel()
	if !m.hasEtcd() || retry(soon) != nil {
		_ = m.local.Later(ctx, func(ctx context.Context) { _ = retry(ctx) }) // either fails only when the daemon ends
	}
}

// primariesHere lists the VMs whose primary is on this host.
func (m *Manager) primariesHere() (list []processes.Replica) {
	for _, p := range m.table.Replicas() {
		if p.Status.Role == observe.RolePrimary {
			list = append(list, p)
		}
	}
	return list
}
