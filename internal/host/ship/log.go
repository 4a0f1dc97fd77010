// SPDX-License-Identifier: Apache-2.0

package ship

import (
	"context"
	"fmt"
	"time"

	"tandem/internal/core/history"
	"tandem/internal/machine/event"
	"tandem/internal/services/archive"
)

// A segment ends after the Interval if the guest has done anything that its users would miss, and otherwise after idleEvery.
// That keeps an idle VM at 8,640 uploads a day.
const (
	idleEvery  history.Millis = 10_000
	maxSegment                = 8 << 20 // bytes, before the last chunk
)

// The limits of the Interval. Readers look for a segment only within five minutes of its beginning.
const (
	MinInterval = time.Second
	MaxInterval = time.Minute
)

// logState is what a Writer knows of the log that it has received.
type logState struct {
	begun bool
	last  event.Seq
	lost  event.Seq // the archive will never get this entry
	blind event.Seq // it is unknown what the guest wrote up to this entry

	changed history.Extents // since the newest base
	round   history.Extents // since the last round of the base that is being taken
	cost    cost            // of a replay since the newest base
}

// cost is what makes a replay long.
type cost struct {
	busy  time.Duration
	bytes uint64
}

func (l *logState) add(k *history.Chunk) {
	l.changed.Add(k.Written...)
	l.round.Add(k.Written...)
	l.cost.busy, l.cost.bytes = l.cost.busy+time.Duration(k.Busy), l.cost.bytes+uint64(len(k.Batch))
}

// segmenter collects chunks.
type segmenter struct {
	archive.Segment
	chunks []byte
	urgent bool
	cut    history.Millis // the end of the segment before
}

// receive takes the replica's messages until the connection ends.
func (w *Writer) receive(ctx context.Context) error {
	s := &segmenter{}
	defer w.spool(s)
	for {
		m, err := w.conn.Recv()
		if err != nil {
			return err
		}
		if m.Kind == history.Entries {
			k, _, err := history.DecodeChunk(m.Data)
			if err != nil {
				return fmt.Errorf("the replica sent an invalid log: %w", err)
			}
			w.takeChunk(s, &k, m.Data)
		}
		w.mu.Lock()
		a := w.attempt
		w.mu.Unlock()
		if a != nil {
			a.deliver(ctx, m)
		}
	}
}

func (w *Writer) takeChunk(s *segmenter, k *history.Chunk, encoded []byte) {
	w.mu.Lock()
	l := &w.log
	gap := l.begun && k.After != l.last
	if gap || !l.begun {
		l.blind = k.After
	}
	if k.Broken() {
		l.lost = k.Last
	} else if gap {
		l.lost = k.After
	}
	l.begun, l.last = true, k.Last
	l.add(k)
	w.talk.add(k)
	w.mu.Unlock()
	busy := history.Millis(max(w.Interval, MinInterval).Milliseconds())
	idle := max(busy, idleEvery)
	if gap || k.Broken() || len(s.chunks) > 0 && k.Time > s.From+2*idle {
		w.spool(s)
	}
	if k.Broken() {
		return
	}
	if len(s.chunks) == 0 {
		s.Segment = archive.Segment{From: k.Time, Run: w.Run, After: k.After}
	}
	s.chunks, s.Until, s.Last, s.urgent = append(s.chunks, encoded...), max(s.Until, k.Time), k.Last, s.urgent || k.Urgent
	if k.Time >= s.cut+idle || s.urgent && k.Time >= s.cut+busy || k.Time < s.cut || len(s.chunks) >= maxSegment {
		w.spool(s)
	}
}

// spool ends a segment. The replica need not keep it any longer.
func (w *Writer) spool(s *segmenter) {
	if len(s.chunks) == 0 {
		return
	}
	if err := w.Spool.add(s.Segment, s.chunks); err != nil {
		w.mu.Lock()
		w.log.lost = max(w.log.lost, s.Last)
		w.trouble.set(err)
		w.mu.Unlock()
	}
	_ = w.conn.Send(history.Message{Kind: history.Forget, Seq: s.Last}) // a broken connection shows at the next read
	*s = segmenter{cut: s.Until}
}
