// SPDX-License-Identifier: Apache-2.0

package rewind

import (
	"cmp"
	"context"
	"encoding/binary"
	"fmt"
	"io"
	"os"
	"slices"

	"tandem/internal/core/history"
	"tandem/internal/core/replay"
	"tandem/internal/machine/event"
	"tandem/internal/machine/mem"
	"tandem/internal/services/archive"
)

// feed writes the base's machine and the log up to a time, as a recording.
func (j *Job) feed(ctx context.Context, to io.Writer, until history.Millis) error {
	w, last, err := j.beginFeed(ctx, to)
	if err != nil {
		return err
	}
	err = j.readLog(ctx, until, func(k history.Chunk) error {
		if j.feeding != nil {
			if err := j.feeding(fedChunk{k.Last, k.Time}); err != nil {
				return err
			}
		}
		if k.Last > last {
			entries, err := replay.ReadBatch(k.Batch)
			if err != nil || len(entries) == 0 || entries[0].Seq > last+1 || entries[len(entries)-1].Seq != k.Last {
				return &archive.DamageError{Object: fmt.Sprintf("with the entries after %d", last), Why: "does not have them"}
			}
			if j.Moment.Last != 0 && j.Moment.Last < k.Last {
				k.Last, entries = j.Moment.Last, entries[:j.Moment.Last+1-entries[0].Seq]
			}
			for _, e := range entries[last+1-entries[0].Seq:] {
				if err := w.Append(e); err != nil {
					return err
				}
			}
			last = k.Last
		}
		j.fed = append(j.fed, fedChunk{k.Last, k.Time})
		return nil
	})
	if err != nil {
		return err
	}
	return w.Close()
}

// beginFeed writes the machine, and returns its last entry.
func (j *Job) beginFeed(ctx context.Context, to io.Writer) (w *replay.Writer, last event.Seq, err error) {
	if base := j.Moment.Base; j.from == nil {
		if w, err = replay.NewSnapshotWriter(to, base.Seq, base.Step); err == nil {
			err = writeSnapshot(w, store, func(to io.Writer) error { return j.writeMachine(ctx, to) })
		}
		return w, base.Seq, err
	}
	saved, err := os.Open(j.from.OutputFile())
	if err != nil {
		return nil, 0, err
	}
	defer saved.Close()
	if w, err = replay.NewSnapshotWriter(to, j.from.seq, j.from.step); err != nil {
		return nil, 0, err
	}
	_, err = io.Copy(snapshotWriter{w}, saved)
	return w, j.from.seq, cmp.Or(err, w.EndSnapshot())
}

// writeMachine writes what machine.Restore reads.
func (j *Job) writeMachine(ctx context.Context, to io.Writer) error {
	if j.loading != nil {
		j.loading.Lock()
		defer j.loading.Unlock()
	}
	r, images := j.History.NewReader(), j.Moment.Base.Images
	for _, name := range []string{archive.HeadImage, archive.MemoryImage, archive.StateImage} {
		if _, has := images[name]; !has {
			return &archive.DamageError{Object: "of the base", Why: "has no " + name}
		}
	}
	if err := r.Copy(ctx, to, images[archive.HeadImage]); err != nil {
		return err
	}
	memory, page := images[archive.MemoryImage], make([]byte, 4+mem.PageSize)
	err := r.Read(ctx, memory, 0, memory.Blocks(), func(number uint64, data []byte) error {
		binary.LittleEndian.PutUint32(page, uint32(number))
		clear(page[4+copy(page[4:], data):])
		_, err := to.Write(page)
		return err
	})
	if err != nil {
		return err
	}
	return r.Copy(ctx, to, images[archive.StateImage])
}

// readLog calls each for the chunks that the base has itself, and then for those up to a time, or up to the moment's last entry.
func (j *Job) readLog(ctx context.Context, until history.Millis, each func(history.Chunk) error) error {
	base := j.Moment.Base
	if err := j.History.ReadBaseLog(ctx, base, each); err != nil {
		return err
	}
	needed := j.Moment.Log
	end := j.Moment.Last
	if end != 0 {
		until = archive.Forever
		needed = slices.DeleteFunc(slices.Clone(needed), func(s archive.Segment) bool { return s.After >= end })
	}
	for len(needed) > 0 && needed[len(needed)-1].From > until {
		needed = needed[:len(needed)-1]
	}
	for j.from != nil && len(needed) > 0 && needed[0].Last <= j.from.seq {
		needed = needed[1:]
	}
	last := base.Last
	return j.History.ReadLog(ctx, needed, func(k history.Chunk) (more bool, err error) {
		switch {
		case k.Last < last: // another segment had it
			return true, nil
		case end != 0 && last >= end:
			return false, nil
		case k.Time > until:
			return k.Last == last, nil
		}
		last = k.Last
		return true, each(k)
	})
}
