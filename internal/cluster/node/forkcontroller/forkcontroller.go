// SPDX-License-Identifier: Apache-2.0

// Package forkcontroller runs this host's fork.Machine. It tells the machine what the host sees, stores its state, and carries out its actions.
// All decisions are the machine's.
//
// Suppose that the primary's server a and the witness lose power, and that the operator runs tandem cluster dead a w on b:
//
//  1. Wait. The backup's claim gets no answer. Machine.Watch notes it as outlived if a is still heard on the clients' network.
//     cluster/node/advice puts the command into the status.
//  2. Forecast. Controller.survey collects each machine's signs of life. Machine.Assess refuses the confirmation if one of
//     them answers. Otherwise it returns the actions, and what they leave of each VM. That is the dry run which the operator
//     sees.
//  3. Prepare. Machine.Confirm returns the same actions: end the outlived backups, save the records, distrust the idle disks,
//     and stop the member of etcd.
//  4. Restart. Machine.BeforeStart fixes the new history and the claims from before it, which are stored. node/member starts
//     the member as the only voter. The backup's claim now succeeds, and clients are served.
//  5. Record. Machine.AfterStart has the history and each VM's registry.Fork written to etcd, and only then forgets them.
//     After a crash the next daemon repeats that. cluster/node/rescue then starts the VMs that had no backup waiting.
//  6. Return. a boots, and Machine.MayStart holds its VMs until a peer query (node/peerquery). Machines know each other by
//     keys that outlast certificates and clusters (node/keyring). cluster/fork/splitbrain finds that b is in the later
//     history.
//  7. Give way. a saves its records as a cluster backup, discards its log, and joins b. It compares its disks with the
//     recorded fork, and sets them aside if they may be newer (cluster/node/disks/fork.go).
package forkcontroller

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"tandem/internal/base/atomicfile"
	"tandem/internal/cluster/etcd"
	"tandem/internal/cluster/fork"
	"tandem/internal/cluster/node/disks"
	"tandem/internal/cluster/node/health"
	"tandem/internal/cluster/node/keyring"
	"tandem/internal/cluster/node/local"
	"tandem/internal/cluster/node/member"
	"tandem/internal/cluster/node/peerquery"
	"tandem/internal/cluster/node/processes"
	"tandem/internal/cluster/node/records"
	"tandem/internal/cluster/registry"
)

// Parts are those of the daemon that a Controller uses.
type Parts struct {
	Local   *local.Host
	Records *records.Records
	Keyring *keyring.Keyring
	Member  *member.Member
	Table   *processes.Table
	Health  *health.Monitor
	Storage *disks.Storage
}

// Controller runs the machine. Three kinds of goroutine call it: the one that starts the member, the daemon's controllers, and requests.
type Controller struct {
	Parts

	turn   sync.Mutex // is held by a request, and while a peer query is acted on; the goroutine that starts the member needs none
	forked chan error // gets the outcome of each fork that has needed a restart

	mu         sync.Mutex
	machine    *fork.Machine
	storedFork *fork.Fork // the machine replaces its Fork, and never changes it

	fileMu sync.Mutex // is held while local.ForkFile is replaced
	stored []byte
}

// NewController connects a Controller to the parts that it uses.
func NewController(p Parts) *Controller {
	return &Controller{Parts: p, machine: fork.New(time.Now(), fork.Saved{}), forked: make(chan error, 1), stored: []byte("{}")}
}

func (ct *Controller) path(names ...string) string {
	return filepath.Join(ct.Local.State, filepath.Join(names...))
}

// Load reads what an earlier daemon has left, and undoes what it has left half done.
func (ct *Controller) Load(ctx context.Context) error {
	// Release 0.10 has stored a fork beside the log, and an empty file for a member that was being filled.
	recorded, filling := ct.path(local.EtcdDir, local.ForkFile), ct.path("etcd.filling")
	var saved fork.Saved
	if err := cmp.Or(readJSON(ct.path(local.ForkFile), &saved), readJSON(recorded, &saved.Fork)); err != nil {
		return err
	}
	ct.stored = nil
	if _, err := os.Stat(filling); err == nil {
		saved.Fork = &fork.Fork{Unfilled: true}
	}
	ct.machine = fork.New(time.Now(), saved)
	if saved.Fork == nil {
		ct.stored, _ = json.Marshal(saved) // it has nothing that could fail
		return nil
	}
	if err := ct.store(); err != nil {
		return err
	}
	if err := errors.Join(os.RemoveAll(recorded), os.RemoveAll(filling), atomicfile.SyncDir(ct.Local.State)); err != nil {
		return err
	}
	return ct.run(ctx, nil, ct.machine.Resume())
}

func readJSON(path string, to any) error {
	if err := local.LoadJSON(path, to); err != nil {
		return unrecorded(err, path)
	}
	return nil
}

func unrecorded(err error, path string) error {
	return fmt.Errorf("record that this host has continued alone: %w; remove the cause, or else delete %s and copy the other servers' disks before they rejoin", err, path)
}

// step calls the machine. It waits for nothing, so that the status can always ask.
func (ct *Controller) step(event func(*fork.Machine)) {
	ct.mu.Lock()
	defer ct.mu.Unlock()
	event(ct.machine)
}

// store writes the machine's state if it has changed.
func (ct *Controller) store() error {
	ct.fileMu.Lock()
	defer ct.fileMu.Unlock()
	var saved fork.Saved
	ct.step(func(m *fork.Machine) { saved = m.Saved() })
	text, _ := json.Marshal(saved) // it has nothing that could fail
	if !bytes.Equal(text, ct.stored) {
		if err := etcd.WriteFile(ct.path(local.ForkFile), text, 0o600); err != nil {
			return err
		}
	}
	ct.stored = text
	ct.step(func(*fork.Machine) { ct.storedFork = saved.Fork })
	return nil
}

// storeFork is store if the Fork has changed. WatchBackups stores the rest, so that a full drive does not keep the member from starting.
func (ct *Controller) storeFork() error {
	var isStored bool
	if ct.step(func(m *fork.Machine) { isStored = m.Saved().Fork == ct.storedFork }); isStored {
		return nil
	}
	return ct.store()
}

// run carries out actions in their order until one fails. The Fork is stored before each, and after the last.
func (ct *Controller) run(ctx context.Context, set *local.Settings, actions []fork.Action) error {
	w := &work{set: set}
	defer w.close()
	for _, a := range actions {
		err := ct.storeFork()
		if err == nil || a.Kind == fork.EndCopy { // a copy that must end does so even if the drive is full
			err = cmp.Or(ct.do(ctx, w, a), err)
		}
		if ct.step(func(m *fork.Machine) { m.Done(a, err) }); err != nil && a.Kind != fork.EndCopy {
			return err
		}
	}
	return ct.storeFork()
}

// look returns what this host sees without asking anybody.
func (ct *Controller) look() fork.Sight {
	s := fork.Sight{Now: time.Now(), Self: ct.Member.PeerState(), Removed: ct.Keyring.State().Out, Since: ct.Member.RunningSince(),
		Records: ct.Records.Last(), WasUp: ct.Records.Seen() != nil, Copies: ct.Table.Copies()}
	s.Seated = slices.ContainsFunc(ct.Records.Members(), func(m etcd.Member) bool { return m.ID == s.Self.Member })
	return s
}

// MayStart reports whether a VM may boot on this server.
func (ct *Controller) MayStart(vm string) (may bool) {
	ct.step(func(m *fork.Machine) { may = m.MayStart(vm) })
	return may || !ct.hasMember()
}

func (ct *Controller) hasMember() bool {
	set := ct.Records.Settings()
	return set != nil && set.Embedded && !set.NoMember
}

// ForkAt returns the fork to record for a VM whose reservation is overruled.
func (ct *Controller) ForkAt(vm string, cl registry.Claim) (f registry.Fork) {
	s := ct.look()
	ct.step(func(m *fork.Machine) { f = m.ForkAt(s, vm, cl) })
	return f
}

// QueryPeers makes a peer query while the member runs, and acts on it.
func (ct *Controller) QueryPeers(ctx context.Context) error {
	if ct.Member.RunningSince().IsZero() || ct.Member.IsBecoming() {
		return nil
	}
	call := ct.ask(ctx)
	if ctx.Err() != nil || !ct.turn.TryLock() { // a request is under way, which asks the machines itself
		return nil
	}
	defer ct.turn.Unlock()
	return ct.hear(ctx, call)
}

func (ct *Controller) ask(ctx context.Context) (call fork.PeerQuery) {
	s := ct.look()
	ct.step(func(m *fork.Machine) { call = m.Call(s) })
	servers := slices.DeleteFunc(ct.Member.Caller.Servers(s.Self.History), func(server peerquery.Server) bool { return !call.Asks(server.Name, server.Removed) })
	for _, server := range servers {
		if !server.Removed {
			call.Asked = append(call.Asked, server.Name)
		}
	}
	call.Reports = ct.Member.Caller.Ask(ctx, s.Self, servers)
	return call
}

func (ct *Controller) hear(ctx context.Context, call fork.PeerQuery) error {
	s, was := ct.look(), ct.Records.Split()
	var actions []fork.Action
	ct.step(func(m *fork.Machine) {
		mayStart := m.MayStart("")
		actions = m.Heard(s, call)
		if ct.Records.SetSplit(m.Decision()); !mayStart && m.MayStart("") {
			ct.Local.Kick()
		}
	})
	if now := ct.Records.Split().Split; now != "" && now != was.Split {
		ct.Local.Log.Error("split brain", "why", now)
	}
	return ct.run(ctx, ct.Records.Settings(), actions)
}

// WatchBackups tells the machine which servers are heard on the clients' network.
func (ct *Controller) WatchBackups(context.Context) error {
	s := fork.Sight{Now: time.Now(), Records: ct.Records.Last(), Copies: ct.Table.Copies()}
	s.Peers = ct.peersOnLAN(s)
	var before, after []string
	ct.step(func(m *fork.Machine) { before = m.Saved().Outlived; m.Watch(s); after = m.Saved().Outlived })
	if len(after) > len(before) {
		ct.Local.Log.Warn("a primary's server is only cut off, so a backup here may fall behind")
	}
	return ct.store()
}
