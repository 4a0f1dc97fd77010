// SPDX-License-Identifier: Apache-2.0

package local

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"syscall"
	"time"

	"tandem/internal/base/atomicfile"
	"tandem/internal/cluster/registry"
	"tandem/internal/cluster/vmspec"
	"tandem/internal/host/site"
	"tandem/internal/image"
)

func (lh *Host) ImageStore() image.Store { return image.Store{Dir: lh.Images} }

func (lh *Host) Folder(vm string) string { return filepath.Join(lh.Run, "vms", vm) }

const namesDir = "names"

// NamesDir is where the replicas find the names of the routed guests.
func (lh *Host) NamesDir() string { return filepath.Join(lh.Run, namesDir) }

func (lh *Host) ConsoleFile(vm string) string { return filepath.Join(lh.State, "console", vm+".log") }

func (lh *Host) PKI(name string) string { return filepath.Join(lh.State, PKIDir, name) }

const SnapshotsDir = "snapshots"

func (lh *Host) SnapshotsOf(vm string) string { return filepath.Join(lh.State, SnapshotsDir, vm) }

// MakeSnapshotDir makes the directory in which a VM's copies write snapshots, unless it exists.
func (lh *Host) MakeSnapshotDir(vm string) error {
	err := os.Mkdir(lh.SnapshotsOf(vm), 0o700)
	if errors.Is(err, fs.ErrExist) {
		return nil
	}
	return errors.Join(err, lh.Account.Give(lh.SnapshotsOf(vm)))
}

const (
	// DisksDir is in STATE. It has a site.DiskDir for each VM, and files that are being filled.
	DisksDir = "disks"
	// FillingPrefix begins the name of such a file. No VM's name begins with a dot.
	FillingPrefix = ".filling-"
	// MeasureEvery is how often sizes that change all the time are reported.
	MeasureEvery = 10 * time.Second
)

func (lh *Host) DiskDir(vm string) site.DiskDir {
	return site.DiskDir(filepath.Join(lh.State, DisksDir, vm))
}

// MakeDiskDir makes the directory for a VM's disks, in which its copies write.
func (lh *Host) MakeDiskDir(vm string) error {
	if err := CheckDriveMounted(lh.State); err != nil {
		return err
	}
	return lh.makeEmptyDiskDir(vm)
}

// MakeDiskDirFor is MakeDiskDir for a copy that starts, and never hangs. A copy without replicated disks needs no drive.
func (lh *Host) MakeDiskDirFor(vm string, spec vmspec.Spec) error {
	if len(spec.ReplicatedDisks()) > 0 {
		return lh.OnDrive(func() error { return lh.MakeDiskDir(vm) })
	}
	if err := lh.OnDrive(func() error { return lh.makeEmptyDiskDir(vm) }); !errors.Is(err, ErrDriveHangs) {
		return err
	}
	return nil
}

func (lh *Host) makeEmptyDiskDir(vm string) error {
	dir := string(lh.DiskDir(vm))
	if err := os.Mkdir(dir, 0o700); errors.Is(err, fs.ErrExist) {
		return lh.DiskOwner(vm).GiveOne(dir)
	} else if err != nil {
		return err
	}
	return errors.Join(lh.Account.GiveOne(dir), atomicfile.SyncDir(filepath.Dir(dir)))
}

// UsedBytes is the space that a sparse file takes.
func UsedBytes(info fs.FileInfo) uint64 { return uint64(info.Sys().(*syscall.Stat_t).Blocks) * 512 }

// NotesDir is where the daemon keeps what it knows of processes, in RUN.
const NotesDir = "notes"

// Predates reports whether a file was last written before a VM was created. A new VM may have the name of a deleted one, and must
// not inherit its files. The deletion can't be relied on to remove them, because a host may miss it.
func Predates(path string, v registry.VM) bool {
	st, err := os.Lstat(path)
	return err == nil && st.ModTime().Before(v.Made)
}

// RetireConsole moves the console log of a deleted VM out of the way of a new one's.
func (lh *Host) RetireConsole(v registry.VM) {
	if path := lh.ConsoleFile(v.Name); Predates(path, v) {
		if err := os.Rename(path, path+".old"); err != nil {
			lh.Log.Warn("the console log still contains the output of a deleted VM with the same name", "vm", v.Name, "err", err)
		}
	}
}
