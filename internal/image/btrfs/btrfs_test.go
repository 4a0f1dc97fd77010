// SPDX-License-Identifier: Apache-2.0

package btrfs

import (
	"fmt"
	"io"
	"strings"
	"testing"

	"tandem/internal/image/tree/treetest"
)

// Files are read from the top subvolume and from the default one, compressed by zstd and zlib or not.
func TestRead(t *testing.T) {
	disk := treetest.Open(t, "testdata/btrfs.zst")
	r, err := Open(disk, disk.Size)
	if err != nil {
		t.Fatal(err)
	}
	if uuid := fmt.Sprintf("%x", r.UUID); r.Label != "label" || uuid != "11111111222233334444555555555555" {
		t.Errorf("label %q, UUID %s", r.Label, uuid)
	}
	treetest.Check(t, r, true)
	if b, err := r.ReadFile("/zlib", 1<<20); err != nil || !strings.HasSuffix(string(b), "\n59999\n60000\n") {
		t.Errorf("zlib: %d bytes, %v", len(b), err)
	}
	if b, err := r.ReadFile("/@/file", 100); err != nil || string(b) != "sub\n" {
		t.Errorf("in a subvolume: %q, %v", b, err)
	}
	standard, _ := r.Default()
	if b, err := standard.ReadFile("/file", 100); err != nil || string(b) != "sub\n" {
		t.Errorf("in the default subvolume: %q, %v", b, err)
	}
}

func FuzzRead(f *testing.F) {
	treetest.Fuzz(f, treetest.Open(f, "testdata/btrfs.zst"), func(d io.ReaderAt, size int64) (treetest.FS, error) { return Open(d, size) })
}
