// SPDX-License-Identifier: Apache-2.0

package process

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"

	"tandem/internal/base/sandbox"
	"tandem/internal/host"
	"tandem/internal/host/site"
	"tandem/internal/image/boot"
	"tandem/internal/image/efivars"
	"tandem/internal/machine"
	"tandem/internal/machine/event"
	"tandem/internal/machine/x86/flash"
)

// # Why does the arbiter keep the UEFI variables, and why does no output wait for it?
//
// The variables must reach any host that may start the VM, whatever kind of disks it has, and a copy that has lost its
// claim must not overwrite them. The arbiter has both properties already, and the flash compresses to a few kilobytes.
// A running pair must survive the loss of the arbiter, so the flash is stored in the background. The price is that the
// last change is lost if both hosts fail right after it. The primary polls a digest of the flash, because an output for
// each programmed byte would make firmware crawl.

// VariableStore keeps the flash with a VM's UEFI variables while the VM is off.
type VariableStore interface {
	// LoadVariables returns nil if nothing is stored.
	LoadVariables() ([]byte, error)
	// SaveVariables does nothing if a newer epoch has been claimed.
	SaveVariables(epoch event.Epoch, flash []byte) error
}

// LoadVariables puts the stored UEFI variables into the configuration of a machine that is about to be made.
// Without a store the machine starts with the firmware's own.
func (v *VM) LoadVariables(store VariableStore, disks site.DiskDir) error {
	content := slices.Clone(v.Machine.Variables())
	if content == nil {
		return nil
	}
	if store != nil {
		switch stored, err := store.LoadVariables(); {
		case err != nil:
			return fmt.Errorf("read the VM's UEFI variables: %w", err)
		case len(stored) == flash.Size:
			content = stored
		case stored != nil:
			return fmt.Errorf("the VM's stored UEFI variables have %d bytes instead of %d: restore them, or delete them to start with none", len(stored), flash.Size)
		}
	}
	v.addBootEntry(content, disks)
	v.Machine.SetVariables(content)
	return nil
}

// addBootEntry lets a disk boot whose installer wrote its boot entry into the variables of another machine. If that
// fails, the firmware still has its menu and reports what it can't boot, so errors are ignored.
func (v *VM) addBootEntry(content []byte, disks site.DiskDir) {
	i := slices.IndexFunc(v.Machine.Devices, func(d machine.Device) bool { return d.Kind == machine.DiskDevice && d.Capacity > 0 })
	if i < 0 {
		return
	}
	ctx, cancel := context.WithTimeout(context.Background(), readTime)
	defer cancel()
	disk, err := openStart(ctx, v.Slots[i], disks.Resolve(v.Slots[i].Disk))
	if err != nil {
		return
	}
	defer func() { _ = disk.close() }()
	if changed, err := addEFILoader.Run(ctx, content, io.NewSectionReader(disk, 0, int64(disk.size))); err == nil {
		copy(content, changed)
	}
}

// addEFILoader returns the variables with a new boot entry, or nil if they need none. The guest has written them, like its disk.
var addEFILoader = sandbox.Define("efi-loader", func(content []byte, disks []*io.SectionReader) ([]byte, error) {
	store, err := efivars.Open(content)
	if err != nil || store.BootsAFile() {
		return nil, err
	}
	vendor, program, _ := boot.UnlistedEFILoader(disks[0], disks[0].Size())
	if program == "" {
		return nil, nil
	}
	return content, store.AddBootEntry(vendor, program)
})

// VariableFile is the VariableStore of a VM without a backup. The file holds the plain flash, as QEMU's
// does. It stays open and is overwritten in place, so that the process needs no access to its directory.
type VariableFile struct{ f *os.File }

// OpenVariableFile opens or creates the file.
func OpenVariableFile(path string) (*VariableFile, error) {
	f, err := os.OpenFile(path, os.O_RDWR|os.O_CREATE, 0o600)
	if err != nil {
		return nil, host.Why(err)
	}
	st, err := f.Stat()
	if err == nil && (!st.Mode().IsRegular() || st.Size() != 0 && st.Size() != flash.Size) {
		err = fmt.Errorf("it is not a file of %d bytes, like OVMF_VARS_4M.fd", flash.Size)
	}
	if err != nil {
		return nil, errors.Join(err, f.Close())
	}
	return &VariableFile{f}, nil
}

// LoadVariables implements VariableStore.
func (v *VariableFile) LoadVariables() ([]byte, error) {
	b, err := io.ReadAll(io.NewSectionReader(v.f, 0, flash.Size))
	if len(b) == 0 {
		return nil, err
	}
	return b, err
}

// SaveVariables implements VariableStore.
func (v *VariableFile) SaveVariables(_ event.Epoch, content []byte) error {
	_, err := v.f.WriteAt(content, 0)
	return errors.Join(err, v.f.Sync())
}
