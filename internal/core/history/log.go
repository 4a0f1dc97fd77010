// SPDX-License-Identifier: Apache-2.0

package history

import (
	"slices"

	"tandem/internal/core/replay"
	"tandem/internal/machine/event"
)

// Log cuts a VM's log into chunks, and keeps the newest of them up to a limit.
type Log struct {
	limit int // bytes

	open    Chunk // its Time is 0 until it has an entry
	written Extents
	coder   replay.Encoder
	broken  bool // the next entry is left out

	arriving []Packet // with the next entry
	leaving  []Packet // with the group that is open
	unnoted  bool     // one of those could not be noted
	inGroup  bool     // the last entry has not ended its group

	kept  []Chunk
	bytes int // of kept
	sent  int // how many of kept
}

// NewLog returns a Log that begins after entry last.
func NewLog(last event.Seq, limit int) *Log {
	return &Log{limit: limit, open: Chunk{After: last, Last: last}}
}

// Last returns the newest entry.
func (l *Log) Last() event.Seq { return l.open.Last }

// Append adds an entry that was made at a time.
func (l *Log) Append(e event.Entry, at Millis) {
	l.CloseBy(at)
	if l.broken || e.Seq != l.open.Last+1 {
		l.Close(at)
		l.open.Last, l.broken = e.Seq, false
		l.notePackets(e)
		l.keep(at)
		return
	}
	if l.open.Time == 0 {
		l.open.Time, l.open.Batch = at-at%Resolution+Resolution, l.coder.Begin(nil, e.Seq, e.Step)
	}
	batch, err := l.coder.Append(l.open.Batch, e)
	if err != nil { // the machine's steps have started over
		l.broken = true
		l.Append(e, at)
		return
	}
	l.open.Batch, l.open.Last = batch, e.Seq
	if l.notePackets(e); len(batch) >= fullBatch || len(l.open.Packets) >= maxNotes/2 {
		l.Close(at + 1)
	}
}

// Receives notes a frame that the next entry gives to the guest. Its data is missing if only another copy has seen it.
func (l *Log) Receives(f event.Frame) {
	p, ok := PacketOf(f)
	if l.unnoted = l.unnoted || len(f.Data) == 0; ok {
		l.arriving = append(l.arriving, p)
	}
}

// Sent notes a frame that the guest has sent with the entries so far, as Receives does.
func (l *Log) Sent(f event.Frame) {
	p, ok := PacketOf(f)
	if l.unnoted = l.unnoted || len(f.Data) == 0; ok {
		p.Sent = true
		l.leaving = append(l.leaving, p)
	}
	if !l.inGroup {
		l.leaving = l.take(l.leaving)
	}
}

// notePackets adds the packets that waited for an entry. A replay applies only whole groups, so a frame is sent at the end of its group.
func (l *Log) notePackets(e event.Entry) {
	l.arriving = l.take(l.arriving)
	if l.inGroup = !e.GoLive; e.GoLive {
		l.leaving = l.take(l.leaving)
	}
}

// take moves packets into the open chunk at its last entry, and returns the empty list.
func (l *Log) take(list []Packet) []Packet {
	l.open.Unnoted, l.unnoted = l.open.Unnoted || l.unnoted || len(l.open.Packets)+len(list) > maxNotes, false
	for i := 0; i < len(list) && !l.open.Unnoted; i++ {
		list[i].Entry = l.open.Last
		l.open.Packets = append(l.open.Packets, list[i])
	}
	return list[:0]
}

// Break notes that the machine has changed in a way that no entry describes.
func (l *Log) Break() { l.broken = true }

// Breaks reports whether the next entry is the one that shows a break.
func (l *Log) Breaks() bool { return l.broken }

// Wrote notes blocks that the guest changes.
func (l *Log) Wrote(e Extent) {
	l.written.Add(e)
	l.open.Urgent = true
}

// Urge notes that the guest has done something that its users would miss.
func (l *Log) Urge() { l.open.Urgent = true }

// Ran adds nanoseconds for which the guest has executed.
func (l *Log) Ran(nanos uint64) { l.open.Busy += nanos }

// Due returns when the open chunk ends, or 0 if it has no entry.
func (l *Log) Due() Millis { return l.open.Time }

// CloseBy ends the open chunk if its time is over.
func (l *Log) CloseBy(now Millis) {
	if l.open.Time != 0 && now >= l.open.Time {
		l.keep(l.open.Time)
	}
}

// Close ends the open chunk now, if it has an entry.
func (l *Log) Close(now Millis) {
	if l.open.Time != 0 {
		l.keep(min(now, l.open.Time))
	}
}

// Rest adds a chunk without entries, unless there is anything else to send.
func (l *Log) Rest(now Millis) {
	if l.open.Time == 0 && l.sent == len(l.kept) {
		l.keep(now)
	}
}

func (l *Log) keep(at Millis) {
	k := l.open
	k.Time, k.Written = at, l.written.Take()
	l.kept, l.bytes, l.open = append(l.kept, k), l.bytes+k.size(), Chunk{After: k.Last, Last: k.Last}
	for l.bytes > l.limit {
		l.dropOldest()
	}
}

func (k *Chunk) size() int { return 128 + cap(k.Batch) + 24*len(k.Written) + 40*cap(k.Packets) }

func (l *Log) dropOldest() {
	l.bytes -= l.kept[0].size()
	l.kept[0] = Chunk{}
	l.kept, l.sent = l.kept[1:], max(l.sent-1, 0)
}

// Forget drops the chunks up to an entry.
func (l *Log) Forget(last event.Seq) {
	for len(l.kept) > 0 && l.kept[0].Last <= last {
		l.dropOldest()
	}
}

// Resend makes Next begin with the oldest chunk again.
func (l *Log) Resend() { l.sent = 0 }

// Waiting reports whether a chunk has not been sent.
func (l *Log) Waiting() bool { return l.sent < len(l.kept) }

// Next returns the next chunk to send, if it has no entry after safe.
func (l *Log) Next(safe event.Seq) (k Chunk, ok bool) {
	if !l.Waiting() || l.kept[l.sent].Last > safe {
		return k, false
	}
	l.sent++
	return l.kept[l.sent-1], true
}

// WrittenSince returns the blocks that were written after an entry. It fails if it has dropped some of them.
func (l *Log) WrittenSince(last event.Seq) (list []Extent, ok bool) {
	oldest := l.open.After
	list = l.written.List()
	for _, k := range slices.Backward(l.kept) {
		if k.Last < last {
			break
		}
		list, oldest = append(list, k.Written...), k.After
	}
	return list, oldest <= last
}
