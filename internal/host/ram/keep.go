// SPDX-License-Identifier: Apache-2.0

package ram

import (
	"bytes"
	"os"
	"slices"

	"golang.org/x/sys/unix"

	"tandem/internal/base/sparse"
)

// The file of share.go can outlive its process, and be the starting point of another copy's memory.

// File returns the descriptor of the file that Share and Keep move the memory to.
func (r *RAM) File() (int, error) { return r.Share(0, 0) }

// Keep moves all memory that is not zero into the file. It needs no more memory than it frees.
func (r *RAM) Keep() error {
	zeros := make([]byte, hugePage)
	for off := uint64(0); off < uint64(len(r.b)); off += hugePage {
		if b := r.partAt(off); r.parts[off/hugePage].shared || bytes.Equal(b, zeros[:len(b)]) {
			continue
		}
		if _, err := r.Share(off, 1); err != nil {
			return err
		}
	}
	return nil
}

func (r *RAM) partAt(off uint64) []byte { return r.b[off:min(off+hugePage, uint64(len(r.b)))] }

// Adopt gives unused memory the content of an earlier File, without copying it, and reports which pages hold data.
// A file of another size is ignored.
func (r *RAM) Adopt(file int) (has func(off uint64) bool, err error) {
	page, size := uint64(os.Getpagesize()), uint64(len(r.b))
	var st unix.Stat_t
	if err := unix.Fstat(file, &st); err != nil || uint64(st.Size) != size {
		return func(uint64) bool { return false }, nil
	}
	if r.file, err = unix.FcntlInt(uintptr(file), unix.F_DUPFD_CLOEXEC, 0); err != nil {
		return nil, err
	}
	data := make([]bool, size/page) // reading a hole would fill it
	for start, end := range sparse.Ranges(sparse.Descriptor(file), size) {
		for off := start; off < end; off += page {
			data[off/page] = true
		}
	}
	for off := uint64(0); off < size && err == nil; off += hugePage {
		b := r.partAt(off)
		if pages := data[off/page:][:uint64(len(b))/page]; slices.Contains(pages, true) {
			r.parts[off/hugePage] = part{shared: true, sparse: slices.Contains(pages, false)}
			err = mapOver(b, r.file, off)
		}
	}
	return func(off uint64) bool { return data[off/page] }, err
}
