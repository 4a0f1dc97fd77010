// SPDX-License-Identifier: Apache-2.0

package disks

import (
	"cmp"
	"crypto/rand"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"

	"tandem/internal/cluster/api"
	"tandem/internal/cluster/node/local"
	"tandem/internal/cluster/registry"
	"tandem/internal/core/world"
	"tandem/internal/machine/event"
	"tandem/internal/services/filedisk"
)

// Replicated disks get their first contents on one host, which takes an epoch of the VM for that
// (fillwriter.go) and so has the only current copy. The second copy comes with the first backup.

// writeReplicated creates this host's copy of a new, empty replicated disk.
func (sg *Storage) writeReplicated(vm, address string, size uint64) error {
	path := sg.temporaryPath()
	defer os.Remove(path)
	if err := cmp.Or(sg.local.MakeDiskDir(vm), sg.makeFile(path, size)); err != nil {
		return err
	}
	return sg.local.DiskDir(vm).Install(path, address)
}

// temporaryPath returns a new file name. RemoveUnfinished deletes such files after a crash.
func (sg *Storage) temporaryPath() string {
	return filepath.Join(sg.local.State, local.DisksDir, local.FillingPrefix+rand.Text())
}

// installLink makes a file this host's copy of a disk. The file keeps its old name too, so that the step can be repeated.
func (sg *Storage) installLink(file, vm, address string) (err error) {
	link := sg.temporaryPath()
	if err := sg.local.MakeDiskDir(vm); err != nil {
		return err
	}
	for _, suffix := range filedisk.TrackedFiles() {
		defer os.Remove(link + suffix)
		if err := os.Link(file+suffix, link+suffix); err != nil && (suffix == "" || !errors.Is(err, os.ErrNotExist)) {
			return err
		}
	}
	// The lock keeps a concurrent fetch from an evacuated host from replacing the file (installDisks).
	sg.table.Exclusively(func() { err = sg.local.DiskDir(vm).Install(link, address) })
	return err
}

func (sg *Storage) makeFile(path string, size uint64) error {
	f, err := os.OpenFile(path, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
	if err != nil {
		return err
	}
	if err := errors.Join(f.Truncate(int64(size)), f.Sync(), f.Close()); err != nil {
		return fmt.Errorf("create a file of %d MiB on %s: %w", size>>20, sg.records.Self(), err)
	}
	return sg.local.Account.GiveOne(path)
}

// fillFile writes a new file that can become a copy of a disk, and its checksums.
func (sg *Storage) fillFile(path string, size uint64, fill func(world.Disk, <-chan struct{}) error) error {
	if err := sg.makeFile(path, size); err != nil {
		return err
	}
	woken, wake := wakeChannel()
	d, err := filedisk.OpenTracked(path, wake)
	if err != nil {
		return err
	}
	return sg.finishFile(d.Disk, fill(d, woken))
}

// finishFile closes a disk. If writing has failed with err, it returns the disk's more exact description of the fault.
func (sg *Storage) finishFile(d *filedisk.Disk, err error) error {
	if err != nil && d.Fault() != "" {
		err = fmt.Errorf("writing the disk on %s failed: %s", sg.records.Self(), d.Fault())
	}
	return errors.Join(err, d.Close())
}

// wakeChannel returns a function for a disk to call, and the channel that then gets a value.
func wakeChannel() (<-chan struct{}, func()) {
	woken := make(chan struct{}, 1)
	return woken, func() {
		select {
		case woken <- struct{}{}:
		default:
		}
	}
}

// keptReplicated lists the replicated disks of a VM that a job leaves as they are.
func (f Job) keptReplicated(v registry.VM) (disks []string) {
	for slot, disk := range v.Spec.Disks {
		if disk.IsReplicated() && !f.Empty && !slices.Contains(f.Slots, slot) {
			disks = append(disks, disk.Address())
		}
	}
	return disks
}

// canFillHere reports whether this host's copies of a VM's disks are current, and refuses a job
// that would leave a stale copy among the current ones.
func (fl *Filler) canFillHere(s *registry.Snapshot, v registry.VM, f Job) (current bool, err error) {
	disks := v.Spec.ReplicatedDisks()
	current = len(disks) > 0 && fl.storage.diskFiles(v.Name).Current(s.Claims[v.Name], disks)
	if f.patch != nil && len(disks) > 0 && !current {
		return false, api.Refuse("the copy of the disks on %s has become stale meanwhile: try again", fl.records.Self())
	}
	if kept := f.keptReplicated(v); !current && len(kept) > 0 {
		return false, api.Refuse("%s has no disk %s, and the copy of that disk on %s is not current: detach the disk first", f, kept[0], fl.records.Self())
	}
	return current, nil
}

// finishReplicated links the adopted disks, creates the new disks that stay empty, and marks this host's copies as current.
func (fl *Filler) finishReplicated(v registry.VM, f Job, cl registry.Claim) error {
	if len(v.Spec.ReplicatedDisks()) == 0 {
		return nil
	}
	for slot, disk := range v.Spec.Disks {
		if old, adopts := f.Adopt[slot]; adopts {
			if err := fl.storage.linkLeftover(old, v.Name, disk.Address()); err != nil {
				return fmt.Errorf("disk %d: %w", slot, err)
			}
		} else if disk.IsReplicated() && f.Empty && !slices.Contains(f.Slots, slot) {
			if err := fl.storage.writeReplicated(v.Name, disk.Address(), v.Spec.Disks[slot].Size); err != nil {
				return fmt.Errorf("disk %d: %w", slot, err)
			}
		}
	}
	return fl.storage.markCurrent(v.Name, diskClaim(cl))
}

func diskClaim(cl registry.Claim) world.DiskClaim {
	return world.DiskClaim{Epoch: event.Epoch(cl.Epoch), Owner: cl.Owner}
}
