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
	"tandem/internal/cluster/node/evidence"
	"tandem/internal/cluster/node/health"
	"tandem/internal/cluster/node/local"
	"tandem/internal/cluster/node/peers"
	"tandem/internal/cluster/node/processes"
	"tandem/internal/cluster/node/records"
	"tandem/internal/cluster/observe"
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
	clock clock
	path  string // of the journal

	mu      sync.Mutex
	tracks  map[string]*track   // by VM
	looked  availability.Millis // when all of them were last brought up to date
	unsaved bool                // the journal lacks a change
	news    time.Time           // since when etcd lacks one; zero if it lacks none

	stored time.Time // only Store uses it
}

// NewRecorder connects a Recorder to the parts that it uses, and reads what an earlier daemon has left.
func NewRecorder(p Parts) *Recorder {
	k := &Recorder{Parts: p, path: filepath.Join(p.Local.State, journalFile), clock: clock{began: time.Now()}}
	k.tracks = loadJournal(k.path)
	if len(k.tracks) > 0 {
		k.news = time.Now()
	}
	return k
}

// Observe notes how each VM is now. It needs no etcd, because a pair keeps serving without it.
func (k *Recorder) Observe(context.Context) {
	view := k.Health.View.Load()
	if view == nil || !k.KnowsTime() {
		return
	}
	k.mu.Lock()
	defer k.mu.Unlock()
	current, now, exists := k.Health.Current() != nil, k.clock.now(), map[string]bool{}
	for at := range view.VMs {
		i := &view.VMs[at]
		exists[i.Name] = true
		t := k.trackOf(i.VM)
		own, here := k.Table.ReplicaOf(i.Name)
		tests := t.sum(k.Evidence.Service(i.Name), &k.clock)
		tests.Local, tests.CutOff = own.Status.Role == observe.RolePrimary, k.clock.of(k.Health.CutOffSince(i.Spec))
		s := availability.Sight(i, current, tests, now)
		if !t.hasBegun() && s.State != client.StateServed && i.GuestAnswers.Doubt != client.DoubtUnasked {
			continue
		}
		s.Boot = k.Records.Newest().States[i.Name].Epoch
		if here && own.Status.State != control.Protected && own.Status.State != control.Replaying {
			s.Protected = false // the status may not know yet
		}
		if t.Note(s, now) {
			k.changed()
		}
	}
	maps.DeleteFunc(k.tracks, func(vm string, _ *track) bool { return !exists[vm] })
	k.looked = now
}

// trackOf and changed are called with k.mu held.
func (k *Recorder) trackOf(v client.VM) *track {
	if t := k.tracks[v.Name]; t == nil || !t.Made.Equal(v.Made) {
		k.tracks[v.Name] = &track{Made: v.Made}
	}
	return k.tracks[v.Name]
}

func (k *Recorder) changed() {
	if k.unsaved = true; k.news.IsZero() {
		k.news = time.Now()
	}
}

// NoteEvent takes the pauses of a VM, and the requests to shut it down, from the events that this host records.
func (k *Recorder) NoteEvent(vm string, e client.Event) {
	v, exists := k.Records.Newest().VM(vm)
	kind := pauseOf(e)
	if !exists || kind == "" && e.Cause != records.CauseShutdown {
		return
	}
	k.mu.Lock()
	defer k.mu.Unlock()
	t, at := k.trackOf(v), k.clock.of(e.Time)
	if k.changed(); kind == "" {
		t.Stopping = at
		return
	}
	length := min(max(0, availability.Millis(e.PauseMillis)), availability.OneDay)
	t.Account = t.With(availability.Account{Pauses: []availability.Pause{{At: at, Kind: kind, Host: e.Node, Epoch: e.Epoch, Length: length}}}).Bounded()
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

// DownSince returns when the outages have begun that last, by VM.
func (k *Recorder) DownSince() map[string]time.Time {
	k.mu.Lock()
	defer k.mu.Unlock()
	since := map[string]time.Time{}
	for vm, t := range k.tracks {
		if t.DownSince != 0 {
			since[vm] = t.DownSince.In(time.UTC)
		}
	}
	return since
}
