// SPDX-License-Identifier: Apache-2.0

package snapshot

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"hash/crc32"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"tandem/internal/host"
	"tandem/internal/machine/event"
)

// ErrDamaged is wrapped by the error about a snapshot whose files do not hold what was written.
var ErrDamaged = errors.New("the snapshot is damaged")

// stored is the files of one snapshot. All reading goes through it.
type stored struct {
	path string
	sums sums // nil if an earlier release wrote the snapshot, until Seal
}

func openStored(path string) (stored, error) {
	s := stored{path: strings.TrimSuffix(path, machineSuffix)}
	b, err := host.ReadPlain(s.path+sumsSuffix, maxSumsSize)
	if errors.Is(err, fs.ErrNotExist) {
		return s, nil
	}
	if errors.Is(err, fs.ErrPermission) {
		return s, err
	}
	var ok bool
	if s.sums, ok = decodeSums(b); err != nil || !ok {
		return s, s.damage(s.path+sumsSuffix, "cannot be read")
	}
	return s, nil
}

func (s stored) damage(file, what string) error {
	return fmt.Errorf("%w: %s %s; use another snapshot or copy, or delete %s to use this one as it is", ErrDamaged, file, what, filepath.Base(s.path+sumsSuffix))
}

func (s stored) file(slot int) string {
	if slot == machineSlot {
		return s.path + machineSuffix
	}
	return diskPath(s.path, event.DeviceID(slot))
}

// open opens the file of a slot. The error wraps fs.ErrNotExist if the snapshot never had one, or was deleted.
func (s stored) open(slot int) (Source, error) {
	name := s.file(slot)
	if s.sums == nil {
		return openPlain(name, nil)
	}
	want, listed := s.sums[slot]
	if !listed {
		return nil, &fs.PathError{Op: "open", Path: name, Err: fs.ErrNotExist}
	}
	from, err := openPlain(name, nil)
	if _, deleted := os.Lstat(s.file(machineSlot)); errors.Is(err, fs.ErrNotExist) && deleted == nil {
		return nil, s.damage(name, "is missing")
	}
	if err != nil {
		return nil, err
	}
	if from.Size() != want.size {
		from.Close()
		return nil, s.damage(name, fmt.Sprintf("has %d bytes instead of %d", from.Size(), want.size))
	}
	return checked{from, s, slot}, nil
}

// checked is a file of a snapshot that returns only data that matches its checksums. The checksums also say where it
// has zeros, and those are not read.
type checked struct {
	Source
	of   stored
	slot int
}

// from returns the checksums from the block with an offset on.
func (c checked) from(off uint64) []blockSum {
	blocks := c.of.sums[c.slot].blocks
	i, _ := slices.BinarySearchFunc(blocks, off-off%copyBlock, func(b blockSum, start uint64) int { return cmp.Compare(b.off, start) })
	return blocks[i:]
}

// NextData implements sparseSource.
func (c checked) NextData(off uint64) (start, end uint64, err error) {
	if rest := c.from(off); len(rest) > 0 {
		return max(off, rest[0].off), min(c.Size(), rest[0].off+copyBlock), nil
	}
	return c.Size(), c.Size(), nil
}

func (c checked) ReadAt(b []byte, off uint64) error {
	end := off + uint64(len(b))
	if off > c.Size() || end > c.Size() {
		return fmt.Errorf("bytes %d to %d are out of range for %s", off, end, c.of.file(c.slot))
	}
	clear(b)
	for _, sum := range c.from(off) {
		if sum.off >= end {
			break
		}
		size := min(copyBlock, c.Size()-sum.off)
		if sum.off >= off && sum.off+size <= end {
			if err := c.readBlock(b[sum.off-off:][:size], sum); err != nil {
				return err
			}
			continue
		}
		block, start := make([]byte, size), max(off, sum.off)
		if err := c.readBlock(block, sum); err != nil {
			return err
		}
		copy(b[start-off:], block[start-sum.off:])
	}
	return nil
}

func (c checked) readBlock(b []byte, sum blockSum) error {
	if err := c.Source.ReadAt(b, sum.off); err != nil {
		return c.of.damage(c.of.file(c.slot), fmt.Sprintf("cannot be read in MiB %d (%v)", sum.off/copyBlock, host.Why(err)))
	}
	if crc32.Checksum(b, castagnoli) != sum.crc {
		return c.of.damage(c.of.file(c.slot), fmt.Sprintf("does not match its checksum in MiB %d", sum.off/copyBlock))
	}
	return nil
}

// Verify reads the disks of the snapshot at a path, and its memory if that is asked for. It finds nothing wrong with a
// snapshot that has no checksums.
func Verify(ctx context.Context, path string, memory bool) error {
	return readAll(ctx, path, memory, func(Source) {}, func(uint64) {})
}

// Scrub is Verify for all files. It reads them from the drive instead of the page cache, and calls read after each block.
func Scrub(ctx context.Context, path string, read func(bytes uint64)) error {
	return readAll(ctx, path, true, func(from Source) {
		_ = unix.Fadvise(int(from.(checked).Source.(plain).f.Fd()), 0, 0, unix.FADV_DONTNEED) // it fails only for pipes
	}, read)
}

// Changed returns when the checksums of the snapshot at a path were last replaced. It is zero if there are none.
func Changed(path string) (at time.Time) {
	if info, err := os.Lstat(path + sumsSuffix); err == nil {
		at = info.ModTime()
	}
	return at
}

func readAll(ctx context.Context, path string, memory bool, opened func(Source), read func(bytes uint64)) error {
	s, err := openStored(path)
	if err != nil {
		return err
	}
	for slot := range machineSlot + 1 {
		if _, listed := s.sums[slot]; !listed || slot == machineSlot && !memory {
			continue
		}
		from, err := s.open(slot)
		if err != nil {
			return err
		}
		opened(from)
		if err := errors.Join(eachBlock(ctx, from, func(b []byte, _ uint64) { read(uint64(len(b))) }), from.Close()); err != nil {
			return err
		}
	}
	return nil
}

// eachBlock reads the blocks of a file that may hold data.
func eachBlock(ctx context.Context, from Source, each func(b []byte, off uint64)) error {
	data, err := dataOf(from)
	if err != nil {
		return err
	}
	b := make([]byte, copyBlock)
	for off, length := range data.blocks() {
		if err := cmp.Or(ctx.Err(), from.ReadAt(b[:length], off)); err != nil {
			return err
		}
		each(b[:length], off)
	}
	return nil
}

// Contradicts reports whether the disks that Unpack has written to a directory differ from what the checksums of the
// snapshot at a path say. A copy from a host that had no checksums may be damaged too.
func Contradicts(dir, path string) bool {
	ours, err := openStored(path)
	if err != nil {
		return false
	}
	b, _ := host.ReadPlain(filepath.Join(dir, sumsFile), maxSumsSize)
	theirs, _ := decodeSums(b)
	for slot, f := range ours.sums {
		if slot != machineSlot && (f.size != theirs[slot].size || !slices.Equal(f.blocks, theirs[slot].blocks)) {
			return true
		}
	}
	return false
}
