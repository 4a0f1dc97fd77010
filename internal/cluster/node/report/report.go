// SPDX-License-Identifier: Apache-2.0

// Package report keeps this server's account of when the VMs have served, stores it in the cluster's record (store.go), and
// answers questions about that record (read.go). Package availability has the rules.
package report

import (
	"context"
	"maps"
	"path/filepath"
	"sync"
	"time"

	"tandem/client"
	"tandem/internal/cluster/availability"
	"tandem/internal/cluster/controller"
	"tandem/internal/cluster/node/evidence"
	"tandem/internal/cluster/node/health"
	"tandem/internal/cluster/node/local"
	"tandem/internal/cluster/node/peers"
	"tandem/internal/cluster/node/processes"
	"tandem/internal/cluster/node/records"
	"tandem/internal/cluster/observe"
	"tandem/internal/cluster/registry"
	"tandem/internal/core/ft"
	"tandem/internal/host/control"
)

// Parts are what a Recorder uses.
type Parts struct {
	Local    *local.Host
	Records  *records.Records
	Peers    *peers.Peers
	Health   *health.Monitor
	Table    *processes.Table
	Evidence *evidence.Collector
}

// Recorder is a daemon's part in the record of outages.
type Recorder struct {
	Parts
	Paused controller.Signal // a VM has paused, and Store has that to write

	clock clock
	path  string // of the journal

	mu            sync.Mutex
	tracks        map[string]*track   // by VM
	observedUntil availability.Millis // when all tracks were last brought up to date
	unsaved       bool                // the journal lacks a change
	unstoredSince time.Time           // since when etcd lacks a change; zero if it lacks none

	stored time.Time // only Store uses it
}

// NewRecorder connects a Recorder to the parts that it uses, and reads what an earlier daemon has left.
func NewRecorder(p Parts) *Recorder {
	rec := &Recorder{Parts: p, path: filepath.Join(p.Local.State, journalFile), clock: clock{began: time.Now()}}
	rec.tracks = loadJournal(rec.path)
	if len(rec.tracks) > 0 {
		rec.unstoredSince = time.Now()
	}
	return rec
}

// Observe notes the present state of each VM. It needs no etcd, because a pair keeps serving without it.
func (rec *Recorder) Observe(context.Context) {
	rec.noteEvents()
	view := rec.Health.View.Load()
	if view == nil || !rec.KnowsTime() {
		return
	}
	rec.mu.Lock()
	defer rec.mu.Unlock()
	current, now, exists := rec.Health.Current() != nil, rec.clock.now(), map[string]bool{}
	failing := rec.Health.FailingChecks()
	for at := range view.VMs {
		i := &view.VMs[at]
		if i.IsTrial() {
			continue
		}
		exists[i.Name] = true
		t := rec.trackOf(i.VM)
		own, here := rec.Table.ReplicaOf(i.Name)
		tests := t.sum(rec.Evidence.Service(i.Name), &rec.clock)
		tests.Local, tests.CutOff = own.Status.Role == observe.RolePrimary, rec.clock.of(rec.Health.CutOffSince(i.Spec, failing))
		s := availability.Sight(i, current, tests, now)
		if !t.hasBegun() && s.State != client.StateServed && i.GuestAnswers.Doubt != client.DoubtUnasked {
			continue
		}
		s.Boot = rec.Records.Newest().States[i.Name].Epoch
		if here && own.Status.State != control.Protected && own.Status.State != control.Replaying {
			s.Protected = false // the status may not know yet
		}
		if t.Note(s, now) {
			rec.changed()
		}
	}
	maps.DeleteFunc(rec.tracks, func(vm string, _ *track) bool { return !exists[vm] })
	rec.observedUntil = now
}

// trackOf and changed are called with rec.mu held.
func (rec *Recorder) trackOf(v registry.VM) *track {
	if t := rec.tracks[v.Name]; t == nil || !t.Made.Equal(v.Made) {
		rec.tracks[v.Name] = &track{Made: v.Made}
	}
	return rec.tracks[v.Name]
}

func (rec *Recorder) changed() {
	rec.unsaved = true
	if rec.unstoredSince.IsZero() {
		rec.unstoredSince = time.Now()
	}
}

// noteEvents takes the pauses of VMs, and the requests to shut them down, from the events that this host has recorded.
func (rec *Recorder) noteEvents() {
	for {
		select {
		case e := <-rec.Records.Recorded:
			rec.noteEvent(e.VM, e.Event)
		default:
			return
		}
	}
}

func (rec *Recorder) noteEvent(vm string, e client.Event) {
	v, exists := rec.Records.Newest().VM(vm)
	kind := pauseOf(e)
	if !exists || kind == "" && e.Cause != records.CauseShutdown {
		return
	}
	rec.mu.Lock()
	defer rec.mu.Unlock()
	t, at := rec.trackOf(v), rec.clock.of(e.Time)
	rec.changed()
	if kind == "" {
		t.Stopping = at
		return
	}
	length := min(max(0, availability.Millis(e.PauseMillis)), availability.OneDay)
	pause := availability.Pause{At: at, Kind: kind, Host: e.Node, Epoch: e.Epoch, Length: length, Test: e.Planned && kind == client.PauseFailover}
	t.Account = t.With(availability.Account{Pauses: []availability.Pause{pause}}).Bounded()
	rec.unstoredSince = time.Now().Add(-storeAfter) // no other server knows of the pause, so it does not wait for further changes
	rec.Paused.Raise()
}

func pauseOf(e client.Event) client.PauseKind {
	switch {
	case e.To == control.Live && e.Cause == string(ft.HandedOver):
		return client.PauseMove
	case e.To == control.Live:
		return client.PauseFailover
	case e.PauseMillis > 0:
		return client.PauseBackupLost
	}
	return ""
}

// DownSince returns when each ongoing outage began, by VM.
func (rec *Recorder) DownSince() map[string]time.Time {
	rec.mu.Lock()
	defer rec.mu.Unlock()
	since := map[string]time.Time{}
	for vm, t := range rec.tracks {
		if t.DownSince != 0 {
			since[vm] = t.DownSince.In(time.UTC)
		}
	}
	return since
}
