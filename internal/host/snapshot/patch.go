// SPDX-License-Identifier: Apache-2.0

package snapshot

import (
	"context"
	"fmt"
	"io"

	"tandem/internal/core/history"
	"tandem/internal/core/world"
	"tandem/internal/machine/event"
)

// PourBlocks is Pour for some blocks only. The source counts as zeros beyond its end.
func PourBlocks(ctx context.Context, to world.Disk, woken <-chan struct{}, from Source, list []history.Extent, progress func(n uint64)) error {
	found, err := dataOf(from)
	if err != nil {
		return err
	}
	p := &pourer{ctx: ctx, to: to, woken: woken}
	for _, e := range list {
		start, end := e.First*history.BlockSize, min(e.End*history.BlockSize, to.Size())
		for at := start; at < end && err == nil; {
			for len(found) > 0 && found[0].end <= at {
				found = found[1:]
			}
			next := end
			if len(found) > 0 && found[0].start <= at {
				next = min(end, found[0].end, at+history.BlockSize)
				err = p.copy(from, at, next)
			} else {
				if len(found) > 0 {
					next = min(end, found[0].start)
				}
				err = p.discard(at, next, false)
			}
			progress(next - at)
			at = next
		}
	}
	if err != nil {
		return err
	}
	return p.flush()
}

func (p *pourer) copy(from Source, start, end uint64) error {
	b := make([]byte, end-start)
	if err := from.ReadAt(b, start); err != nil {
		return fmt.Errorf("read at %d: %w", start, err)
	}
	return p.put(b, start, false)
}

// OpenFile opens a raw file without locking it, so a VM may be writing to it.
func OpenFile(path string) (Source, error) { return openPlain(path, nil) }

// Bytes makes a Source an io.ReaderAt.
type Bytes struct{ Source }

// ReadAt implements io.ReaderAt.
func (s Bytes) ReadAt(b []byte, off int64) (n int, err error) {
	if n = int(min(uint64(len(b)), s.Size()-min(uint64(off), s.Size()))); n > 0 {
		if err := s.Source.ReadAt(b[:n], uint64(off)); err != nil {
			return 0, err
		}
	}
	if n < len(b) {
		return n, io.EOF
	}
	return n, nil
}

// BlocksOf returns the blocks of the disk in a slot that may hold data.
func BlocksOf(from Source, slot event.DeviceID) (list []history.Extent, err error) {
	found, err := dataOf(from)
	for _, e := range found {
		list = append(list, history.ExtentOf(slot, e.start, e.end-e.start))
	}
	return list, err
}
