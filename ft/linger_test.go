// SPDX-License-Identifier: Apache-2.0

package ft

import (
	"errors"
	"testing"

	"tandem/machine/event"
)

// Frames that end a silence are sent at once, to wake the backup, unless the guest has a backlog.
func TestFramesAfterSilence(t *testing.T) {
	for linger, want := range map[Time]int{0: 1, 200 * Microsecond: 0} {
		_, a, _ := pair(t)
		p, now := a.p, a.now()
		p.Rests(now, Never)
		p.Actions()
		p.Linger(now, linger)
		frames := event.Entry{Seq: p.seq + 1, Step: p.step, Input: event.Frames{Frames: []event.Frame{{Data: make([]byte, 60)}}}}
		if err := p.Append(now+p.cfg.FlushAfter, frames); err != nil {
			t.Fatal(err)
		}
		if sent := sentOf[Entries](p); len(sent) != want {
			t.Errorf("with a linger of %d ns it sent %v, want %d messages", linger, sent, want)
		}
	}
}

// The marks of outputs that linger leave in one message: when their time is up, or when lingering ends.
func TestLinger(t *testing.T) {
	const linger = 200 * Microsecond
	for name, end := range map[string]func(p *Primary, now Time){
		"time is up": func(p *Primary, _ Time) { p.Tick(p.Deadline()) },
		"ended":      func(p *Primary, now Time) { p.Linger(now, 0) },
	} {
		_, a, _ := pair(t)
		p, now := a.p, a.now()
		p.Rests(now, Never)
		p.Actions()
		p.Linger(now, linger)
		for range 3 {
			id, seq := p.out.last+1, p.seq+1
			mark := event.Entry{Seq: seq, Step: p.step, GoLive: true, Input: event.OutputMark{Last: id}}
			if err := errors.Join(p.Append(now, mark), p.Hold(now, Output{ID: id, Mark: seq})); err != nil {
				t.Fatal(err)
			}
		}
		if sent := p.Actions(); len(sent) > 0 || p.Deadline() > now+linger {
			t.Fatalf("%s: it did %v, and waits %d ns", name, sent, p.Deadline()-now)
		}
		end(p, now)
		var sizes []int
		for _, action := range p.Actions() {
			if s, ok := action.(*Send); ok {
				sizes = append(sizes, len(s.Message.(Entries).Entries))
			}
		}
		if len(sizes) != 1 || sizes[0] != 3 {
			t.Errorf("%s: messages of %v entries, want one of 3", name, sizes)
		}
	}
}
