// SPDX-License-Identifier: Apache-2.0

package archive

import (
	"encoding/binary"
	"fmt"
	"net/netip"
	"slices"
	"testing"
	"time"

	"tandem/internal/core/history"
	"tandem/internal/machine/event"
	"tandem/internal/machine/packet"
)

// talker is a VM that exchanges TCP segments with others, and uploads its log each second until its line fails.
type talker struct {
	*guest
	ip      netip.Addr
	entries *history.Log
	next    map[*talker]uint32 // the sequence number towards each
	ends    history.Millis     // nothing is uploaded after that
	earlier bool               // it runs release 0.11, which notes no packets
}

// delivery is a segment, or a part of one, with the entries at which it has really left and arrived.
type delivery struct {
	from, to       *talker
	seq, size      uint32
	due            history.Millis
	sent, received event.Seq
}

func (d *delivery) frame() event.Frame {
	segment := make([]byte, packet.TCPLen+d.size)
	binary.BigEndian.PutUint32(segment[4:], d.seq)
	segment[12] = packet.TCPLen / 4 << 4
	return event.Frame{Data: packet.Message{From: d.from.ip, To: d.to.ip, Protocol: packet.TCP, Payload: segment}.Frame([6]byte{2}, [6]byte{2})}
}

func (w *world) newTalker(n int, ahead int64) *talker {
	g := &guest{world: w, ahead: ahead, h: New(access{w, false}, Key{}).Of(fmt.Sprint("vm", n)).As(Author{Branch: Branch(n + 1), Runs: map[Run]bool{}})}
	g.boot()
	g.takeBase()
	ip := netip.AddrFrom4([4]byte{10, 0, 0, byte(n + 1)})
	w.must(g.h.NoteContacts(w.Context(), Contacts{Time: g.clock(), Hosts: []history.Host{history.HostOf(ip)}}))
	return &talker{guest: g, ip: ip, entries: history.NewLog(g.last, 1<<30), next: map[*talker]uint32{}}
}

func (k *talker) step() event.Seq {
	k.last++
	k.entries.Append(event.Entry{Seq: k.last, Step: event.Step(k.last), GoLive: true, Input: event.Hash{}}, k.clock())
	return k.last
}

func (k *talker) upload() {
	k.entries.CloseBy(k.clock())
	k.entries.Rest(k.clock())
	s, chunks := Segment{Run: k.h.own.Run}, []byte(nil)
	for c, ok := k.entries.Next(k.last); ok; c, ok = k.entries.Next(k.last) {
		if chunks == nil {
			s.From, s.After = c.Time, c.After
		}
		c.Unnoted = k.earlier
		s.Until, s.Last, chunks = c.Time, c.Last, c.Append(chunks)
	}
	if k.now <= k.ends {
		k.must(k.h.PutSegment(k.Context(), s, k.h.SealSegment(s, chunks)))
	}
}

// talk lets some VMs send to each other for a time. The network loses, delays and splits their segments.
func (w *world) talk(all []*talker, until history.Millis) (arrived []*delivery) {
	var flying []*delivery
	for ; w.now < until; w.now += 5 {
		from, to := all[w.rng.IntN(len(all))], all[w.rng.IntN(len(all))]
		if whole := (&delivery{from: from, to: to, seq: from.next[to], size: 2 + w.rng.Uint32N(3000), sent: from.step()}); from != to {
			from.next[to] += whole.size
			from.entries.Sent(whole.frame())
			first, second := *whole, *whole
			first.size, first.due = whole.size/2, w.now+history.Millis(w.rng.IntN(20))
			second.seq, second.size, second.due = whole.seq+first.size, whole.size-first.size, first.due
			flying = append(flying, []*delivery{&first, &second}[:w.rng.IntN(3)]...)
		}
		flying = slices.DeleteFunc(flying, func(d *delivery) bool {
			if d.due <= w.now {
				d.to.entries.Receives(d.frame())
				d.received, arrived = d.to.step(), append(arrived, d)
			}
			return d.received != 0
		})
		for i, k := range all {
			if w.now%1000/5 == history.Millis(i*37) {
				k.upload()
			}
		}
	}
	return arrived
}

func (w *world) aligned(all []*talker, at history.Millis) map[*talker]*Member {
	members, list := map[*talker]*Member{}, []*Member{}
	for _, k := range all {
		m, err := k.h.Find(w.Context(), at, at)
		w.must(err)
		members[k] = &Member{History: k.h, Moment: m}
		list = append(list, members[k])
	}
	w.must(Align(w.Context(), list))
	return members
}

// Whatever the clocks say and wherever the logs end, no VM has received what another has not sent, and little is given up for that.
func TestAlignFindsOneMoment(t *testing.T) {
	for seed := range uint64(12) {
		w := newWorld(t, seed)
		var all []*talker
		skew := []int64{0, 2000, 20_000}[seed%3]
		for n := range 2 + w.rng.IntN(3) {
			all = append(all, w.newTalker(n, w.rng.Int64N(skew+1)))
		}
		end, at := w.now+150_000, Forever
		for _, k := range all {
			k.ends = end - history.Millis(w.rng.IntN(8000))
		}
		earliest := end - 10_000 // by the true time, all logs have that
		if seed%2 == 1 {
			at, earliest = end-20_000, end-21_000-history.Millis(skew)
		}
		arrived := w.talk(all, end)
		members := w.aligned(all, at)
		for _, d := range arrived {
			from, to := members[d.from], members[d.to]
			if d.received <= to.Moment.Last && d.sent > from.Moment.Last {
				t.Fatalf("seed %d: %s at entry %d has what %s sends at %d, but that is at %d", seed, to.vm, to.Moment.Last, from.vm, d.sent, from.Moment.Last)
			} else if d.due < earliest && d.received > to.Moment.Last {
				t.Fatalf("seed %d: %s lacks a packet from %d ms before the end", seed, to.vm, end-d.due)
			}
		}
		for _, m := range members {
			if m.Unproven || len(m.AheadOf) > 0 || len(m.Partners) != len(all)-1 {
				t.Errorf("seed %d: %s is unproven (%v), ahead of %d, or has %d partners", seed, m.vm, m.Unproven, len(m.AheadOf), len(m.Partners))
			}
		}
	}
}

func TestAlignAdmitsWhatItCannotProve(t *testing.T) {
	w := newWorld(t, 1)
	old, recent := w.newTalker(0, 0), w.newTalker(1, 0)
	old.earlier, old.ends, recent.ends = true, Forever, Forever
	w.talk([]*talker{old, recent}, w.now+20_000)
	if members := w.aligned([]*talker{old, recent}, Forever); !members[old].Unproven {
		t.Error("a log without notes counts as proof")
	}

	// Going back to the end of a log that has stalled would lose much, so each stays at its own moment.
	w = newWorld(t, 2)
	stalled, busy := w.newTalker(0, 0), w.newTalker(1, 0)
	stalled.ends, busy.ends = w.now+5000, Forever
	w.talk([]*talker{stalled, busy}, w.now+3*apart)
	w.must(busy.h.NoteContacts(w.Context(), Contacts{Time: w.now, Partners: map[string]Contact{"vm0": {Heard: w.now}}}))
	if m := w.aligned([]*talker{stalled, busy}, Forever)[busy]; len(m.AheadOf) != 1 || m.Moment.Time < w.now-2000 {
		t.Errorf("it is ahead of %d, and %d ms old", len(m.AheadOf), w.now-m.Moment.Time)
	}
}

// Pruning keeps the version of a cluster's backup that was valid at each time of the period.
func TestSiteVersions(t *testing.T) {
	w := newWorld(t, 1)
	a := New(access{w, false}, Key{})
	for version := range 4 {
		w.must(a.NoteSite(w.Context(), "plant", w.now, version))
		w.must(a.NoteSite(w.Context(), "other", w.now, -1))
		w.now += 24 * hour
	}
	w.must(a.PruneSites(w.Context(), 60*time.Hour, TimeOf(w.now)))
	for day, want := range []int{-2, 1, 2, 3, 3} {
		got := -2
		_, err := a.Site(w.Context(), "plant", start+history.Millis(day)*24*hour+hour, &got)
		if w.must(err); got != want {
			t.Errorf("on day %d, the version is %d instead of %d", day, got, want)
		}
	}
}
