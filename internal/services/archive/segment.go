// SPDX-License-Identifier: Apache-2.0

package archive

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"slices"

	"golang.org/x/sync/errgroup"

	"tandem/internal/core/history"
	"tandem/internal/machine/event"
)

const logDir = "log/"

// Segment is what a listing says about a piece of the log, which has the entries after After, up to Last.
// Segments may overlap.
type Segment struct {
	From, Until history.Millis // the times of its first and its last chunk
	Run         Run
	After, Last event.Seq

	stored
}

// Name returns a name that is in the order of time.
func (s Segment) Name() string {
	return fmt.Sprintf("%014d-%d-%016x-%d-%d", s.From, s.Until, s.Run, s.After, s.Last)
}

// ParseSegment reads what Name wrote.
func ParseSegment(name string) (s Segment, ok bool) {
	_, err := fmt.Sscanf(name, "%d-%d-%x-%d-%d", &s.From, &s.Until, &s.Run, &s.After, &s.Last)
	return s, err == nil && s.Name() == name && s.After <= s.Last && s.From <= lastStamp && s.Until <= lastStamp
}

func hourOf(t history.Millis) string { return fmt.Sprintf("%08d/", t/hour) }

func (s Segment) object() string { return logDir + hourOf(s.From) + s.Name() }

// SealSegment returns the object for a segment's encoded chunks.
func (h *History) SealSegment(s Segment, chunks []byte) []byte {
	return h.seal(nil, chunks, []byte(h.dir+s.object()))
}

// OpenSegment is the inverse of SealSegment.
func (h *History) OpenSegment(s Segment, sealed []byte) (chunks []byte, err error) {
	return h.unseal(sealed, []byte(h.dir+s.object()), maxObject)
}

// PutSegment uploads what SealSegment returned, and reads back its end, which has the authentication tag.
func (h *History) PutSegment(ctx context.Context, s Segment, sealed []byte) error {
	if err := h.bucket.Put(ctx, h.dir+s.object(), sealed); err != nil {
		return err
	}
	tag := max(len(sealed)-h.aead.Overhead(), 0)
	if end, err := h.bucket.Get(ctx, h.dir+s.object(), int64(tag), int64(len(sealed)-tag)); err == nil && bytes.Equal(end, sealed[tag:]) {
		return nil
	}
	_, err := h.get(ctx, s.object()) // another host may have uploaded the same entries
	return err
}

// walkLog calls each for the segments that begin at a time or later, in order, until it returns false.
func (h *History) walkLog(ctx context.Context, from history.Millis, each func(Segment) bool) error {
	return h.bucket.List(ctx, h.dir+logDir, hourOf(from)+stamp(from), func(o Object) bool {
		s, ok := ParseSegment(o.Name[min(len(o.Name), len(hourOf(0))):])
		s.stored = o.stored()
		return !ok || logDir+o.Name != s.object() || each(s)
	})
}

// listSegments lists those that begin in a span of time, in order.
func (h *History) listSegments(ctx context.Context, from, end history.Millis) (list []Segment, err error) {
	err = h.walkLog(ctx, from, func(s Segment) bool {
		if s.From < end {
			list = append(list, s)
		}
		return s.From < end
	})
	return list, err
}

// Segments lists the segments that may matter between two times, in the order of their names.
func (h *History) Segments(ctx context.Context, from, until history.Millis) ([]Segment, error) {
	from, until = before(from, slack), until+slack
	known := max(min(until, Now()), from) - from
	parts := make([][]Segment, min(known/(6*hour)+1, 2*parallel)) // a busy week has 600,000
	group, ctx := errgroup.WithContext(ctx)
	for i := range parts {
		start, end := from+known*history.Millis(i)/history.Millis(len(parts)), from+known*history.Millis(i+1)/history.Millis(len(parts))
		if i == len(parts)-1 {
			end = until
		}
		group.Go(func() (err error) { parts[i], err = h.listSegments(ctx, start, end); return err })
	}
	err := group.Wait()
	return slices.Concat(parts...), err
}

// Chain is the log that follows a base without a gap.
type Chain struct {
	Segments []Segment // those with entries, in order
	Last     event.Seq
	Until    history.Millis // the latest moment that can be restored from it
	Gap      bool           // the run has later entries, which it does not reach
}

// ChainOf finds the log that follows a base.
func ChainOf(b BaseName, all []Segment) Chain {
	all = slices.DeleteFunc(slices.Clone(all), func(s Segment) bool { return s.Run != b.Run || s.Last < b.Last })
	slices.SortFunc(all, byEntries)
	c := Chain{Last: b.Last, Until: b.Time}
	for _, s := range all {
		if c.Gap = s.After > c.Last; c.Gap {
			break
		}
		if s.Last > c.Last {
			c.Segments, c.Last = append(c.Segments, s), s.Last
		}
		if s.Last == c.Last {
			c.Until = max(c.Until, s.Until)
		}
	}
	return c
}

func byEntries(x, y Segment) int {
	return cmp.Or(cmp.Compare(x.After, y.After), cmp.Compare(y.Last, x.Last))
}

// ReadBaseLog calls each for the chunks that a base has itself.
func (h *History) ReadBaseLog(ctx context.Context, base *Base, each func(history.Chunk) error) error {
	var own bytes.Buffer
	if img, has := base.Images[LogImage]; has {
		if err := h.NewReader().Copy(ctx, &own, img); err != nil {
			return err
		}
	}
	_, err := eachChunk(h.dir+basesDir+base.name(), own.Bytes(), func(k history.Chunk) (bool, error) { return true, each(k) })
	return err
}

func eachChunk(object string, b []byte, each func(history.Chunk) (bool, error)) (more bool, err error) {
	for more = true; len(b) > 0 && more && err == nil; {
		var k history.Chunk
		if k, b, err = history.DecodeChunk(b); err != nil {
			return false, &DamageError{object, fmt.Sprintf("has an invalid log: %v", err)}
		}
		more, err = each(k)
	}
	return more, err
}

// ReadLog calls each for the chunks of some segments in order, until it returns false or an error.
func (h *History) ReadLog(ctx context.Context, list []Segment, each func(history.Chunk) (more bool, err error)) error {
	for batch := range slices.Chunk(list, 2*parallel) {
		data, errs := make([][]byte, len(batch)), make([]error, len(batch))
		var group errgroup.Group
		for i, s := range batch {
			group.Go(func() error { data[i], errs[i] = h.get(ctx, s.object()); return nil })
		}
		_ = group.Wait() // an error counts only if its segment is needed
		for i, s := range batch {
			if errs[i] != nil {
				return errs[i]
			}
			if more, err := eachChunk(h.dir+s.object(), data[i], each); err != nil || !more {
				return err
			}
		}
	}
	return nil
}
