// SPDX-License-Identifier: Apache-2.0

package replica

import (
	"testing"

	"tandem/ft"
	"tandem/machine/event"
)

// segment is a TCP segment over IPv4 with the ACK flag and some bytes of data, to or from a client's port.
func segment(client, data int) event.Frame {
	b := make([]byte, 54+data)
	b[12], b[14], b[17], b[23], b[46], b[47] = 8, 0x45, byte(40+data), 6, 5<<4, 0x10
	b[35] = byte(2 * client)
	return event.Frame{Data: b}
}

func requests(n int) (in event.Frames) {
	for client := range n {
		in.Frames = append(in.Frames, segment(client, 10))
	}
	return in
}

func answer(client int) event.FrameOut { return event.FrameOut{Frame: segment(client, 10)} }

// One client with one request at a time never waits and is no load, even if the guest is never
// idle, both sides send bare acknowledgements, and each request has two frames and writes to the disk.
func TestLoneRequestFindsNoBacklog(t *testing.T) {
	var b backlog
	for now := ft.Time(0); now < ft.Second; now += 50 * ft.Microsecond {
		for _, step := range []struct {
			in  event.Input
			out event.OutputBody
		}{
			{event.Frames{Frames: []event.Frame{segment(0, 0), segment(0, 10), segment(0, 10)}}, event.DiskRequest{}},
			{event.DiskDone{}, answer(0)},
			{event.Frames{Frames: []event.Frame{segment(1, 0)}}, event.FrameOut{Frame: segment(0, 0)}},
		} {
			b.received(now, step.in)
			if b.update(now, false); b.defers(now) || b.loaded || b.linger() != 0 {
				t.Fatalf("at %d ns: %+v", now, b)
			}
			b.emitted(step.out)
		}
	}
}

// A guest with many requests runs longer before its frames are collected, but not until it has answered them all,
// however fast it is.
func TestBusyTime(t *testing.T) {
	for _, perRequest := range []ft.Time{25 * ft.Microsecond, 100 * ft.Microsecond} {
		var many backlog
		many.update(0, false)
		many.received(0, requests(20))
		many.update(20*perRequest, true)
		many.update(backlogPeriod, true)
		few := many
		few.received(backlogPeriod, requests(2))
		many.received(backlogPeriod, requests(20))
		f, m := few.busyTime(), many.busyTime()
		if f != leastBusyTime || m <= f || m > 10*perRequest || !many.defers(backlogPeriod+m) {
			t.Errorf("at %d ns for each request, it runs %d ns with 2 requests, and %d ns with 20", perRequest, f, m)
		}
	}
}

// A loaded guest stays busy for as long as it has requests, even if no new ones come. Its last answers
// share a message, which leaves as soon as it is idle.
func TestLoadedGuestKeepsBatching(t *testing.T) {
	for _, loaded := range []bool{false, true} {
		b := backlog{loaded: loaded, periodEnd: ft.Never}
		b.received(0, requests(20))
		b.update(maxInputWait, false)
		if b.polled(maxInputWait); b.defers(maxInputWait) != loaded || b.defers(2*maxInputWait) {
			t.Errorf("after a look that found nothing: %+v", b)
		}
		for client := range 20 {
			b.emitted(answer(client))
		}
		if b.polled(maxInputWait); b.defers(maxInputWait) || (b.linger() != 0) != loaded {
			t.Errorf("after the first frame of each answer: %+v", b)
		}
		if b.update(maxInputWait, true); b.linger() != 0 {
			t.Errorf("the outputs of an idle guest linger: %+v", b)
		}
	}
}

// Inputs wait until the guest has nearly answered those before them, is idle, or seems to owe no answer.
func TestBacklogEnds(t *testing.T) {
	for name, end := range map[string]func(*backlog){
		"answered": func(b *backlog) { b.emitted(answer(18)) },
		"idle":     func(b *backlog) { b.update(1, true) },
		"stale":    func(b *backlog) { b.update(2*backlogPeriod, false) },
	} {
		var b backlog
		b.received(0, requests(20))
		for client := range 18 { // each answer has two frames
			b.emitted(answer(client))
			b.emitted(answer(client))
		}
		if b.update(1, false); !b.defers(1) || b.defers(maxInputWait) || b.due(1) != maxInputWait || b.linger() == 0 {
			t.Fatalf("two requests are no backlog: %+v", b)
		}
		if end(&b); b.defers(1) {
			t.Errorf("%s: inputs still wait: %+v", name, b)
		}
		if b.loaded = false; b.linger() != 0 { // TestLoadedGuestKeepsBatching covers a loaded guest
			t.Errorf("%s: log entries still wait: %+v", name, b)
		}
	}
}

// A guest is loaded while its requests keep queueing, and not for long afterwards.
func TestLoad(t *testing.T) {
	var b backlog
	now := ft.Time(0)
	for ; now < 3*backlogPeriod; now += ft.Millisecond {
		b.update(now, true)
		b.received(now, requests(5))
	}
	if !b.loaded {
		t.Fatalf("not loaded: %+v", b)
	}
	now += backlogPeriod
	b.update(now, true)
	if b.update(now+backlogPeriod, true); !b.loaded {
		t.Fatalf("a period without requests has ended the load: %+v", b)
	}
	for end := now + loadLasts + backlogPeriod; b.loaded; b.update(now, true) {
		if now = b.due(now); now > end {
			t.Fatalf("still loaded at %d ns: %+v", now, b)
		}
	}
}

// A few queued requests are a load only if they keep the guest busy, and the host has spare cores.
func TestSlowRequests(t *testing.T) {
	const much, little = backlogPeriod * 3 / 4, backlogPeriod / 4
	for _, c := range []struct {
		work               ft.Time
		spareCores, loaded bool
	}{{much, true, true}, {little, true, false}, {much, false, false}} {
		b := backlog{spareCores: c.spareCores}
		for now := ft.Time(0); now < 5*backlogPeriod; now += backlogPeriod {
			b.received(now, requests(2))
			b.update(now, false)
			b.update(now+c.work, true)
		}
		if b.loaded != c.loaded {
			t.Errorf("with %d ns of work in each period: %+v", c.work, b)
		}
	}
}
