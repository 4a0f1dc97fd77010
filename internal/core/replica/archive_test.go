// SPDX-License-Identifier: Apache-2.0

package replica_test

import (
	"bytes"
	"slices"
	"testing"

	"tandem/internal/core/history"
	"tandem/internal/core/world/checksum"
	"tandem/internal/machine/machinetest"
	"tandem/test/sim"
)

// daemon is the other end of a copy's archive.
type daemon struct {
	p        *pair
	c        *copyOf
	attempt  uint32
	requests []history.Message
	answers  []history.Message // all but the log and the machine
	written  history.Extents   // by the log
}

func (p *pair) archived(c *copyOf) *daemon {
	d := &daemon{p: p, c: c, requests: []history.Message{{Kind: history.Follow}}}
	c.SetArchive(d)
	return d
}

func (d *daemon) Room() bool { return true }

func (d *daemon) Recv() (m history.Message, ok bool) {
	if ok = len(d.requests) > 0; ok {
		m, d.requests = d.requests[0], d.requests[1:]
	}
	return m, ok
}

func (d *daemon) Send(m history.Message) {
	if m.Kind == history.Entries {
		k, _, _ := history.DecodeChunk(m.Data) // an invalid one lists nothing
		d.written.Add(k.Written...)
	}
	if m.Base == d.attempt && !slices.Contains([]history.Kind{history.Entries, history.Head, history.Pages, history.State}, m.Kind) {
		d.answers = append(d.answers, m)
	}
}

// ask sends a request, and returns the answers up to one of some kinds.
func (d *daemon) ask(m history.Message, until ...history.Kind) []history.Message {
	d.p.t.Helper()
	d.requests, d.answers, d.attempt = append(d.requests, m), nil, m.Base
	d.c.p.Wake()
	d.p.await("an answer", 5*sim.Second, func() bool {
		return len(until) == 0 || slices.ContainsFunc(d.answers, func(a history.Message) bool { return slices.Contains(until, a.Kind) })
	})
	return d.answers
}

// take has a base fixed with some blocks.
func (d *daemon) take(attempt uint32, blocks ...history.Extent) {
	for {
		answers := d.ask(history.Message{Kind: history.Take, Base: attempt, Seq: d.c.Status().Last, Data: history.EncodeExtents(blocks)}, history.Taken, history.Failed, history.Busy)
		if answers[len(answers)-1].Kind != history.Busy {
			return
		}
		d.p.w.Run(ms)
	}
}

// Both copies of a disk learn the name of a stored base, a backup only when it has done the writes in that base. The copy
// that takes over lists what the guest has written since.
func TestCopiesRememberBase(t *testing.T) {
	eachSeed(t, managedDisks(t), func(p *pair) {
		first, second := p.archived(p.a), p.archived(p.b)
		p.protected()
		p.progress(3)
		p.b.site.Own.Down = true
		p.await("a write that the backup lacks", sim.Second, func() bool { return p.a.Status().Deferred > 1 })
		names := history.Names{machinetest.DiskSlot: 77}
		first.take(1)
		first.ask(history.Message{Kind: history.Named, Base: 1, Data: names.Encode()})
		if p.w.Run(10 * ms); p.a.site.Own.Since.Base != 77 || p.b.site.Own.Since.Base != 0 {
			p.t.Fatalf("the disks have the names %d and %d", p.a.site.Own.Since.Base, p.b.site.Own.Since.Base)
		}
		p.b.site.Own.Down = false
		p.progress(10)
		p.a.p.Kill()
		p.goesOn(p.b)
		list, err := history.DecodeExtents(second.ask(history.Message{Kind: history.Changes, Data: names.Encode()}, history.Changed)[0].Data)
		if want := history.ExtentOf(machinetest.DiskSlot, 0, 1<<20); err != nil || !slices.Equal(list, []history.Extent{want}) {
			p.t.Errorf("written since the base: %v, %v", list, err)
		}
	}, managed)
}

// A base gets all of a disk but the sector that can't be read. If that is found among its last reads, only this attempt
// fails.
func TestBaseAroundUnreadableSector(t *testing.T) {
	const bad = 1<<20 + 3*512
	blocks := history.ExtentOf(machinetest.DiskSlot, 1<<20, 1<<20)
	eachSeed(t, managedDisks(t), func(p *pair) {
		p.b.p.Kill()
		own, d := p.a.site.Own, p.archived(p.a)
		p.progress(3)
		p.w.Chance().Fill(own.Bytes[1<<20:])
		copy(own.Sums, checksum.Compute(own.Bytes))
		own.Rot(bad)
		if d.take(1, blocks); !slices.ContainsFunc(d.answers, func(m history.Message) bool { return m.Kind == history.Failed }) {
			p.t.Fatal("the first attempt has not failed, although a part of it was read later")
		}
		d.take(2, blocks)
		i := slices.IndexFunc(d.answers, func(m history.Message) bool { return m.Kind == history.Unreadable || m.Kind == history.Failed })
		want := bytes.Clone(own.Bytes[1<<20:])
		clear(want[bad-1<<20:][:512])
		if d.answers[i].Kind != history.Unreadable || d.answers[i].At != bad || !bytes.Equal(d.answers[i+1].Data, want) {
			p.t.Errorf("the second attempt has an answer of kind %d at %d, or other data", d.answers[i].Kind, d.answers[i].At)
		}
	}, managed)
}

// The log lists a block that a verification has changed on the primary, so the next base reads it.
func TestRepairReachesArchive(t *testing.T) {
	eachSeed(t, managedDisks(t), func(p *pair) {
		p.withData()
		d := p.archived(p.a)
		p.protected()
		p.a.site.Own.Rot(farAway)
		p.verify(p.a, "")
		p.await("the block in the log", 5*sim.Second, func() bool {
			return slices.Contains(d.written.List(), history.ExtentOf(machinetest.DiskSlot, farAway, 1))
		})
	}, managed)
}
