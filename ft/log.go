// SPDX-License-Identifier: Apache-2.0

package ft

import (
	"fmt"

	"tandem/machine/event"
)

// entryOverhead is what an entry takes besides its payload, in bytes.
const entryOverhead = 96

// Size is the memory that an entry takes, in bytes. Both sides bound their
// buffers by it.
func Size(e event.Entry) int {
	n := entryOverhead
	switch in := e.Input.(type) {
	case event.Frames:
		for i := range in.Frames {
			n += len(in.Frames[i].Data) + 40
		}
	case event.DiskDone:
		n += len(in.Data)
	case event.ConsoleIn:
		n += len(in.Data)
	case event.Entropy:
		n += len(in.Data)
	}
	return n
}

// window is the part of the log that the backup has not executed yet (paper
// §3.2). Entries keep their payload until they are acknowledged.
//
//	executed ≤ acked ≤ sent ≤ last
type window struct {
	records               []record // of the entries executed+1 … last
	memory                []record // of which records is a part
	executed, acked, sent event.Seq
	last                  event.Seq
	group                 struct{ acked, sent, last event.Seq } // the last go-live entries up to these
	bytes, ahead          int                                   // Size of records; of those up to sent
	by                    Time                                  // when the others must leave at the latest
}

type record struct {
	entry event.Entry
	size  int
	at    Time // when it was written, by the clock of the primary's flow
}

// newWindow begins a log after entry last, which the backup's snapshot contains.
func newWindow(last event.Seq) window {
	w := window{executed: last, acked: last, sent: last, last: last, by: Never}
	w.group.acked, w.group.sent, w.group.last = last, last, last
	return w
}

// push adds an entry that was written at a time and may wait for company until another.
func (w *window) push(at Time, e event.Entry, by Time) {
	w.by = min(w.by, by)
	r := record{entry: e, size: Size(e), at: at}
	if len(w.records) == cap(w.records) {
		w.makeRoom()
	}
	w.records = append(w.records, r)
	w.bytes += r.size
	w.last = e.Seq
	if e.GoLive {
		w.group.last = e.Seq
	}
}

// makeRoom moves the records to the start of their memory, or of a new one if that does not suit their number.
// Memory that is used again is in the processor's caches.
func (w *window) makeRoom() {
	const least = 256
	n := len(w.records)
	if size := len(w.memory); size <= 2*n || size > max(least, 16*n) {
		w.memory = make([]record, max(least, 4*n))
	}
	copy(w.memory, w.records)
	clear(w.memory[n:])
	w.records = w.memory[:n]
}

func (w *window) record(seq event.Seq) *record { return &w.records[seq-w.executed-1] }

// take counts the entries of the next message as sent, and returns their number: no more than
// batch bytes, if it is more than one, and no more than a backup can take that keeps room bytes.
func (w *window) take(batch, room int) int {
	before := w.sent
	for size := 0; w.sent < w.last; {
		r := w.record(w.sent + 1)
		if w.sent > before && size+r.size > batch || w.ahead > 0 && w.ahead+r.size > room {
			break
		}
		size += r.size
		w.ahead += r.size
		w.sent++
		if r.entry.GoLive {
			w.group.sent = w.sent
		}
	}
	if w.sent == w.last {
		w.by = Never
	}
	return int(w.sent - before)
}

// entries returns a copy of n entries, beginning with first.
func (w *window) entries(first event.Seq, n int) []event.Entry {
	out := make([]event.Entry, n)
	for i := range out {
		out[i] = w.record(first + event.Seq(i)).entry
	}
	return out
}

// assumeSent is for entries that the backup may have got from a former primary. resume finds out.
func (w *window) assumeSent() {
	w.sent, w.group.sent, w.ahead, w.by = w.last, w.group.last, w.bytes, Never
}

// waiting returns the bytes that wait to be sent.
func (w *window) waiting() int { return w.bytes - w.ahead }

// ack notes what the backup has received and executed, and reports whether either
// is news.
func (w *window) ack(received, executed event.Seq) (progress bool, err error) {
	if received > w.sent || executed > max(received, w.acked) {
		return false, fmt.Errorf("the backup acknowledges entries up to %d and has executed %d, of %d that were sent",
			received, executed, w.sent)
	}
	for w.acked < received {
		progress = true
		w.acked++
		r := w.record(w.acked)
		if r.entry.GoLive {
			w.group.acked = w.acked
		}
		r.entry.Input = nil
	}
	for w.executed < executed {
		progress = true
		w.bytes -= w.records[0].size
		w.ahead -= w.records[0].size
		w.records = w.records[1:]
		w.executed++
	}
	return progress, nil
}

// resume goes back to the last entry that arrived before the channel broke.
func (w *window) resume(received event.Seq) error {
	if received < w.acked || received > w.sent {
		return fmt.Errorf("the backup has entries up to %d; %d were acknowledged and %d sent", received, w.acked, w.sent)
	}
	w.sent, w.group.sent = w.acked, w.group.acked
	w.ahead, w.by = 0, 0
	for seq := w.executed + 1; seq <= received; seq++ {
		r := w.record(seq)
		w.ahead += r.size
		if w.sent < seq {
			w.sent = seq
			if r.entry.GoLive {
				w.group.sent = seq
			}
		}
	}
	if w.sent == w.last {
		w.by = Never
	}
	return nil
}

// lag is the execution lag: from the first entry that was not executed to the last one that
// can be. A busy primary writes one every 2 ms at least. The backup is told of them, and tells
// what it has done, in pieces. So it counts what it had when it spoke last, and more only once
// that is older than pieces are long.
// One of several backups was allowed to execute up to the entry then, and is up to the entry now.
func (w *window) lag(piece Time, then, now event.Seq) Time {
	return max(w.until(min(w.group.acked, then)), w.until(min(w.group.last, now))-piece)
}

// until is the time from the first entry that was not executed to another.
func (w *window) until(last event.Seq) Time {
	if w.executed >= last {
		return 0
	}
	return w.record(last).at - w.records[0].at
}
