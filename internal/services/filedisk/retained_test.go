// SPDX-License-Identifier: Apache-2.0

package filedisk

import (
	"bytes"
	"os"
	"path/filepath"
	"testing"

	"golang.org/x/sys/unix"
)

// nfsFile behaves like a file on an NFS server that may be full: a write is accepted, and a later call learns that it was discarded.
type nfsFile struct {
	cache, server []byte
	full, failed  bool
	whileFlushing func()
}

func (n *nfsFile) ReadAt(b []byte, off int64) (int, error) { return copy(b, n.cache[off:]), nil }

func (n *nfsFile) WriteAt(b []byte, off int64) (int, error) {
	if err := n.takeError(); err != nil {
		return 0, err
	}
	return copy(n.cache[off:], b), nil
}

func (n *nfsFile) writeBack() {
	if n.full && !bytes.Equal(n.cache, n.server) {
		n.cache, n.failed = bytes.Clone(n.server), true
	}
	copy(n.server, n.cache)
}

func (n *nfsFile) takeError() error {
	if n.failed {
		n.failed = false
		return unix.ENOSPC
	}
	return nil
}

func (n *nfsFile) flush() error {
	n.writeBack()
	if other := n.whileFlushing; other != nil {
		n.whileFlushing = nil
		other()
	}
	return n.takeError()
}

// A write that NFS has accepted is never lost for lack of space, whichever later call gets the error. It can be read meanwhile, and
// is on the server after the first flush that succeeds.
func TestDiscardedWritesAreRepeated(t *testing.T) {
	first, second := bytes.Repeat([]byte{1}, 512), bytes.Repeat([]byte{2}, 512)
	for name, learn := range map[string]func(f *File, nfs *nfsFile) error{
		"a later write": func(f *File, nfs *nfsFile) error { nfs.writeBack(); return f.WriteAt(second, 512) },
		"a flush":       func(f *File, _ *nfsFile) error { return f.Sync() },
		"a write during a flush": func(f *File, nfs *nfsFile) error {
			nfs.whileFlushing = func() { _ = f.WriteAt(second, 512) } // it takes the error away
			return f.Sync()
		},
	} {
		t.Run(name, func(t *testing.T) {
			path := filepath.Join(t.TempDir(), "disk.raw")
			succeed(t, os.WriteFile(path, make([]byte, 1024), 0o600))
			f, err := OpenFile(path, Options{})
			succeed(t, err)
			defer f.Close()
			nfs := &nfsFile{cache: make([]byte, 1024), server: make([]byte, 1024), full: true}
			f.retained = &retaining{file: nfs, flush: nfs.flush, drop: func() {}}
			f.data = f.retained
			succeed(t, f.WriteAt(first, 0))
			if err := learn(f, nfs); !IsFull(err) {
				t.Fatalf("the full server causes %v", err)
			}
			got := make([]byte, 512)
			if succeed(t, f.ReadAt(got, 0)); !bytes.Equal(got, first) {
				t.Error("the first write can't be read while the server is full")
			}
			nfs.full = false
			succeed(t, f.WriteAt(second, 512))
			if succeed(t, f.Sync()); !bytes.Equal(nfs.server, append(bytes.Clone(first), second...)) {
				t.Error("a flush has succeeded, and the server lacks a write")
			}
			if len(f.retained.writes) > 0 || f.retained.bytes != 0 {
				t.Error("durable writes are still retained")
			}
		})
	}
}
