// SPDX-License-Identifier: Apache-2.0

package forks

import (
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"time"

	"tandem/internal/cluster/fork"
	"tandem/internal/cluster/fork/splitbrain"
)

// This file does what packages node/forkcontroller and node/member do, one action at a time.

type phase int

const (
	stopped   phase = iota // the member is to be started
	preparing              // the actions of BeforeStart are under way
	electing               // the member waits for a leader
	recording              // the actions of AfterStart are under way
	ready
)

type daemon struct {
	*fork.Machine
	phase   phase
	first   bool
	since   time.Time
	alone   *fork.Fork
	starter []fork.Action // of the goroutine that starts the member
	request []fork.Action // of a request or a peer query
	backup  bool          // it has saved its records in order to give way
}

func (w *world) startDaemon(m *machine) {
	var saved fork.Saved
	if err := json.Unmarshal(m.saved, &saved); err != nil {
		w.fail(err.Error())
	}
	m.daemon = &daemon{Machine: fork.New(w.now, saved), first: true}
	m.daemon.starter = m.daemon.Resume()
}

func (w *world) killDaemon(m *machine) {
	if m.daemon != nil && (m.daemon.Saved().Fork != nil || len(m.daemon.starter) > 0) {
		w.Interrupted++
	}
	m.daemon = nil
}

func (w *world) stepDaemon(m *machine) {
	d := m.daemon
	switch {
	case len(d.request) > 0 && w.rand.IntN(2) == 0:
		w.carryOut(m, &d.request)
	case len(d.starter) > 0:
		w.carryOut(m, &d.starter)
	case d.phase == stopped:
		w.prepare(m)
	case d.phase == preparing:
		w.startMember(m)
	case d.phase == electing && w.quorum(m) != nil:
		d.phase, d.starter = recording, d.AfterStart(w.sight(m))
	case d.phase == recording:
		d.phase = ready
		m.saved, _ = json.Marshal(d.Saved())
	case len(d.request) == 0:
		if w.isConnected(m) && w.rand.IntN(2) == 0 {
			m.publish()
		}
		d.Watch(w.sight(m))
		d.request = w.callRoll(m)
	}
}

func (w *world) callRoll(m *machine) []fork.Action {
	s := w.sight(m)
	call := m.daemon.Call(s)
	call.Asked = []string{w.other(m).name}
	for _, p := range s.Peers {
		if p.Report != nil {
			call.Reports = append(call.Reports, *p.Report)
		}
	}
	return m.daemon.Heard(s, call)
}

func (w *world) prepare(m *machine) {
	d := m.daemon
	if d.Stopped(w.sight(m), d.first) {
		if d.starter = w.callRoll(m); len(d.starter) > 0 {
			return
		}
	}
	d.starter, d.alone = d.BeforeStart(w.sight(m))
	d.phase, d.first = preparing, false
}

func (w *world) startMember(m *machine) {
	d, o := m.daemon, w.other(m)
	m.saved, _ = json.Marshal(d.Saved())
	isLeftOut := reaches(m, o) && o.daemon != nil && w.isConnected(o) && !o.lists(m)
	switch {
	case d.alone != nil:
		if m.member == 0 {
			m.member = w.next()
		}
		m.log.seats = []splitbrain.Seat{{ID: m.member, Name: m.name, Votes: true}}
		w.note("%s is the only voter", m.name)
	case isLeftOut && m.member == 0:
		w.admit(o, m)
	case m.member == 0:
		d.phase = stopped
		return
	}
	d.phase, d.since = electing, w.now
	if d.IsOrdered() {
		d.phase, d.since = stopped, time.Time{}
	}
}

// publish saves the records, and what they say about the history.
func (m *machine) publish() {
	r := m.log
	if r.history.Compare(m.history) >= 0 {
		m.dump, m.history, m.seats = &r, r.history, r.seats
	}
}

// carryOut carries out the first of some actions.
func (w *world) carryOut(m *machine, queue *[]fork.Action) {
	d, a := m.daemon, (*queue)[0]
	m.saved, _ = json.Marshal(d.Saved())
	err := w.do(m, a)
	if a.Kind != fork.NoteRemoved {
		w.note("%s: action %d, error %v", m.name, a.Kind, err)
	}
	d.Done(a, err)
	if *queue = (*queue)[1:]; err != nil {
		*queue = nil
		if d.phase == recording {
			w.killDaemon(m)
		}
	}
}

var errSilent = errors.New("no answer")

func (w *world) do(m *machine, a fork.Action) error {
	d := m.daemon
	switch a.Kind {
	case fork.EndCopy, fork.EndBackup:
		if m.copy != nil && m.copy.token == a.Token {
			w.Ended++
			m.copy = nil
		}
	case fork.SaveRecords:
		if r := m.log; m.runsMember() && r.history.Compare(m.history) >= 0 {
			m.dump = &r
		}
	case fork.Distrust:
		m.disk.distrusted = m.disk.distrusted || !slices.Contains(a.Keep, vm)
	case fork.Restart:
		if !d.since.IsZero() && d.phase != recording {
			d.phase, d.since = stopped, time.Time{}
		}
	case fork.AskCertificate:
		if w.report(m, w.other(m)) == nil {
			return errSilent
		}
	case fork.SaveBackup:
		d.backup = true
	case fork.DiscardLog:
		if a.To != nil && !d.backup {
			w.fail(m.name + " discards its records before it has saved them")
		}
		m.member, m.log, d.backup = 0, records{}, false
	case fork.Join:
		if m.member != 0 {
			w.fail(m.name + " takes on a history while it has the log of another")
		}
		w.GivenWay++
		m.history, m.seats = a.To.History, a.To.Seats
	case fork.Follow: // the member is then replaced
		m.member, m.log = 0, records{}
	case fork.ForgetOthers:
		m.seats = m.log.seats
	case fork.Publish:
		m.publish()
	case fork.Fill, fork.BeginHistory, fork.RecordForks, fork.MarkDead:
		if !w.commit(m, func(r *records) { w.record(m, a, r) }) {
			return errSilent
		}
	}
	return nil
}

func (w *world) record(m *machine, a fork.Action, r *records) {
	switch a.Kind {
	case fork.Fill:
		r.history, r.claim, r.forks, r.dead = m.dump.history, m.dump.claim, m.dump.forks, m.dump.dead
	case fork.BeginHistory:
		w.Forks++
		r.history.Generation, r.history.By = max(r.history.Generation, a.Fork.Above)+1, m.name
		r.history.Decided = slices.MaxFunc([]time.Time{r.history.Decided, a.Fork.Decided}, time.Time.Compare)
	case fork.RecordForks:
		s := w.sight(m)
		s.Records = w.snapshot(*r)
		f := m.daemon.ForksOf(s, a.Fork)[vm]
		f.ID = fmt.Sprint(w.next())
		r.forks = append(slices.Clone(r.forks), f)
	default:
		r.dead = slices.Concat(r.dead, a.Fork.Off)
	}
}

// stepOperator confirms the machines that are off.
func (w *world) stepOperator(m *machine) {
	c := fork.Confirmation{AcceptRisk: true}
	for _, o := range w.machines {
		if !o.on {
			c.Off = append(c.Off, o.name)
		}
	}
	if w.other(m).on || m.promise || len(m.daemon.request) > 0 || m.daemon.IsOrdered() || slices.Contains(m.log.dead, w.other(m).name) {
		return
	}
	s := w.sight(m)
	forecast, _ := m.daemon.Assess(s, c)
	v, err := m.daemon.Confirm(s, c)
	if err != nil || len(v.Unconfirmed) > 0 || v.Quorum && !s.Quorum {
		return
	}
	if !slices.Equal(forecast.VMs, v.VMs) || len(forecast.Actions) != len(v.Actions) {
		w.fail("the dry run differs from the run")
	}
	w.note("%s is told that %v are off", m.name, c.Off)
	for _, o := range w.machines {
		o.promise = o.promise || !o.on && len(v.Actions) > 0
	}
	if m.daemon.request = v.Actions; v.Quorum {
		w.commit(m, func(r *records) { r.dead = slices.Concat(r.dead, c.Off) })
	}
}
