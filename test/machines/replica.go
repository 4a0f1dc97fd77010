// SPDX-License-Identifier: Apache-2.0

package machines

import (
	"context"
	"encoding/binary"
	"encoding/json"
	"errors"
	"os"
	"slices"
	"strconv"
	"strings"
	"time"

	"tandem/client"
	"tandem/internal/cluster/etcd"
	"tandem/internal/cluster/node/local"
	"tandem/internal/cluster/vmspec"
	"tandem/internal/core/replica/report"
	"tandem/internal/host/control"
	"tandem/internal/host/nic"
	"tandem/internal/host/site"
	"tandem/internal/host/volume"
)

// Replica stands in for the process of a copy. Its daemon sees the same flags, socket and files as of a real one, and it
// claims through the real arbiter. It uses its first disk, and opens a store and a switch for real (shared.go).
type Replica struct {
	Machine   *Machine
	VM, Token string
	Spec      client.Spec
	Primary   bool
	State     string // as in control.Status; empty before a primary's first claim
	Guest     Guest

	pid     int
	args    []string
	life    context.Context
	die     func()
	arbiter *etcd.Arbiter
	epoch   uint64
	timers  control.Timers
	started time.Time
	since   time.Time // in its State
	heard   time.Time // its peer
	proven  time.Time // when it last rehearsed a claim

	followers []*follower // of a primary
	handing   *follower   // that it has told to take over
	leader    *Replica    // of a backup
	others    []*Replica  // the other backups that it knows
	shared    sharedDevices
}

// Guest is the state that the copies share.
type Guest struct {
	Writes   uint64 // that its disk has
	PowerOns uint64
	LinkDown bool

	stored uint64 // what the guest believes to be on its disk
}

func (m *Machine) startReplica(pid int, args []string, ended func()) error {
	r := &Replica{Machine: m, pid: pid, args: args, Primary: args[2] == "primary", started: time.Now(), since: time.Now(), proven: time.Now()}
	r.VM, r.Token = r.flag("name"), r.flag("owner")
	spec, err := os.ReadFile(r.flag("spec"))
	if err := errors.Join(err, json.Unmarshal(spec, &r.Spec)); err != nil {
		return err
	}
	life, die := context.WithCancel(m.cluster.ctx)
	r.life, r.die = life, func() { die(); ended() }
	r.timers = control.Timers{Timeout: vmspec.Parse(r.Spec).Timers().Timeout, MaxLag: vmspec.Parse(r.Spec).Timers().MaxLag}
	r.arbiter, m.Replicas = r.openArbiter(), append(m.Replicas, r)
	r.makeSite()
	r.serveControl()
	go r.rehearse(r.openArbiter())
	if r.Primary {
		r.boot()
	} else {
		r.State = control.Receiving
	}
	return nil
}

func (r *Replica) flag(name string) string { return r.args[slices.Index(r.args, "--"+name)+1] }
func (r *Replica) check(err error)         { r.Machine.cluster.check(err) }
func (r *Replica) runs() bool              { return r.life.Err() == nil }
func (r *Replica) stalls() bool            { return time.Now().Before(r.Machine.Stalled) }
func (r *Replica) disks() site.DiskDir     { return site.DiskDir(r.flag("disk-dir")) }
func (r *Replica) hasOwnDisk() bool        { return volume.Parse(r.Spec.Disks[0]).IsReplicated() }

// disk returns the file that a copy writes to.
func (r *Replica) disk() string {
	if r.hasOwnDisk() {
		return r.disks().Resolve(volume.Parse(r.Spec.Disks[0]).Address())
	}
	return r.Machine.cluster.ExportFile(r.VM)
}

func (r *Replica) openArbiter() *etcd.Arbiter {
	a, err := etcd.OpenArbiter(strings.TrimPrefix(r.flag("arbiter"), "etcd:"), r.VM)
	if err != nil {
		panic(err) // the daemon writes that file before it starts anything
	}
	a.Via = withKey{r.Machine.cluster.Etcd.On(r.life, r.Machine.Address), etcd.KeyPair(r.flag("etcd-key"))}
	return a
}

// withKey dials with a VM's own key, as etcd.As does for a real replica.
type withKey struct {
	etcd.Provider
	pair etcd.KeyPair
}

func (w withKey) Dial(cfg etcd.Config) (*etcd.Client, error) {
	cfg.Cert, cfg.Key = w.pair.Cert(), w.pair.Key()
	return w.Provider.Dial(cfg)
}

func (r *Replica) rehearse(a *etcd.Arbiter) {
	local.Every(r.life, 3*time.Second, func() {
		if a.Rehearse() == nil {
			r.Machine.cluster.locked(func() { r.proven = time.Now() })
		}
	})
}

func (r *Replica) boot() {
	first, err := strconv.ParseUint(r.flag("epoch"), 10, 64)
	content, unread := os.ReadFile(r.disk())
	if err := errors.Join(err, unread); err != nil {
		r.end(control.Result{End: control.EndFailed, Why: err.Error()})
		return
	}
	r.epoch, r.Guest = first-1, Guest{Writes: binary.BigEndian.Uint64(content), LinkDown: slices.ContainsFunc(vmspec.Parse(r.Spec).Cards, func(c nic.Card) bool { return c.Down })}
	r.Guest.stored = r.Guest.Writes
	var opened func()
	opened = func() {
		switch isBehind, err := r.openAtBoot(); {
		case isBehind && r.epoch < first+site.MaxSkipped:
			r.claim(nil, opened)
		case err != nil:
			r.end(control.Result{End: control.EndFailed, Why: err.Error()})
		default:
			r.change(control.Solo, control.Record{})
			r.Machine.cluster.world.Boot(r)
		}
	}
	r.claim(nil, opened)
}

// Timeout returns the one that a copy runs with.
func (r *Replica) Timeout() time.Duration { return r.timers.Timeout }

// Serves reports whether a copy's outputs leave.
func (r *Replica) Serves() bool {
	holdsBack := func(f *follower) bool { return f.state != control.Syncing && !r.reaches(f) }
	return r.State == control.Solo || r.State == control.Syncing || r.State == control.Protected && r.handing == nil && !slices.ContainsFunc(r.followers, holdsBack)
}

// Share copies the guest's state to the backups and to the disks, after a change of it.
func (r *Replica) Share() {
	r.Guest.stored = r.Guest.Writes
	r.store()
	for _, f := range r.followers {
		if f.state != control.Syncing && r.reaches(f) {
			if f.Guest = r.Guest; f.hasOwnDisk() {
				f.store()
			}
		}
	}
}

func (r *Replica) store() {
	if r.shared.devices.Disks[diskSlot] != nil {
		r.storeShared()
		return
	}
	f, err := os.OpenFile(r.disk(), os.O_WRONLY|os.O_CREATE, 0o600)
	if r.check(err); err == nil {
		r.check(errors.Join(binary.Write(f, binary.BigEndian, r.Guest.Writes), f.Close(), os.Chtimes(r.disk(), time.Now(), time.Now())))
	}
}

// change enters a state, and logs that with the other fields of an event.
func (r *Replica) change(to string, e control.Record) {
	e.Kind, e.From, e.To = string(report.StateChanged), r.State, to
	r.State, r.since = to, time.Now()
	r.Machine.cluster.world.Logf("%s: the copy of %s is %s in epoch %d", r.Machine.Name, r.VM, to, r.epoch)
	r.Log(e)
}

// Log appends to a copy's file of events.
func (r *Replica) Log(e control.Record) {
	e.Time, e.Epoch = time.Now(), r.epoch
	f, err := os.OpenFile(r.flag("events"), os.O_WRONLY|os.O_CREATE|os.O_APPEND, 0o600)
	if r.check(err); err == nil {
		r.check(errors.Join(json.NewEncoder(f).Encode(e), f.Close()))
	}
	if written := r.Machine.daemon.written; written != nil {
		written()
	}
}

// Kill ends a copy without a last word.
func (r *Replica) Kill() {
	r.Machine.Replicas = slices.DeleteFunc(r.Machine.Replicas, func(other *Replica) bool { return other == r })
	r.State = control.Halted
	r.closeShared()
	r.die()
}

func (r *Replica) end(result control.Result) {
	r.check(errors.Join(result.Save(r.flag("result")), os.Chtimes(r.flag("result"), time.Now(), time.Now())))
	r.Kill()
}

// PowerOff ends a primary and its backups in order.
func (r *Replica) PowerOff() {
	for _, f := range r.followers {
		if r.reaches(f) {
			f.end(control.Result{End: control.EndOff, LastEntry: 1})
		}
	}
	r.end(control.Result{End: control.EndOff, LastEntry: 1})
}
