// SPDX-License-Identifier: Apache-2.0

package site

import (
	"errors"
	"io/fs"
	"os"

	"tandem/internal/base/atomicfile"
	"tandem/internal/core/world"
	hostfiles "tandem/internal/host"
	"tandem/internal/host/volume"
	"tandem/internal/services/filedisk"
)

// This file keeps copies of disks from being trusted or overwritten after a fork. The rule: a copy that may be stale loses its
// mark, so no VM boots from it by itself, and a copy that may have writes which the VM lacks is renamed, so no resynchronization
// overwrites it. Each change is one rename followed by a flush of the directory, so a crash leaves the old state or the new one.
// The daemon decides when either applies (registry.Fork).
//
// For this, a DiskDir can have three more kinds of files, which only daemons use:
//
//	disks.tandem.doubted   the mark, after its host was told to continue alone: another host may have newer copies
//	disks.tandem.alone     the last claim with which a primary has continued alone on these disks, by the tie-breaker
//	ID.raw.aside           the former address of a copy that was set aside
const (
	distrustedSuffix = ".doubted"
	aloneSuffix      = ".alone"
	asideSuffix      = ".aside"
)

// Distrust marks the disks as possibly stale. It keeps their mark under another name, so that Trust can restore it.
func (d DiskDir) Distrust() error {
	if err := os.Rename(d.MarkFile(), d.MarkFile()+distrustedSuffix); !errors.Is(err, fs.ErrNotExist) {
		return errors.Join(err, d.sync())
	}
	return nil
}

// Trust undoes Distrust, unless the disks have been marked since.
func (d DiskDir) Trust() error {
	if len(d.DistrustedMark().Current) == 0 {
		return nil
	}
	return errors.Join(os.Rename(d.MarkFile()+distrustedSuffix, d.MarkFile()), d.sync())
}

// DistrustedMark returns the mark that Distrust has put away. It is empty if the disks have been marked since.
func (d DiskDir) DistrustedMark() world.DiskMark {
	if _, err := os.Lstat(d.MarkFile()); err == nil {
		return world.DiskMark{}
	}
	m, _ := loadMark(d.MarkFile() + distrustedSuffix) // a damaged mark has no claims
	return m
}

// NoteAlone stores a claim that the tie-breaker is about to give. It does nothing if there are no disks.
func (d DiskDir) NoteAlone(claim []byte) error {
	if err := atomicfile.Write(d.MarkFile()+aloneSuffix, 0o600, claim); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return nil
}

// Alone returns the claim that NoteAlone has stored, or nothing.
func (d DiskDir) Alone() []byte {
	claim, _ := hostfiles.ReadPlain(d.MarkFile()+aloneSuffix, maxMark) // the daemon has a copy in its state directory
	return claim
}

// SetAside gives the copy of a disk a new address that no VM uses, and returns it.
func (d DiskDir) SetAside(address string) (string, error) {
	aside := volume.NewReplicated().Address()
	if err := atomicfile.Write(d.Resolve(aside)+asideSuffix, 0o600, []byte(address)); err != nil {
		return "", err
	}
	if err := d.forgetChanges(address); err != nil {
		return "", err
	}
	arrived := d.Resolve(address) + filedisk.ArrivedSuffix // the copy must not pass for complete under either name
	if err := os.Link(arrived, d.Resolve(aside)+filedisk.ArrivedSuffix); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return "", err
	}
	if err := os.Rename(d.Resolve(address), d.Resolve(aside)); err != nil {
		return "", err
	}
	return aside, errors.Join(removeIfThere(arrived), d.sync())
}

// FormerAddress returns the address that a copy had before it was set aside, or "" for any other copy.
func (d DiskDir) FormerAddress(address string) string {
	if b, _ := hostfiles.ReadPlain(d.Resolve(address)+asideSuffix, 64); isAddress(string(b)) {
		return string(b)
	}
	return ""
}
