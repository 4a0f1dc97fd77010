// SPDX-License-Identifier: Apache-2.0

package filedisk

import (
	"bytes"
	"os"
	"slices"
	"sync"

	"golang.org/x/sys/unix"
)

// # Why does a disk on NFS keep its unflushed writes in memory?
//
// A write to NFS succeeds when it is in the page cache. If the server has no room for it later, the kernel discards
// the pages, and returns ENOSPC from whichever write or fsync comes next (nfs_file_write in Linux). Repeating that call
// does not bring the pages back. So the disk keeps a copy of each write until a flush has covered it, and repeats them all.
// Waiting for the server at each write would also be safe, but costs a round trip and a commit every time.

// A file is flushed when it retains so many bytes, or so many writes.
const (
	maxRetainedBytes  = 32 << 20
	maxRetainedWrites = 4096
)

// retaining is the accessor of a file whose file system may discard writes that it has accepted.
type retaining struct {
	file  accessor
	flush func() error // fdatasync
	drop  func()       // forgets the cached pages

	flushing sync.Mutex // is held for a flush, and taken before writing

	// writing is held for each call that may learn of a loss. The kernel reports it to only one caller.
	writing sync.Mutex
	bytes   int
	losses  int   // how often writes may have been discarded
	lost    bool  // that has happened since all were last repeated
	failed  error // why writes were lost for another reason than space; it stays

	mu     sync.Mutex
	writes []retainedWrite // the oldest first; changed only with writing held too, and never in place
}

type retainedWrite struct {
	off  int64
	data []byte
}

func newRetaining(f *os.File) *retaining {
	return &retaining{file: f, flush: func() error { return retry(func() error { return unix.Fdatasync(int(f.Fd())) }) }, drop: func() { dropCache(f) }}
}

// ReadAt implements io.ReaderAt.
func (r *retaining) ReadAt(b []byte, off int64) (int, error) { return r.readFrom(r.file, b, off) }

// readFrom reads the file through some accessor, and adds the writes that the file may lack.
func (r *retaining) readFrom(from accessor, b []byte, off int64) (int, error) {
	writes := r.retained()
	n, err := from.ReadAt(b, off)
	for _, w := range writes {
		if start := max(off, w.off); start < min(off+int64(len(b)), w.off+int64(len(w.data))) {
			copy(b[start-off:], w.data[start-w.off:])
		}
	}
	return n, err
}

// over returns an accessor that only reads, through another descriptor of the file. r may be nil.
func (r *retaining) over(from accessor) accessor {
	if r == nil {
		return from
	}
	return overlaid{from, r}
}

type overlaid struct {
	accessor
	r *retaining
}

func (o overlaid) ReadAt(b []byte, off int64) (int, error) { return o.r.readFrom(o.accessor, b, off) }

func (r *retaining) retained() []retainedWrite {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.writes
}

// nextData returns the first byte at or after off that a retained write covers, or limit.
func (r *retaining) nextData(off, limit uint64) uint64 {
	for _, w := range r.retained() {
		if uint64(w.off)+uint64(len(w.data)) > off {
			limit = min(limit, max(off, uint64(w.off)))
		}
	}
	return limit
}

// WriteAt implements io.WriterAt.
func (r *retaining) WriteAt(b []byte, off int64) (int, error) {
	r.writing.Lock()
	defer r.writing.Unlock()
	for r.lost || r.bytes >= maxRetainedBytes || len(r.writes) >= maxRetainedWrites {
		r.writing.Unlock()
		err := r.sync()
		r.writing.Lock()
		if err != nil {
			return 0, err
		}
	}
	n, err := r.file.WriteAt(b, off)
	if err != nil {
		r.lose()
		return n, err
	}
	r.retain(append(r.writes, retainedWrite{off, bytes.Clone(b)}), r.bytes+len(b))
	return n, nil
}

func (r *retaining) retain(writes []retainedWrite, bytes int) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.writes, r.bytes = writes, bytes
}

func (r *retaining) lose() { r.lost, r.losses = true, r.losses+1 }

// sync makes the writes durable that have returned. If it fails for lack of space, it may be called again.
func (r *retaining) sync() error {
	r.flushing.Lock()
	defer r.flushing.Unlock()
	r.writing.Lock()
	defer r.writing.Unlock()
	for r.failed == nil {
		covered, losses, err := len(r.writes), r.losses, r.repeat()
		if err == nil {
			r.writing.Unlock()
			err = r.flush()
			r.writing.Lock()
		}
		switch {
		case IsFull(err):
			r.lose()
			return err
		case err != nil:
			r.lose()
			r.failed = err
		case losses == r.losses: // otherwise a write has got the error that was meant for this flush
			r.release(covered)
			return nil
		}
	}
	return r.failed
}

// repeat writes all retained data again, if the file may have lost some of it.
func (r *retaining) repeat() error {
	if !r.lost {
		return nil
	}
	r.drop()
	for _, w := range r.writes {
		if _, err := r.file.WriteAt(w.data, w.off); err != nil {
			return err
		}
	}
	return nil
}

// release forgets the oldest writes, which are durable.
func (r *retaining) release(count int) {
	bytes := r.bytes
	for _, w := range r.writes[:count] {
		bytes -= len(w.data)
	}
	r.lost = false
	r.retain(slices.Clone(r.writes[count:]), bytes)
}
