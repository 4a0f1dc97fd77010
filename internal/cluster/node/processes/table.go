// SPDX-License-Identifier: Apache-2.0

// Package processes starts, watches and ends the replicas on this host. They outlive the daemon: see package node.
//
// # Why does a daemon start replicas from its own program, and not from the program file?
//
// Between installing another version and restarting the daemon, the two differ. An older program may not know a
// setting, and a newer one would boot a machine version that the cluster did not plan for.
package processes

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"net"
	"net/http"
	"net/url"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"tandem/client"
	"tandem/internal/cluster/api"
	"tandem/internal/cluster/node/bootfiles"
	"tandem/internal/cluster/node/health"
	"tandem/internal/cluster/node/local"
	"tandem/internal/cluster/node/records"
	"tandem/internal/cluster/observe"
	"tandem/internal/cluster/registry"
	"tandem/internal/host/control"
)

// Table holds the replicas on this host.
type Table struct {
	local   *local.Host
	records *records.Records
	cache   *bootfiles.Cache
	health  *health.Monitor

	watchFile func(path string) error // see WatchEvents; it may be nil
	limits    limits
	starting  sync.Mutex // see Exclusively

	mu     sync.Mutex // only the controller of the replicas changes procs, so it reads them without the lock
	procs  map[string]*process
	counts map[string]Counts // by VM
}

// NewTable connects a Table to the parts that it uses.
func NewTable(lh *local.Host, rc *records.Records, cache *bootfiles.Cache, hm *health.Monitor) *Table {
	return &Table{local: lh, records: rc, cache: cache, health: hm, procs: map[string]*process{}, counts: map[string]Counts{}}
}

// TakeOver finds the control groups, and the replicas that an earlier daemon has left.
func (tb *Table) TakeOver() {
	var err error
	if tb.limits, err = findLimits("/proc/self/cgroup", cgroupMount); err != nil {
		tb.local.Log.Info("the memory of replicas has no limit", "err", err)
	}
	tb.adopt()
}

// Replica is a live process as it was last seen.
type Replica struct {
	VM, Token, Address string
	PID                int
	Status             control.Status
	Client             *control.Client
	Heard              time.Time // when it gave its Status

	dir string
}

func (p Replica) file(name string) string { return filepath.Join(p.dir, name) }

// ReplicaOf returns this host's live copy of a VM, if it has one.
func (tb *Table) ReplicaOf(vm string) (Replica, bool) {
	tb.mu.Lock()
	defer tb.mu.Unlock()
	p := tb.procs[vm]
	if p == nil || !p.alive {
		return Replica{}, false
	}
	return Replica{p.VM, p.Token, p.Address, p.PID, p.status, p.client, p.heard, p.dir}, true
}

// Exclusively runs work that starts replicas, or that replaces the files of their disks. No two such calls overlap.
func (tb *Table) Exclusively(work func()) {
	tb.starting.Lock()
	defer tb.starting.Unlock()
	work()
}

// Kill ends a copy at once, if it is still the one on this host.
func (tb *Table) Kill(r Replica) error {
	tb.mu.Lock()
	defer tb.mu.Unlock()
	if p := tb.procs[r.VM]; p != nil && p.Token == r.Token {
		return tb.kill(p)
	}
	return nil
}

// Replicas lists the live copies on this host, by the names of their VMs.
func (tb *Table) Replicas() (list []Replica) {
	tb.mu.Lock()
	vms := slices.Sorted(maps.Keys(tb.procs))
	tb.mu.Unlock()
	for _, vm := range vms {
		if r, alive := tb.ReplicaOf(vm); alive {
			list = append(list, r)
		}
	}
	return list
}

// Counts says what has happened to a VM's copies on this host since the daemon started.
type Counts struct {
	Mismatches         int // copies that were found to differ from the log
	UnplannedFailovers int
}

// Counts has an entry for each VM with a process here.
func (tb *Table) Counts() map[string]Counts {
	tb.mu.Lock()
	defer tb.mu.Unlock()
	counts := map[string]Counts{}
	for vm := range tb.procs {
		counts[vm] = tb.counts[vm]
	}
	return counts
}

// LivePrimaries lists the copies on this host that serve clients, or are starting in order to.
func (tb *Table) LivePrimaries() (list []*process) {
	tb.mu.Lock()
	defer tb.mu.Unlock()
	for _, p := range tb.procs {
		if p.alive && cmp.Or(p.status.Role, p.Role) == observe.RolePrimary {
			list = append(list, p)
		}
	}
	return list
}

// EndUnclaimed ends the primaries that do not hold their VM's claim. Members of etcd that were declared dead may have formed a
// quorum of their own. The claims of that quorum do not count, however high their epochs are.
func (tb *Table) EndUnclaimed(s *registry.Snapshot, primaries []*process) {
	for _, p := range primaries {
		if s.Claims[p.VM].Owner != p.Token {
			tb.local.Log.Warn("stopping a primary whose claim the cluster does not know", "vm", p.VM, "err", tb.kill(p))
		}
	}
}

// PrimaryHere returns a VM's primary if it runs on this host.
func (tb *Table) PrimaryHere(vm string) (Replica, error) {
	p, _ := tb.ReplicaOf(vm)
	if p.Status.Role != observe.RolePrimary {
		return p, api.Fail(http.StatusServiceUnavailable, fmt.Errorf("the primary of %s has just left this host: try again", vm))
	}
	return p, nil
}

// ConsoleHere opens the console of a primary on this host.
func (tb *Table) ConsoleHere(_ context.Context, name string, query url.Values) (net.Conn, error) {
	p, err := tb.PrimaryHere(name)
	if err != nil {
		return nil, err
	}
	conn, err := net.Dial("unix", p.file("control.sock"))
	if err != nil {
		return nil, err
	}
	return client.Upgrade(conn, "/console?"+query.Encode())
}

// ScreenHere opens the screen of a primary on this host.
func (tb *Table) ScreenHere(ctx context.Context, name string, _ url.Values) (net.Conn, error) {
	p, err := tb.PrimaryHere(name)
	if err != nil {
		return nil, err
	}
	if !p.Status.Screen {
		return nil, api.Fail(http.StatusConflict, control.ErrNoScreen)
	}
	return control.DialScreen(ctx, p.file("control.sock"))
}

// PipeHere opens a pipe to the guest agent of a primary on this host.
func (tb *Table) PipeHere(ctx context.Context, name string, _ url.Values) (net.Conn, error) {
	p, err := tb.PrimaryHere(name)
	if err != nil {
		return nil, err
	}
	return control.DialPipe(ctx, p.file("control.sock"))
}

// DialOrigin opens a connection over which a copy asks for the blocks that its disks lack.
func (p Replica) DialOrigin(ctx context.Context) (net.Conn, error) {
	return control.DialOrigin(ctx, p.file("control.sock"))
}

// DialArchive opens the connection over which a copy's VM is archived.
func (p Replica) DialArchive(ctx context.Context) (net.Conn, error) {
	return control.DialArchive(ctx, p.file("control.sock"))
}

// HasReplica reports whether this host has a live copy of a VM.
func (tb *Table) HasReplica(vm string) bool { _, has := tb.ReplicaOf(vm); return has }
