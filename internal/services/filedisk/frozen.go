// SPDX-License-Identifier: Apache-2.0

package filedisk

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"os"
	"sync"
	"sync/atomic"
	"time"

	"tandem/internal/base/sparse"
)

// Frozen is what a disk held at one moment, while it is written to: a block that is about
// to change is kept first, in a file that has no name and ends with this one.
//
//	write ──► keep old block, once ──► disk
//	ReadAt ──► kept? the file : the disk
//
// It ends by itself when nobody has read it for a minute, for its reader may be on another
// host, and lost.
type Frozen struct {
	disk     *File
	size     uint64
	patience time.Duration // with readers
	began    time.Time
	read     atomic.Int64 // how long after that it was read last

	mu   sync.RWMutex // who reads the disk shares it, who keeps a block has it alone
	old  *os.File
	kept []uint64 // a bit for each block
	err  error    // why this is of no use any more
}

const (
	keptBlock = 64 << 10
	patience  = time.Minute
)

var errThawed = errors.New("the disk is no longer frozen")

// Freeze begins to keep what the disk holds now, in place of what an earlier Freeze did.
// Temporary space is taken in dir, as much as changes until Close.
func (f *File) Freeze(dir string) (*Frozen, error) {
	old, err := os.CreateTemp(dir, ".frozen-*")
	if err != nil {
		return nil, fmt.Errorf("preserve the disk's content for a snapshot: %w", err)
	}
	os.Remove(old.Name())
	f.changing.Lock() // no change is half done at this moment
	defer f.changing.Unlock()
	if f.frozen != nil {
		f.frozen.end(errThawed)
	}
	size := f.Size()
	f.frozen = &Frozen{disk: f, size: size, patience: patience, began: time.Now(), old: old, kept: make([]uint64, size/keptBlock/64+1)}
	return f.frozen, nil
}

// change makes a change of a range of the disk.
func (f *File) change(off, n uint64, do func() error) error {
	f.changing.RLock()
	defer f.changing.RUnlock()
	if f.frozen != nil && n > 0 {
		f.frozen.keep(off, n)
	}
	return f.arrival.overwrite(Span{off, off + n}, do)
}

// keep saves the blocks of a range that is about to change. What fails costs the frozen
// view, not the disk.
func (z *Frozen) keep(off, n uint64) {
	for block := off / keptBlock; block*keptBlock < min(off+n, z.size); block++ {
		z.mu.Lock()
		if time.Since(z.began)-time.Duration(z.read.Load()) > z.patience {
			z.fail(fmt.Errorf("%w: the snapshot has not been read for %v", errThawed, z.patience))
		}
		if z.err == nil && !z.has(block) {
			if err := z.save(block); err != nil {
				z.fail(fmt.Errorf("preserve overwritten blocks for a snapshot: %w", err))
			}
		}
		z.mu.Unlock()
	}
}

func (z *Frozen) has(block uint64) bool { return z.kept[block/64]>>(block%64)&1 != 0 }

func (z *Frozen) save(block uint64) error {
	off := block * keptBlock
	b := make([]byte, min(keptBlock, z.size-off))
	if err := z.disk.ReadAt(b, off); err != nil {
		return err
	}
	if !IsZero(b) { // what was not written reads as zeros
		if err := CheckGrowth(z.old, uint64(len(b))); err != nil {
			return err
		}
		if _, err := z.old.WriteAt(b, int64(off)); err != nil {
			return err
		}
	}
	z.kept[block/64] |= 1 << (block % 64)
	return nil
}

// IsZero reports whether a block has zeros only.
func IsZero(b []byte) bool {
	for ; len(b) > len(zeros); b = b[len(zeros):] {
		if !bytes.Equal(b[:len(zeros)], zeros[:]) {
			return false
		}
	}
	return bytes.Equal(b, zeros[:len(b)])
}

// Size is the number of bytes that the disk had.
func (z *Frozen) Size() uint64 { return z.size }

// ReadAt fills b with what the disk held from byte off on.
func (z *Frozen) ReadAt(b []byte, off uint64) error {
	if off > z.size || uint64(len(b)) > z.size-off {
		return fmt.Errorf("bytes %d to %d are out of range for a snapshot of %d bytes", off, off+uint64(len(b)), z.size)
	}
	for len(b) > 0 {
		n := min(uint64(len(b)), keptBlock-off%keptBlock)
		if err := z.readBlock(b[:n], off); err != nil {
			return err
		}
		b, off = b[n:], off+n
	}
	return nil
}

func (z *Frozen) readBlock(b []byte, off uint64) error {
	z.mu.RLock()
	defer z.mu.RUnlock()
	z.read.Store(int64(time.Since(z.began)))
	switch {
	case z.err != nil:
		return z.err
	case !z.has(off / keptBlock):
		return z.disk.ReadAt(b, off)
	}
	clear(b) // behind the file's end are zeros, too
	if _, err := z.old.ReadAt(b, int64(off)); err != nil && !errors.Is(err, io.EOF) {
		return err
	}
	return nil
}

// NextData is File.NextData for what the disk held. A block that was discarded since then is a
// hole in the disk, but it was saved first, so data in either file counts.
func (z *Frozen) NextData(off uint64) (start, end uint64, err error) {
	z.mu.RLock()
	defer z.mu.RUnlock()
	z.read.Store(int64(time.Since(z.began)))
	if z.err != nil {
		return 0, 0, z.err
	}
	if start, end, err = z.disk.NextData(off); err != nil {
		return 0, 0, err
	}
	start, end = min(start, z.size), min(end, z.size)
	if savedStart, savedEnd := sparse.Next(z.old, off, z.size); savedStart < start {
		return savedStart, savedEnd, nil
	}
	return start, end, nil
}

// Close gives up the view, and its space.
func (z *Frozen) Close() error {
	z.disk.changing.Lock()
	defer z.disk.changing.Unlock()
	if z.disk.frozen == z {
		z.disk.frozen = nil
	}
	z.end(errThawed)
	return nil
}

func (z *Frozen) end(why error) {
	z.mu.Lock()
	defer z.mu.Unlock()
	z.fail(why)
}

// fail ends the view, with z.mu held.
func (z *Frozen) fail(why error) {
	if z.err == nil {
		z.err, z.kept = why, nil
		z.old.Close()
	}
}
