// SPDX-License-Identifier: Apache-2.0

package link

import (
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"tandem/host/offload"
	"tandem/world"
)

// Packets arrive once and in order while the offload thread starts and stops reading them, and the end of the
// connection comes after the last one.
func TestReadAheadKeepsOrder(t *testing.T) {
	thread, err := offload.New()
	if err != nil {
		t.Fatal(err)
	}
	ca := newCA(t)
	defer thread.Activate(false)
	defer thread.Relay(false)
	cfg := config(t, ca)
	cfg.Offload = thread
	listener := open(t, Listen, "127.0.0.1:0", cfg)
	dialer := open(t, Dial, listener.Addr().String(), config(t, ca))
	listener.want(world.Connected)
	dialer.want(world.Connected)
	const rounds, burst = 12, 3 * maxAhead
	packet := func(n int) string { return fmt.Sprint(n, strings.Repeat(" ", n%50/49*maxAheadBytes)) }
	for round := range rounds {
		for i := range burst {
			dialer.say(packet(round*burst + i))
		}
		for i := range burst {
			if i%100 == 0 {
				mode := (round + i/100) % 4
				thread.Activate(mode == 1)
				thread.Relay(mode >= 2)
			}
			if got := listener.want(world.Packet).Data; string(got) != packet(round*burst+i) {
				t.Fatalf("packet %d is %.10q", round*burst+i, got)
			}
		}
	}
	thread.Activate(false)
	thread.Relay(true)
	dialer.say("last")
	dialer.Hangup()
	if got := listener.want(world.Packet).Data; string(got) != "last" {
		t.Errorf("the last packet is %.10q", got)
	}
	listener.want(world.Disconnected)
}

// countingLoop counts its wakes.
type countingLoop struct {
	Loop
	wakes atomic.Int32
}

func (l *countingLoop) Wake() {
	l.wakes.Add(1)
	l.Loop.Wake()
}

// Of two awaited links, only the second to receive a packet wakes the loop. The end of a connection always does, and
// so does the end of the wait for the link that has not answered.
func TestAwait(t *testing.T) {
	for name, last := range map[string]func(first, second, branch *end){
		"the second answers":   func(_, second, _ *end) { second.say("two") },
		"the first hangs up":   func(first, _, _ *end) { first.Hangup() },
		"the second is let go": func(_, _, branch *end) { branch.Await(false) },
	} {
		t.Run(name, func(t *testing.T) {
			thread, err := offload.New()
			if err != nil || thread == nil {
				t.Skip("there is no offload thread:", err)
			}
			ca, waker := newCA(t), newLoop(t)
			cfg, loop := config(t, ca), &countingLoop{Loop: waker}
			cfg.Offload = thread
			l, err := Listen("127.0.0.1:0", cfg, loop)
			if err != nil {
				t.Fatal(err)
			}
			defer l.Close()
			primary, additional := &end{Link: l, t: t, loop: waker}, config(t, ca)
			additional.Name, additional.Additional = "second", true
			first := open(t, Dial, l.Addr().String(), config(t, ca))
			first.want(world.Connected)
			primary.want(world.Connected)
			second := open(t, Dial, l.Addr().String(), additional)
			second.want(world.Connected)
			branch, _ := primary.joined()

			thread.Relay(true)
			defer thread.Relay(false)
			for _, e := range []*end{primary, branch} {
				e.Flush() // hands the connection to the thread
				e.Await(true)
			}
			before := loop.wakes.Load()
			first.say("one")
			primary.eventually(func() bool { return l.unanswered.Load() == 1 })
			if loop.wakes.Load() != before {
				t.Error("the first answer has woken the loop")
			}
			last(first, second, branch)
			primary.eventually(func() bool { return loop.wakes.Load() > before })
			primary.hear("one")
		})
	}
}

// eventually waits for a condition without receiving anything.
func (e *end) eventually(holds func() bool) {
	e.t.Helper()
	for began := time.Now(); !holds(); e.wait() {
		if time.Since(began) > patience {
			e.t.Fatal("the condition never held")
		}
	}
}
