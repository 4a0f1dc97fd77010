// SPDX-License-Identifier: Apache-2.0

package local

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"

	"tandem/client"
	"tandem/internal/cluster/vmspec"
)

// A host writes no replicated disk while the drive that it had is not mounted, until an operator accepts that.
func TestUnmountedDrive(t *testing.T) {
	lh := &Host{Options: Options{State: t.TempDir()}}
	dir := filepath.Join(lh.State, DisksDir)
	if err := os.Symlink("/proc", dir); err != nil { // another mount, which is only looked at
		t.Fatal(err)
	}
	NoteDrive(lh.State)
	if err := errors.Join(CheckDriveMounted(lh.State), os.Remove(dir), os.Mkdir(dir, 0o700)); err != nil {
		t.Fatal(err)
	}
	replicated := client.Spec{Disks: []client.Disk{"replicated:0123456789ab"}}
	if err := lh.MakeDiskDirFor("db", vmspec.Parse(replicated)); err == nil || !strings.Contains(err.Error(), "not mounted") {
		t.Errorf("without the drive: %v", err)
	}
	if err := lh.MakeDiskDirFor("diskless", vmspec.Parse(client.Spec{})); err != nil {
		t.Error(err)
	}
	_, err := lh.AcceptDrive(t.Context())
	NoteDrive(lh.State)
	if err := errors.Join(err, lh.MakeDiskDirFor("db", vmspec.Parse(replicated))); err != nil {
		t.Errorf("after the operator's word: %v", err)
	}
}

// Work on a drive that hangs holds its caller up once, and nothing else touches the drive until that work has ended.
func TestHangingDrive(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		lh := &Host{Options: Options{State: t.TempDir()}}
		if err := os.Mkdir(filepath.Join(lh.State, DisksDir), 0o700); err != nil {
			t.Fatal(err)
		}
		thaw := make(chan struct{})
		if err := lh.OnDrive(func() error { <-thaw; return nil }); !errors.Is(err, ErrDriveHangs) {
			t.Errorf("work that hangs: %v", err)
		}
		replicated := client.Spec{Disks: []client.Disk{"replicated:0123456789ab"}}
		if err := lh.MakeDiskDirFor("db", vmspec.Parse(replicated)); !errors.Is(err, ErrDriveHangs) {
			t.Errorf("a copy with replicated disks: %v", err)
		}
		if err := lh.MakeDiskDirFor("diskless", vmspec.Parse(client.Spec{})); err != nil {
			t.Errorf("a copy that needs no drive: %v", err)
		}
		close(thaw)
		synctest.Wait()
		if err := lh.MakeDiskDirFor("db", vmspec.Parse(replicated)); err != nil {
			t.Errorf("after the drive has recovered: %v", err)
		}
	})
}
