// SPDX-License-Identifier: Apache-2.0

package local

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"tandem/internal/services/filedisk"
)

// TestNoAccount shows who is refused as the user of replicas, and who means the daemon's.
func TestNoAccount(t *testing.T) {
	for _, name := range []string{"", "root", "no-such-user"} {
		if a, err := findAccount(name, false); a != nil || err != nil {
			t.Errorf("%q: %v, %v", name, a, err)
		}
	}
	if a, err := findAccount("no-such-user", true); a != nil || err == nil {
		t.Errorf("%v, %v", a, err)
	}
}

// The daemon copies no file for a VM that the user of the replicas could not read.
func TestAccountOpen(t *testing.T) {
	dir, err := os.MkdirTemp("", "tdm")
	if err != nil {
		t.Fatal(err)
	}
	defer os.RemoveAll(dir)
	path, a := filepath.Join(dir, "initrd"), &Account{name: "tandem", Uid: 54321, Gid: 54321}
	for _, c := range []struct {
		dir, file os.FileMode
		ok        bool
	}{{0o755, 0o644, true}, {0o755, 0o640, false}, {0o700, 0o644, false}} {
		if err := errors.Join(os.WriteFile(path, nil, 0o600), os.Chmod(path, c.file), os.Chmod(dir, c.dir)); err != nil {
			t.Fatal(err)
		}
		f, err := a.Open(path)
		f.Close()
		if (err == nil) != (c.ok && a.passes(os.TempDir()) == nil) {
			t.Errorf("directory %v, file %v: %v", c.dir, c.file, err)
		}
	}
}

// A VM gets the disks that root has copied, but no file that has another name elsewhere.
func TestTakeDisks(t *testing.T) {
	a, err := findAccount("nobody", true)
	if err != nil || os.Geteuid() != 0 {
		t.Skip("this needs root, and the user nobody: ", err)
	}
	dir, secret := t.TempDir(), filepath.Join(t.TempDir(), "secret")
	disk, link := filepath.Join(dir, "0123456789ab.raw"), filepath.Join(dir, "0123456789ab.raw.sums")
	if err := errors.Join(os.WriteFile(disk, nil, 0o600), os.WriteFile(secret, nil, 0o600), os.Link(secret, link)); err != nil {
		t.Fatal(err)
	}
	if err := a.TakeDisks(dir); err == nil || !strings.Contains(err.Error(), "chown") {
		t.Errorf("with a hard link: %v", err)
	}
	for path, want := range map[string]uint32{disk: a.Uid, secret: 0} {
		if st, err := os.Stat(path); err != nil || ownerID(st) != want {
			t.Errorf("%s does not belong to the user %d: %v", path, want, err)
		}
	}
}

// A disk that the daemon opens for the account gets files of the account's, and a link among those reaches nothing of root's.
func TestWithItsRights(t *testing.T) {
	a, err := findAccount("nobody", true)
	if err != nil {
		t.Skip(err)
	}
	dir := t.TempDir()
	disk, secret := filepath.Join(dir, "disk.raw"), filepath.Join(dir, "secret")
	open := func() error {
		d, err := filedisk.OpenTracked(disk, func() {})
		if err == nil {
			err = d.Close()
		}
		return err
	}
	var st syscall.Stat_t
	err = errors.Join(os.Chmod(filepath.Dir(dir), 0o711), os.WriteFile(disk, make([]byte, 1<<20), 0o600), a.Give(dir), a.WithItsRights(open), syscall.Stat(disk+filedisk.SumsSuffix, &st))
	if err != nil || st.Uid != a.Uid {
		t.Fatalf("the checksums belong to the user %d: %v", st.Uid, err)
	}
	if err := errors.Join(os.WriteFile(secret, nil, 0o660), os.Remove(disk+filedisk.SumsSuffix), os.Symlink(secret, disk+filedisk.SumsSuffix)); err != nil {
		t.Fatal(err)
	}
	if err := a.WithItsRights(open); !errors.Is(err, os.ErrPermission) {
		t.Errorf("with a link to a file of root's: %v", err)
	}
}
