// SPDX-License-Identifier: Apache-2.0

package history

import (
	"math/rand/v2"
	"reflect"
	"slices"
	"testing"

	"tandem/internal/core/replay"
	"tandem/internal/machine/event"
)

func entry(seq event.Seq) event.Entry {
	return event.Entry{Seq: seq, Step: event.Step(seq) * 100, GoLive: true, Input: event.Hash{State: uint64(seq)}}
}

func drain(l *Log, safe event.Seq) (list []Chunk) {
	for k, ok := l.Next(safe); ok; k, ok = l.Next(safe) {
		list = append(list, k)
	}
	return list
}

// An entry that was made at a whole second belongs to the chunk after it, and none is sent before every backup has it.
func TestChunksEndAtTheResolution(t *testing.T) {
	l := NewLog(10, 1<<20)
	for i, at := range []Millis{950, 999, 1000, 1250} {
		l.Append(entry(event.Seq(11+i)), at)
	}
	l.CloseBy(1300)
	if early := drain(l, 11); len(early) != 0 {
		t.Fatalf("a chunk with an entry that a failover could discard was sent: %+v", early)
	}
	var got [][3]uint64
	for _, k := range drain(l, 14) {
		entries, err := replay.ReadBatch(k.Batch)
		if err != nil || entries[0] != entry(k.After+1) || entries[len(entries)-1] != entry(k.Last) {
			t.Errorf("the chunk up to %d has %v, %v", k.Last, entries, err)
		}
		got = append(got, [3]uint64{uint64(k.After), uint64(k.Last), uint64(k.Time)})
	}
	if want := [][3]uint64{{10, 12, 1000}, {12, 13, 1100}, {13, 14, 1300}}; !slices.Equal(got, want) {
		t.Errorf("the chunks are %v, want %v", got, want)
	}
	l.Forget(12)
	if l.Resend(); len(drain(l, 14)) != 2 {
		t.Error("a new daemon does not get exactly the chunks that the archive lacks")
	}
}

func TestBreaksShow(t *testing.T) {
	for name, interrupt := range map[string]func(*Log){
		"a change without an entry": func(l *Log) { l.Break(); l.Append(entry(2), 20) },
		"a missing entry":           func(l *Log) { l.Append(entry(3), 20) },
		"steps that start over":     func(l *Log) { l.Append(event.Entry{Seq: 2, Step: 1, GoLive: true, Input: event.Hash{}}, 20) },
	} {
		l := NewLog(0, 1<<20)
		l.Append(entry(1), 10)
		interrupt(l)
		l.Append(entry(l.Last()+1), 30)
		l.Close(40)
		if list := drain(l, 9); len(list) != 3 || list[0].Broken() || !list[1].Broken() || list[2].Broken() {
			t.Errorf("%s: %+v", name, list)
		}
	}
}

// A log that nobody fetches stays within its limit, and then admits that it does not know what was written.
func TestLogKeepsItsLimit(t *testing.T) {
	l := NewLog(0, 10_000)
	for seq := event.Seq(1); seq <= 1000; seq++ {
		l.Append(entry(seq), Millis(seq)*Resolution)
		l.Wrote(ExtentOf(0, uint64(seq)*2*BlockSize, 1))
	}
	if _, known := l.WrittenSince(1); known || l.bytes > 10_000 {
		t.Errorf("it keeps %d bytes, and claims to know old writes: %t", l.bytes, known)
	}
	if list, known := l.WrittenSince(998); !known || !slices.Contains(list, Extent{0, 1998, 1999}) || !slices.Contains(list, Extent{0, 2000, 2001}) {
		t.Errorf("the recent writes are %v, %t", list, known)
	}
}

func TestExtentsAreASet(t *testing.T) {
	var s Extents
	var want, got [2][4100]bool
	rng := rand.New(rand.NewPCG(1, 2))
	for range 1000 {
		e := Extent{Slot: event.DeviceID(rng.IntN(2)), First: rng.Uint64N(4000)}
		e.End = e.First + rng.Uint64N(6)
		for s.Add(e); e.First < e.End; e.First++ {
			want[e.Slot][e.First] = true
		}
	}
	list, err := DecodeExtents(EncodeExtents(s.Take()))
	for _, e := range list {
		if e.First > 0 && got[e.Slot][e.First-1] {
			t.Errorf("%v touches the extent before it", e)
		}
		for ; e.First < e.End; e.First++ {
			got[e.Slot][e.First] = true
		}
	}
	if err != nil || got != want || len(s.List()) != 0 {
		t.Errorf("the set differs from what was added: %v", err)
	}
}

func FuzzChunk(f *testing.F) {
	f.Add((&Chunk{After: 1, Last: 2, Time: 3, Written: []Extent{{1, 2, 3}}, Batch: []byte("x")}).Append(nil))
	f.Fuzz(func(t *testing.T, b []byte) {
		k, _, err := DecodeChunk(b)
		if err != nil {
			return
		}
		if again, rest, err := DecodeChunk(k.Append(nil)); err != nil || len(rest) > 0 || !reflect.DeepEqual(again, k) {
			t.Errorf("%+v became %+v, %v", k, again, err)
		}
	})
}

// Release 0.11 reads the notes of packets as a chunk without entries, and its own chunks count as having none.
func TestNotesOfPackets(t *testing.T) {
	packets := []Packet{{Entry: 6, From: 1, To: 2, Flow: 3, Ack: 4, End: 5, Size: 9, Sent: true}, {Entry: 5, From: 2, Flow: 67, End: 1 << 31}}
	encoded := (&Chunk{After: 4, Last: 6, Time: 100, Batch: []byte("entries"), Packets: packets}).Append(nil)
	if k, rest, err := DecodeChunk(encoded); err != nil || len(rest) > 0 || k.Unnoted || !slices.Equal(k.Packets, packets) || string(k.Batch) != "entries" {
		t.Errorf("%+v: %v", k, err)
	}
	var notes Chunk
	plain, err := decode(encoded, notes.state)
	if err != nil || notes.After != 4 || notes.Last != 4 || notes.Time != 100 {
		t.Errorf("%+v: %v", notes, err)
	}
	if k, _, err := DecodeChunk(plain); err != nil || !k.Unnoted || k.Last != 6 {
		t.Errorf("%+v: %v", k, err)
	}
}
