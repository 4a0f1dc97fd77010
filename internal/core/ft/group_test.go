// SPDX-License-Identifier: Apache-2.0

package ft

import (
	"errors"
	"slices"
	"strings"
	"testing"

	"tandem/internal/machine/event"
)

// TestRandomGroups is TestRandom with up to three backups, a passive follower and two crashes.
func TestRandomGroups(t *testing.T) {
	seen := map[string]int{}
	first, last, logf := 0, *seeds/5, (func(string, ...any))(nil)
	if *seed >= 0 {
		first, last, logf = *seed, *seed+1, t.Logf
	}
	for s := first; s < last && !t.Failed(); s++ {
		r := newRun(uint64(s), seen, logf)
		r.groups = true
		r.check(t)
	}
	for _, mark := range []string{"rejoined", "winner waited for in vain", "named by the lost primary", "one of several dropped", "survived"} {
		if seen[mark] == 0 && *seed < 0 {
			t.Errorf("%q never happened", mark)
		}
		t.Logf("%6d %s", seen[mark], mark)
	}
}

// markGroup notes the rare paths of several backups.
func (r *run) markGroup(from, to State, why string) {
	switch {
	case from == Rejoining && to == Replaying:
		r.seen["rejoined"]++
	case from == Rejoining && to != Halted:
		r.seen["winner waited for in vain"]++
	case strings.HasPrefix(why, "the lost primary had won"):
		r.seen["named by the lost primary"]++
	}
}

// groupFault adds followers and crashes more often than a pair's faults do.
func (r *run) groupFault(p *proc) {
	r.redial()
	if p.p != nil && p.state() == Protected && p.p.any(Claiming) {
		r.seen["one of several dropped"]++
	}
	switch {
	case p.stopped:
	case p.p != nil && len(r.procs) < 7 && r.one(5):
		name := string(rune('A' + r.names))
		if r.one(6) {
			name = strings.ToLower(name)
		}
		if p.p.Admits((&proc{w: r.world, name: name}).who()) == nil {
			r.names++
			r.shake(r.attach(p, name, r.rng.Uint64()|1, 0, Time(r.rng.IntN(10))*Millisecond))
		}
	case r.crashes < 2 && len(r.procs) > 2 && r.one(150-140*r.crashes):
		r.crashes++
		p.hostDown = r.one(2)
		r.crash(p)
	}
}

// trio returns a primary with two protected backups.
func trio(t *testing.T) (w *world, copies []*proc) {
	t.Helper()
	w = newWorld(scenarioConfig())
	w.groups = true
	a := w.start("A")
	a.vm.chatty = true
	for _, name := range []string{"B", "C"} {
		b := w.attach(a, name, 7, 0, Millisecond)
		if w.advance(40*Millisecond, nil); a.end(b).f.State() != Protected {
			t.Fatalf("%s is %v", name, a.end(b).f.State())
		}
	}
	return w, w.procs
}

// Any two of three copies die, as processes or with their hosts, at any distance in time: the third
// goes on. If there was time between the two, the VM was protected then, and no clone was made.
func TestAnyTwoOfThree(t *testing.T) {
	for _, order := range [][3]int{{0, 1, 2}, {0, 2, 1}, {1, 0, 2}, {1, 2, 0}} {
		for _, apart := range []Time{0, 1, 2, 3, 4, 5, 6, 8, 12, 240, 260, 300, 310, 320, 1000} {
			for _, silent := range []bool{false, true} {
				w, copies := trio(t)
				first, second, last := copies[order[0]], copies[order[1]], copies[order[2]]
				first.hostDown, second.hostDown = silent, false
				w.crash(first)
				w.advance(apart*Millisecond, w.redial)
				if owner := w.arbiter.owner; apart == 1000 && (owner.p == nil || owner.f() == nil || owner.state() != Protected || !owner.p.Steady()) {
					t.Errorf("%v, silent %v: not protected after the first loss", order, silent)
				}
				second.hostDown = silent
				w.crash(second)
				before := w.most()
				w.advance(1800*Millisecond, w.redial)
				if last.state() != Solo || w.most() <= before || len(w.broken) > 0 {
					t.Errorf("%v, %d ms apart, silent %v: the last copy is %v; %v", order, apart, silent, last.state(), w.broken)
				}
			}
		}
	}
}

// A backup's handshake with the new primary is lost, while its heartbeats arrive. It must not hold the outputs back for long.
func TestRejoinWithoutHandshake(t *testing.T) {
	w, copies := trio(t)
	w.crash(copies[0])
	lost := false
	w.advance(2*Second, func() {
		w.redial()
		w.wires = slices.DeleteFunc(w.wires, func(p packet) bool {
			drop := p.channel != 0 && p.from != nil && p.to.p != nil && !p.to.dead
			lost = lost || drop
			return drop
		})
	})
	before := w.most()
	if w.advance(100*Millisecond, nil); !lost || w.most() == before || len(w.broken) > 0 {
		t.Errorf("lost %v, outputs %d to %d; %v", lost, before, w.most(), w.broken)
	}
}

// A passive follower that stands still delays no output, never slows the guest, and is dropped.
func TestPassiveFallsBehind(t *testing.T) {
	cfg := scenarioConfig()
	cfg.LogBuffer = 20_000
	w := newWorld(cfg)
	w.groups = true
	a := w.start("A")
	a.vm.chatty = true
	r := w.attach(a, "r", 7, 0, Millisecond)
	w.advance(100*Millisecond, nil)
	if a.f().State() != Following || r.seq == 0 {
		t.Fatalf("it is %v, at entry %d", a.f().State(), r.seq)
	}
	r.stopped = true
	w.advance(Second, func() {
		if s := a.p.Status(); s.State != Solo || s.Held > 0 || s.Wait != "" || s.Share != FullShare || s.Lag > 0 {
			t.Fatalf("the primary: %+v", s)
		}
	})
	if len(a.p.Followers()) > 0 || w.arbiter.epoch != 1 {
		t.Errorf("it is %v, in epoch %d", a.f().State(), w.arbiter.epoch)
	}
}

// A peer that can't join is told why, or to come again.
func TestAdmits(t *testing.T) {
	w, copies := trio(t)
	a, d := copies[0], Peer{Member: Member{"D", "D"}, Additional: true}
	refused := func(p *Primary, who Peer, want string) {
		t.Helper()
		if err := p.Admits(who); err == nil || errors.Is(err, ErrState) != (want == "") || !strings.Contains(err.Error(), want) {
			t.Errorf("%+v: %v, want %q", who, err, want)
		}
	}
	refused(a.p, Peer{}, "")
	refused(a.p, copies[1].who(), "its own --owner")
	refused(a.p, Peer{Member: Member{Name: "D"}, Additional: true}, "--listen")
	w.attach(a, "E", 7, 0, Millisecond)
	refused(a.p, d, "")
	w.advance(40*Millisecond, nil)
	refused(a.p, d, "already has 3 backups")
	_, unreachable, _ := pair(t)
	refused(unreachable.p, d, "backup has no address")
}

// A backup refuses a new primary whose log may differ from what it has executed.
func TestTakeoverMustFit(t *testing.T) {
	for name, change := range map[string]func(*Takeover){
		"":                func(*Takeover) {},
		"another log":     func(m *Takeover) { m.Former = "X" },
		"executed more":   func(m *Takeover) { m.From, m.To = 0, 1 },
		"entries missing": func(m *Takeover) { m.From, m.To = m.To+1, m.To+1 },
	} {
		_, copies := trio(t)
		b, now := copies[2].b, copies[2].now()
		b.Disconnected(now)
		b.Unreachable(now)
		b.Outbid(now, 2, Winner{2, "B", []string{"C"}})
		b.Connected(now)
		m := Takeover{Epoch: 3, Session: 2, Primary: "B", Former: "A", From: event.Seq(1), To: b.complete}
		change(&m)
		if b.Receive(now, m); (b.State() == Replaying) != (name == "") {
			t.Errorf("%q: it is %v", name, b.State())
		}
	}
}

// A backup that is lost while a claim that names it is in progress could still take over. So nothing
// leaves until a second claim has dropped it too.
func TestLostDuringClaim(t *testing.T) {
	_, copies := trio(t)
	a, now := copies[0], copies[0].now()
	for _, b := range copies[1:] {
		a.end(b).f.Disconnected(now)
		a.end(b).f.Unreachable(now)
	}
	if a.p.Claimed(now, 2, Won); a.p.State() != Claiming || a.p.MayEmit(now) {
		t.Errorf("after the first claim it is %v", a.p.State())
	}
	if a.p.Claimed(now, 3, Won); a.p.State() != Solo || !a.p.MayEmit(now) {
		t.Errorf("after the second claim it is %v", a.p.State())
	}
}

// An output that waits for one backup is not in the log of a backup that is cloned after it. That one is not
// activated until the output has left.
func TestActivationWaitsForOutputs(t *testing.T) {
	w, copies := trio(t)
	a := copies[0]
	a.vm.chatty = false
	w.advance(60*Millisecond, nil)
	copies[1].stopped, a.end(copies[1]).f.lease = true, 0 // it has the whole log, but its echo is too old
	a.vm.emit()
	if err := a.p.Hold(a.now(), Output{ID: a.vm.id, Mark: a.seq}); err != nil {
		t.Fatal(err)
	}
	d := w.attach(a, "D", 7, 0, Millisecond)
	if w.advance(100*Millisecond, nil); d.state() != Receiving {
		t.Errorf("it is %v while %d outputs are held", d.state(), a.p.Status().Held)
	}
	copies[1].stopped = false
	if w.advance(100*Millisecond, nil); d.state() != Replaying {
		t.Errorf("it is %v after they have left", d.state())
	}
}

// quietTrio returns the primary of two backups that have the whole log, and a function that logs and holds an output.
func quietTrio(t *testing.T) (p *Primary, now Time, output func() []Entries) {
	t.Helper()
	w, copies := trio(t)
	a := copies[0]
	a.vm.chatty = false
	w.advance(60*Millisecond, nil)
	p, now = a.p, a.now()
	p.Rests(now, Never)
	p.Actions()
	return p, now, func() (sent []Entries) {
		holdOutput(t, p, now)
		return sentOf[Entries](p)
	}
}

// holdOutput logs the mark of the next output, and holds that output.
func holdOutput(t *testing.T, p *Primary, now Time) {
	id, seq := p.out.last+1, p.seq+1
	mark := event.Entry{Seq: seq, Step: p.step, GoLive: true, Input: event.OutputMark{Last: id}}
	if err := errors.Join(p.Append(now, mark), p.Hold(now, Output{ID: id, Mark: seq})); err != nil {
		t.Fatal(err)
	}
}

// sentOf takes a primary's actions, and returns the messages of one type among them.
func sentOf[M Message](p *Primary) (list []M) {
	for _, action := range p.Actions() {
		if s, ok := action.(*Send); ok {
			if m, ok := s.Message.(M); ok {
				list = append(list, m)
			}
		}
	}
	return list
}

// Both backups are sent the entries, and each delays the output until it has acknowledged them.
func TestEachBackupDelays(t *testing.T) {
	p, now, output := quietTrio(t)
	if sent := output(); len(sent) != 2 {
		t.Errorf("the backups were sent %v", sent)
	}
	for _, f := range p.followers {
		if !f.Delays() || p.Status().Held != 1 {
			t.Fatalf("the output does not wait for %s", f.who.Name)
		}
		if f.Receive(now, Ack{Received: p.seq, Progress: f.peer, Echo: now}); f.Delays() {
			t.Errorf("the output still waits for %s", f.who.Name)
		}
	}
}

// The entries that mute and poll a network card wait for the output that follows them, and share its message.
func TestTransmitEntriesWait(t *testing.T) {
	p, now, output := quietTrio(t)
	for _, arg := range []uint64{event.Mute, event.Poll} {
		e := event.Entry{Seq: p.seq + 1, Step: p.step, Input: event.Control{Op: event.Transmit, Arg: arg}}
		if err := p.Append(now, e); err != nil {
			t.Fatal(err)
		}
	}
	if early := sentOf[Entries](p); len(early) > 0 {
		t.Errorf("without an output it sent %v", early)
	}
	if sent := output(); len(sent) != 2 || len(sent[0].Entries) != 3 {
		t.Errorf("the backups were sent %v, want one slice of three entries for both", sent)
	}
}

// A primary whose machine rests tells what is stable later than one whose machine runs, but does tell it.
func TestStableWaitsDuringRest(t *testing.T) {
	for _, rests := range []bool{false, true} {
		p, now, output := quietTrio(t)
		output()
		for _, f := range p.followers {
			f.Receive(now, Ack{Received: p.seq, Progress: f.peer, Echo: now})
		}
		if rests {
			p.Rests(now, Never)
		}
		p.Tick(now + p.cfg.FlushAfter)
		early := sentOf[Stable](p)
		p.Tick(now + p.cfg.ClockAfter)
		if late := sentOf[Stable](p); len(early)+len(late) != 2 || (len(early) == 0) != rests {
			t.Errorf("rests %v: first it sent %v, and then %v", rests, early, late)
		}
	}
}
