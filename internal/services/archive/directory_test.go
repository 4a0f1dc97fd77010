// SPDX-License-Identifier: Apache-2.0

package archive

import (
	"errors"
	"testing"

	"golang.org/x/sys/unix"
)

// A guest's history does not take the last space of a directory's file system, which may also hold etcd.
func TestDirectoryLeavesReserve(t *testing.T) {
	const size = 8 << 20
	d, ctx := directory{root: t.TempDir()}, t.Context()
	if err := unix.Mount("tmpfs", d.root, "tmpfs", 0, "size=8m"); err != nil {
		t.Skip("a small file system needs root:", err)
	}
	defer func() { _ = unix.Unmount(d.root, unix.MNT_DETACH) }()
	if err := errors.Join(d.Put(ctx, configName, nil), d.Put(ctx, "db/first", make([]byte, size/2))); err != nil {
		t.Fatal(err)
	}
	if err := d.Put(ctx, "db/second", make([]byte, size/2-size/200)); !errors.Is(err, unix.ENOSPC) {
		t.Errorf("an object that needs the reserve: %v", err)
	}
}
