// SPDX-License-Identifier: Apache-2.0

package tiebreak

import (
	"slices"
	"testing"

	"tandem/internal/cluster/registry"
)

var (
	ours   = registry.Claim{Epoch: 1, Owner: "x on a", Node: "a", Reserved: true}
	theirs = registry.Claim{Epoch: 4, Owner: "y on b", Node: "b", Reserved: true}
	quick  = Device{Ready: true, Cuts: Second / 2, Confirms: 2 * Second}
)

// bench is the server a, with the primary of x and the backup of y. Its fields say how the world answers.
type bench struct {
	*Server
	now     Time
	sight   Sight
	records Records
	cut     bool // b answers nothing
	offLAN  bool
	off     bool // says b's device
	failing []Kind
	done    []Action
}

func newBench(first bool) *bench {
	b := &bench{now: 100 * Second}
	b.Server = New("a", b.now, SavedState{}, nil)
	b.sight = Sight{First: first, Device: quick, Copies: []Copy{{VM: "x", Token: ours.Owner, State: Leading, Epoch: 1}, {VM: "y", Token: "y on a", State: Busy, Epoch: 4}}}
	b.records = Records{Witness: None, VMs: []VM{{Name: "x", Claim: ours, FT: true, OnOther: true, Reservable: true}, {Name: "y", Claim: theirs, FT: true, OnOther: true}}}
	return b
}

func (b *bench) run(d Time) {
	for end := b.now + d; b.now < end; b.now += Second / 4 {
		if b.sight.Looked = b.now; !b.offLAN {
			b.sight.Served = b.now
		}
		b.See(b.now, b.sight)
		for list := b.Actions(); len(list) > 0; list = b.Actions() {
			for _, a := range list {
				b.done = append(b.done, a)
				b.Done(b.now, a, b.outcome(a))
			}
		}
	}
}

func (b *bench) outcome(a Action) Outcome {
	switch {
	case slices.Contains(b.failing, a.Kind):
		return Outcome{Failed: true}
	case a.Kind == Probe, a.Kind == SwitchOff, a.Kind == Continue:
		return Outcome{Off: b.off && a.Kind == Probe}
	case b.cut:
		return Outcome{Failed: true, Silent: true}
	case a.Kind == Reserve, a.Kind == Release:
		b.records.vm(a.VM).Claim = a.Claim
	}
	return Outcome{Records: Records{b.records.Witness, slices.Clone(b.records.VMs)}, Promise: Promise{a.Term, map[string]registry.Claim{"y": theirs}}}
}

// lose runs until both servers have promises, and then lets b fall silent. It returns when that was.
func (b *bench) lose() Time {
	for range 20 {
		b.run(Second)
		b.Promise(b.now, Term{10 * Second, 20 * Second})
	}
	b.cut, b.done, b.sight.Copies[0].State, b.sight.Copies[1].State = true, nil, Waiting, Waiting
	return b.now
}

func (b *bench) did(kind Kind) (Action, bool) {
	if at := slices.IndexFunc(b.done, func(a Action) bool { return a.Kind == kind }); at >= 0 {
		return b.done[at], true
	}
	return Action{}, false
}

func (b *bench) restart() { b.Server = New("a", b.now, b.SavedState(), nil) }

// An order comes only when rules 3 and 5 allow it, and then at once.
func TestWhenToOrder(t *testing.T) {
	plain := VM{Name: "z", OnOther: true}
	for name, c := range map[string]struct {
		second bool
		before func(*bench) // the loss of b
		after  func(*bench)
		want   Time // after that loss; 0 for never
	}{
		"the first server":          {want: silence},
		"the second server":         {second: true, want: 10 * Second},
		"no LAN":                    {after: func(b *bench) { b.offLAN = true }},
		"the LAN fails a bit later": {after: func(b *bench) { b.run(2 * Second); b.offLAN = true }},
		"the LAN fails while the second server waits": {second: true, after: func(b *bench) { b.run(5 * Second); b.offLAN = true }},
		"the LAN has only just returned": {second: true, want: 11*Second + silence - Second/4,
			after: func(b *bench) { b.offLAN = true; b.run(11*Second - Second/4); b.offLAN = false }},
		"b answers on the LAN": {after: func(b *bench) {
			for range 20 {
				b.sight.Echo = b.now
				b.run(2 * Second)
			}
		}},
		"a pair still has its channel": {after: func(b *bench) { b.sight.Copies[1].State = Busy }},
		"a backup has no promise":      {after: func(b *bench) { b.sight.Copies[1].Epoch++ }},
		"a promise was waived":         {after: func(b *bench) { b.Waive(b.now, "y") }},
		"only b has a copy of a VM":    {after: func(b *bench) { b.sight.Copies = b.sight.Copies[:1] }},
		"b runs a plain VM":            {before: func(b *bench) { b.records.VMs = append(b.records.VMs, plain) }, want: longSilence},
		"and no backup waits": {before: func(b *bench) { b.records.VMs[1] = plain },
			after: func(b *bench) { b.sight.Copies = b.sight.Copies[:1] }},
		"no copy waits": {before: func(b *bench) { b.records.VMs = b.records.VMs[:1] }, want: silence,
			after: func(b *bench) { b.sight.Copies = []Copy{{VM: "x", State: Alone}} }},
		"the copies are slow to give up": {before: func(b *bench) { b.sight.Copies[1].PeerTimeout = 12 * Second }, want: 12 * Second,
			after: func(b *bench) { b.sight.Copies[1].State = Busy; b.run(12 * Second); b.sight.Copies[1].State = Waiting }},
		"the device is not ready":  {after: func(b *bench) { b.sight.Device.Ready = false }},
		"the daemon has restarted": {after: func(b *bench) { b.run(2 * Second); b.restart() }},
	} {
		b := newBench(!c.second)
		if c.before != nil {
			c.before(b)
		}
		lost := b.lose()
		if c.after != nil {
			c.after(b)
		}
		b.run(60 * Second)
		if a, did := b.did(SwitchOff); did != (c.want != 0) || did && (a.At < lost+c.want || a.At > lost+c.want+Second) {
			t.Errorf("%s: an order is given: %v, after %d ms", name, did, (a.At-lost)/1e6)
		}
	}
}

// An agent that gets through in its last moment still leaves the device its time, within the turn and within the promise.
func TestAgentEndsInTime(t *testing.T) {
	for _, d := range []Device{quick, {true, 20 * Second, 21 * Second}, {true, Second, 30 * Second}, {true, MaxDeviceTime, MaxDeviceTime}} {
		b := newBench(true)
		b.sight.Device = d
		lost := b.lose()
		b.run(5 * Second)
		a, _ := b.did(SwitchOff)
		if term := b.term(); a.Until < a.At+d.Cuts || a.Until+d.Cuts > lost+term.Turn || a.Until+d.Confirms > lost+term.Promise-drift {
			t.Errorf("%+v: the agent runs from %d to %d ms, and the term is %+v", d, (a.At-lost)/1e6, (a.Until-lost)/1e6, term)
		}
		b.sight.First, b.otherTurn = false, b.term().Turn
		if pause, timely := b.Outlook(); !timely || pause >= MaxTime {
			t.Errorf("%+v: beside an equal device, the second server needs %d ms", d, pause/1e6)
		}
	}
}

// While an order is under way, this daemon and the next refuse everything. That ends when the order can no longer take effect.
func TestOrderUnderWay(t *testing.T) {
	for _, restarts := range []bool{false, true} {
		b := newBench(true)
		b.lose()
		if b.run(4 * Second); restarts {
			b.restart()
		}
		b.cut, b.sight.Copies = false, b.sight.Copies[1:] // the primary has ended, so its reservation is due to be released
		b.run(Second)
		_, promises := b.Promise(b.now, UntimedTerm)
		_, releases := b.did(Release)
		if waives := b.Waive(b.now, "y"); promises || waives || releases || b.MayHandOver("other") {
			t.Errorf("during the order, it promises: %v, waives: %v, releases: %v", promises, waives, releases)
		}
		b.run(30 * Second)
		if _, releases = b.did(Release); !b.Waive(b.now, "y") || !releases {
			t.Error("the order is under way for ever")
		}
	}
}

// The backups take over only if the other server was off before its promise had run out, and is silent everywhere.
func TestProof(t *testing.T) {
	for name, c := range map[string]struct {
		then func(*bench)
		want bool
	}{
		"in time":               {func(b *bench) { b.run(5 * Second); b.off = true }, true},
		"too late":              {func(b *bench) { b.run(b.term().Promise); b.off = true }, false},
		"to the next daemon":    {func(b *bench) { b.run(5 * Second); b.restart(); b.off = true }, true},
		"just before a restart": {func(b *bench) { b.off = true; b.run(2 * Second); b.now += 20 * Second; b.restart() }, true},
		"after a waiver":        {func(b *bench) { b.run(2 * Second); b.Waive(b.now, "y"); b.restart(); b.off = true }, false},
		"a device that fails":   {func(b *bench) { b.off, b.failing = true, []Kind{Probe} }, false},
		"before the promise is old": {func(b *bench) {
			b.sight.Copies[1].State, b.off = Busy, true
			b.run(20 * Second)
			b.sight.Copies[1].State = Waiting
		}, true},
		"a promise that was not renewed": {func(b *bench) {
			b.got.Until += 60 * Second
			b.run(20 * Second)
			b.off = true
		}, false},
		"it answers on the LAN": {func(b *bench) {
			for b.off = true; b.now < 200*Second; b.run(2 * Second) {
				b.sight.Echo = b.now
			}
		}, false},
	} {
		b := newBench(true)
		b.lose()
		c.then(b)
		b.run(30 * Second)
		if _, did := b.did(Continue); did != c.want {
			t.Errorf("%s: the server continues: %v", name, did)
		}
	}
}

// A primary waits for the end of its promise and no longer, also under a new daemon, and also if that promise was a long one.
func TestPromiseIsKept(t *testing.T) {
	const long = 90 * Second
	for _, restarts := range []bool{false, true} {
		b := newBench(true)
		b.lose()
		if b.Promise(b.now, Term{long, long}); restarts {
			b.restart()
		}
		b.run(long)
		_, early := b.did(Give)
		b.run(Second)
		if _, late := b.did(Give); early || !late {
			t.Errorf("the primary continues before the end: %v, and after it: %v", early, late)
		}
	}
}

// A waiver frees neither a later promise, nor lets an answer count that it has overtaken.
func TestLateAnswers(t *testing.T) {
	b := newBench(true)
	lost := b.lose()
	b.run(Second)
	b.Done(b.now, Action{Kind: AskWaiver, VM: "x", At: lost - Second}, Outcome{})
	if b.holds["x"].boundUntil == 0 {
		t.Error("an earlier waiver has ended a promise")
	}
	b.Waive(b.now, "y")
	b.Done(b.now+1, Action{Kind: AskPromise, At: b.now - 1}, Outcome{Promise: Promise{UntimedTerm, map[string]registry.Claim{"y": theirs}}})
	if _, relies := b.got.Covers["y"]; relies {
		t.Error("the server relies on a promise that it has waived")
	}
}

// A write without an answer may or may not be stored. So neither this daemon nor the next may use the reservation after one.
func TestUnansweredWrites(t *testing.T) {
	b := newBench(true)
	for at, step := range []struct {
		witness Witness
		failing []Kind
		holds   bool
	}{{None, []Kind{Reserve}, false}, {None, nil, true}, {Present, []Kind{Release}, false}} {
		b.records.Witness, b.failing = step.witness, step.failing
		b.run(2 * Second)
		if _, holds := b.SavedState().Holds["x"]; holds != step.holds {
			t.Errorf("step %d: the server holds the reservation: %v", at, holds)
		}
	}
}
