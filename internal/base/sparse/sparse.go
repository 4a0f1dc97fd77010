// SPDX-License-Identifier: Apache-2.0

// Package sparse finds the parts of a file that are not holes. If the file system cannot report holes, the whole
// file counts as data. All functions move the file's position.
package sparse

import (
	"errors"
	"io"
	"iter"

	"golang.org/x/sys/unix"
)

// sector is the least length of a range that does not end with the file.
const sector = 512

// Next returns the first range at or after off that may hold data, within the first size bytes. Everything between off
// and start reads as zeros. If only a hole is left, start and end are size.
func Next(f io.Seeker, off, size uint64) (start, end uint64) {
	if start = Start(f, off, size); start == size {
		return size, size
	}
	hole, err := f.Seek(int64(start), unix.SEEK_HOLE)
	if err != nil {
		return start, size
	}
	// A hole may have been punched between the two calls, and the range must not be empty.
	return start, min(max(uint64(hole), start+sector), size)
}

// Start is Next without the end, which can take long to find in a large file.
func Start(f io.Seeker, off, size uint64) uint64 {
	if off >= size {
		return size
	}
	data, err := f.Seek(int64(off), unix.SEEK_DATA)
	switch {
	case errors.Is(err, unix.ENXIO):
		return size
	case err != nil:
		return off
	}
	return min(uint64(data), size)
}

// Ranges yields the start and the end of each range that may hold data.
func Ranges(f io.Seeker, size uint64) iter.Seq2[uint64, uint64] {
	return func(yield func(start, end uint64) bool) {
		for start, end := Next(f, 0, size); start < size; start, end = Next(f, end, size) {
			if !yield(start, end) {
				return
			}
		}
	}
}

// Descriptor is a file that has no os.File.
type Descriptor int

// Seek implements io.Seeker.
func (fd Descriptor) Seek(off int64, whence int) (int64, error) {
	return unix.Seek(int(fd), off, whence)
}
