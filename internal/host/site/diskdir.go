// SPDX-License-Identifier: Apache-2.0

package site

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"syscall"

	"tandem/internal/base/atomicfile"
	"tandem/internal/core/world"
	hostfiles "tandem/internal/host"
	"tandem/internal/host/volume"
	"tandem/internal/services/filedisk"
)

// DiskDir is the directory in which a host keeps its copies of one VM's replicated disks:
//
//	ID.raw           the disk with the address replicated:ID, a sparse raw file
//	ID.raw.changes   its write-intent bitmap (package filedisk)
//	ID.raw.sums      its checksums
//	ID.raw.arrived   what it has got of a restore so far; a complete disk has no such file
//	disks.tandem     one mark for all of them (mark.go): they are current or stale together
//	rehearsal        what a copy writes to show that it could write a mark
type DiskDir string

const (
	diskSuffix = ".raw"
	dirMark    = "disks" + markSuffix

	rehearsalFile = "rehearsal"
)

func isAddress(address string) bool {
	_, is := volume.ReplicatedAt(address)
	return is
}

// IsDiskFile reports whether a file in a DiskDir is one that a copy opens.
func IsDiskFile(name string) bool {
	id, rest, _ := strings.Cut(name, diskSuffix)
	return name == dirMark || name == rehearsalFile || isAddress(world.ReplicatedPrefix+id) && rest != asideSuffix
}

// Resolve returns the file of a replicated disk. Any other address is returned as it is.
func (d DiskDir) Resolve(address string) string {
	if !isAddress(address) {
		return address
	}
	return filepath.Join(string(d), strings.TrimPrefix(address, world.ReplicatedPrefix)+diskSuffix)
}

// List describes the disks in the directory, by address.
func (d DiskDir) List() (map[string]fs.FileInfo, error) {
	entries, err := os.ReadDir(string(d))
	disks := map[string]fs.FileInfo{}
	for _, e := range entries {
		id, raw := strings.CutSuffix(e.Name(), diskSuffix)
		if address := world.ReplicatedPrefix + id; raw && isAddress(address) {
			if info, err := e.Info(); err == nil && info.Mode().IsRegular() {
				disks[address] = info
			}
		}
	}
	return disks, err
}

// Install makes a file the copy of a disk, instead of the copy that was there. Its checksums come with it, if it has any.
func (d DiskDir) Install(file, address string) error {
	if err := d.forgetChanges(address); err != nil {
		return err
	}
	if err := removeIfThere(d.Resolve(address) + filedisk.ArrivedSuffix); err != nil {
		return err
	}
	for _, suffix := range filedisk.TrackedFiles() {
		err := os.Rename(file+suffix, d.Resolve(address)+suffix)
		if err == nil {
			err = d.adopt(d.Resolve(address) + suffix)
		}
		if err != nil && (suffix == "" || !errors.Is(err, fs.ErrNotExist)) {
			return err
		}
	}
	return d.sync()
}

// adopt gives a file to the owner of the directory, which is the VM's user.
func (d DiskDir) adopt(file string) error {
	var dir syscall.Stat_t
	if err := syscall.Stat(string(d), &dir); err != nil || os.Geteuid() != 0 {
		return err
	}
	return os.Lchown(file, int(dir.Uid), -1)
}

// Remove deletes the copy of a disk, if there is one.
func (d DiskDir) Remove(address string) error {
	if err := errors.Join(d.forgetChanges(address), removeIfThere(d.Resolve(address))); err != nil {
		return err
	}
	return errors.Join(removeIfThere(d.Resolve(address)+asideSuffix), removeIfThere(d.Resolve(address)+filedisk.ArrivedSuffix))
}

// IsArriving reports whether the copy of a disk still lacks data that is in an archive.
func (d DiskDir) IsArriving(address string) bool {
	return isAddress(address) && filedisk.IsArriving(d.Resolve(address))
}

func (d DiskDir) forgetChanges(address string) error {
	if !isAddress(address) {
		return errNoAddress(address)
	}
	file := d.Resolve(address)
	if err := errors.Join(removeIfThere(file+filedisk.IntentsSuffix), removeIfThere(file+filedisk.SumsSuffix)); err != nil {
		return err
	}
	return d.sync()
}

func removeIfThere(path string) error {
	if err := os.Remove(path); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return nil
}

func (d DiskDir) sync() error { return atomicfile.SyncDir(string(d)) }

// MarkFile is the path of the directory's mark.
func (d DiskDir) MarkFile() string { return filepath.Join(string(d), dirMark) }

// Mark reads the mark. It is empty if there is none.
func (d DiskDir) Mark() (world.DiskMark, error) { return loadMark(d.MarkFile()) }

// MarkCurrent notes that the disks are current for as long as a claim is the arbiter's newest.
func (d DiskDir) MarkCurrent(vm string, c world.DiskClaim) error {
	m, _ := d.Mark() // a damaged mark has no claim that is worth keeping
	return saveMark(d.MarkFile(), m.Claimed(vm, c))
}

// MarkIncomplete notes that the disks are about to be overwritten.
func (d DiskDir) MarkIncomplete(vm string) error {
	return saveMark(d.MarkFile(), world.DiskMark{VM: vm, Copy: true})
}

// MarkStale notes that the disks are consistent, but not those of any claim.
func (d DiskDir) MarkStale(vm string) error { return saveMark(d.MarkFile(), world.DiskMark{VM: vm}) }

// Generation tells how far the copy of a disk has come. It is zero if that is not known.
func (d DiskDir) Generation(address string) filedisk.Generation {
	f, err := hostfiles.OpenPlain(d.Resolve(address) + filedisk.IntentsSuffix)
	if err != nil {
		return filedisk.Generation{}
	}
	defer f.Close()
	return filedisk.ReadGeneration(f)
}
