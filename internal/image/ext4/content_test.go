// SPDX-License-Identifier: Apache-2.0

package ext4

import (
	"archive/tar"
	"bytes"
	"errors"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"tandem/internal/image/tree"
)

// e2fsprogs agree with a file that has thousands of holes, and attributes in its inode and in a block.
func TestHolesAndXattrs(t *testing.T) {
	fs, disk := create(t, MinSize)
	content := bytes.Repeat(append([]byte{1}, make([]byte, 8*blockSize-1)...), 1500) // more than the disk has
	must(t, fs.Extract(&tar.Header{Name: "f", Typeflag: tar.TypeGNUSparse, Mode: 0o660, Size: int64(len(content))}, bytes.NewReader(content)))
	want := []tree.Xattr{
		{Name: tree.AccessACL, Value: tree.NewACL().With(1, 6, 0).With(2, 6, 33).With(4, 0, 0).With(16, 6, 0).With(32, 0, 0)},
		{Name: "user.long", Value: bytes.Repeat([]byte("x"), 999)}, {Name: "user.z", Value: bytes.Repeat([]byte("y"), 200)}, {Name: "user.empty"},
	}
	if err := fs.AddXattrs("/f", append(want, tree.Xattr{Name: "user.huge", Value: zeroBlock[:]})...); !errors.Is(err, ErrXattr) {
		t.Errorf("an attribute that is too large: %v", err)
	}
	must(t, fs.Close())
	tool(t, "e2fsck", "-fn", disk)
	if !strings.HasSuffix(tool(t, "debugfs", "-R", "cat /f", disk), string(content)) {
		t.Error("the content differs")
	}
	for _, x := range want {
		tool(t, "debugfs", "-R", "ea_get -f "+disk+x.Name+" /f "+x.Name, disk)
		got, err := os.ReadFile(disk + x.Name)
		if x.Name == tree.AccessACL { // debugfs has other values in the unused IDs
			got = aclOf(storedACL(got))
		}
		if err != nil || !bytes.Equal(got, x.Value) {
			t.Errorf("%s is %x: %v", x.Name, got, err)
		}
	}
}

// Nothing that happens to a fork reaches the original, and both are sound.
func TestFork(t *testing.T) {
	fs, disk := create(t, MinSize)
	fill(t, fs)
	scratch, err := os.Create(filepath.Join(t.TempDir(), "scratch"))
	must(t, err)
	defer scratch.Close()
	fork, dev := fs.Fork(scratch)
	must(t, fork.Remove("/usr/bin"))
	must(t, fork.Create("/usr/bin/su", attr(0o644, 0, 0), 5, strings.NewReader("other")))
	must(t, fork.Close())
	all, err := io.ReadAll(io.NewSectionReader(dev, 0, MinSize))
	must(t, errors.Join(err, os.WriteFile(disk+"2", all, 0o600), fs.Close()))
	for file, want := range map[string]string{disk: "hello", disk + "2": "other"} {
		tool(t, "e2fsck", "-fn", file)
		if got := tool(t, "debugfs", "-R", "cat /usr/bin/su", file); !strings.HasSuffix(got, want) {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}
