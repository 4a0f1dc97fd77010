// SPDX-License-Identifier: Apache-2.0

package link

import (
	"sync"
	"time"

	"tandem/internal/core/ft"
)

// # Why does a timer send heartbeats during a long turn?
//
// Heartbeats come from the loop, so that a hung copy falls silent. But some work is one indivisible step of the
// machine, and takes longer than the timeout. A reset unpacks the kernel, and unmaps what the guest's programs had
// mapped. Other work grows with the guest's memory, such as freezing it for a clone or a snapshot, or hashing all of
// it. Cutting each into pieces would still miss the next such case. So one rule covers all: while a single turn lasts
// and its thread uses CPU time, a timer repeats the last heartbeat with the next counters (ft.SpareBeats).
//
// The timer does not delay the detection of a stopped process, or of a loop that is mostly blocked in the kernel, as
// when its host swaps. Nor does it speak for a loop that is silent on purpose, because that loop's turns are short. An
// endless loop is found after 10 s. The lease is not renewed by heartbeats, so the timer can delay a failover, but can't
// let an output leave.

const (
	repeatAfter = 100 * time.Millisecond // without a heartbeat of the loop's
	repeatEvery = 25 * time.Millisecond
	// leastWork is the CPU time that a turn must use between two heartbeats. A loop that merely waits for a CPU needs far less to end its turn.
	leastWork = 2 * time.Millisecond
	// leastShare says that it must also have computed for one part in so many of that time.
	leastShare = 10
	// longestTurn is when a turn counts as an endless loop.
	longestTurn = 10 * time.Second
)

// Work tells how a loop works: the number of its turn, and the CPU time of its thread. Any goroutine may call it.
type Work func() (turn uint64, cpu time.Duration)

// repeater sends the heartbeats of a socket during a long turn.
type repeater struct {
	mu     sync.Mutex
	timer  *time.Timer // nil before the first heartbeat
	closed bool
	last   []byte // the loop's last heartbeat
	key    [32]byte
	until  time.Time
	sent   uint64 // since the loop's last

	seen workSample // at the start of the turn, or at its last heartbeat; zero before the first look
}

// workSample is a result of Work, and its time.
type workSample struct {
	at   time.Time
	turn uint64
	cpu  time.Duration
}

// earns takes the next sample, and reports whether the turn has computed enough for another heartbeat.
func (s *workSample) earns(next workSample) bool {
	same := !s.at.IsZero() && next.turn == s.turn
	if same && next.cpu-s.cpu < max(leastWork, next.at.Sub(s.at)/leastShare) {
		return false
	}
	*s = next
	return same
}

// keepUp notes a heartbeat that the loop has sent.
func (b *beat) keepUp(heartbeat []byte, key [32]byte) {
	p := &b.repeater
	p.mu.Lock()
	defer p.mu.Unlock()
	p.last, p.key = append(p.last[:0], heartbeat...), key
	p.until, p.sent, p.seen = time.Now().Add(longestTurn), 0, workSample{}
	if p.timer == nil {
		p.timer = time.AfterFunc(b.link.cfg.scaled(repeatAfter), b.standIn)
		return
	}
	p.timer.Reset(b.link.cfg.scaled(repeatAfter))
}

// standIn runs when the loop's heartbeat is overdue.
func (b *beat) standIn() {
	p := &b.repeater
	p.mu.Lock()
	defer p.mu.Unlock()
	turn, cpu := b.link.cfg.Work()
	switch {
	case p.closed, time.Now().After(p.until), p.sent == ft.SpareBeats:
		return
	case p.seen.earns(workSample{time.Now(), turn, cpu}):
		p.sent++
		key := ft.NewKey(p.key)
		if h, err := ft.DecodeHeartbeat(p.last, key); err == nil {
			h.Counter, h.Probe = h.Counter+p.sent, false
			_ = b.try(ft.AppendHeartbeat(nil, h, key)) // a heartbeat may be lost
		}
	}
	p.timer.Reset(b.link.cfg.scaled(repeatEvery))
}

// stop returns when the socket is not used any more.
func (p *repeater) stop() {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.closed = true; p.timer != nil {
		p.timer.Stop()
	}
}
