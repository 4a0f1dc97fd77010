// SPDX-License-Identifier: Apache-2.0

package snapshot

import (
	"context"
	"errors"
	"fmt"

	"tandem/internal/core/world"
	"tandem/internal/machine/event"
)

// SpaceFor returns the number of bytes that Pour writes to an empty disk at most. It returns 0 if
// the source cannot tell its data from its holes.
func SpaceFor(from Source) uint64 {
	data, err := dataOf(from)
	_, file := from.(plain)
	if _, ofSnapshot := from.(checked); err != nil || !file && !ofSnapshot && data.bytes() == from.Size() {
		return 0
	}
	return data.bytes()
}

// Allocate makes a sparse disk take the space that a Pour from a source needs, without changing
// what the disk holds: it writes zeros over zeros. old reads the same disk, which nobody else may write.
func Allocate(ctx context.Context, to world.Disk, woken <-chan struct{}, old, from Source) error {
	return overZeros(&pourer{ctx: ctx, to: to, woken: woken}, old, from, event.DiskWrite)
}

// Release frees the space that Allocate has taken, also after Allocate has failed.
func Release(ctx context.Context, to world.Disk, woken <-chan struct{}, old, from Source) error {
	return overZeros(&pourer{ctx: ctx, to: to, woken: woken}, old, from, event.DiskDiscard)
}

// overZeros writes or discards the pages that are zero in old, in all blocks in which from has data.
func overZeros(p *pourer, old, from Source, op event.DiskOp) error {
	data, err := dataOf(from)
	if err != nil {
		return err
	}
	defer p.drain()
	for off, length := range data.blocks() {
		b := make([]byte, length)
		if err := old.ReadAt(b, off); errors.Is(err, ErrDiskDamaged) {
			continue // a restore is the remedy for that
		} else if err != nil {
			return fmt.Errorf("read at %d: %w", off, err)
		}
		for at, run := range runsOf(b, true) {
			r := event.DiskRequest{Op: op, Offset: off + at, Length: uint64(len(run))}
			if op == event.DiskWrite {
				r.Data = run
			}
			if err := p.begin(r); err != nil {
				return err
			}
		}
	}
	return p.flush()
}
