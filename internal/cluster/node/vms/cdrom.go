// SPDX-License-Identifier: Apache-2.0

package vms

import (
	"cmp"
	"context"
	"net/url"
	"path/filepath"
	"strconv"

	"tandem/client"
	"tandem/internal/cluster/api"
	"tandem/internal/cluster/node/bootfiles"
	"tandem/internal/cluster/registry"
	"tandem/internal/cluster/specs"
	"tandem/internal/cluster/vmspec"
)

// InsertDisc puts an ISO image into a CD-ROM drive.
func (ed *Editor) InsertDisc(ctx context.Context, name string, q client.InsertRequest) (registry.VM, error) {
	_, s, v, err := ed.records.LoadVM(ctx, name)
	if err != nil {
		return registry.VM{}, err
	}
	if !filepath.IsAbs(q.File) {
		return registry.VM{}, api.Refuse("%.200q is not an absolute path: give the path of an ISO image on one of the hosts", q.File)
	}
	return ed.changeDisc(ctx, s, v, q.Drive, q.File)
}

// EjectDisc empties a CD-ROM drive.
func (ed *Editor) EjectDisc(ctx context.Context, name string, query url.Values) (registry.VM, error) {
	_, s, v, err := ed.records.LoadVM(ctx, name)
	if err != nil {
		return registry.VM{}, err
	}
	drive, err := strconv.Atoi(cmp.Or(query.Get("drive"), "0"))
	if err != nil {
		return registry.VM{}, api.Refuse("drive is not a number: give 0 or 1")
	}
	return ed.changeDisc(ctx, s, v, drive, client.EmptyDrive)
}

// changeDisc changes the disc in a drive, once the VM's hosts have its file.
func (ed *Editor) changeDisc(ctx context.Context, s *registry.Snapshot, v registry.VM, drive int, file string) (registry.VM, error) {
	if v.Spec.CDROM == "" {
		return registry.VM{}, api.Refuse("%s has no CD-ROM drive: shut it down, and add one with 'tandem set %s --cdrom empty'", v.Name, v.Name)
	}
	if drives := v.Spec.CDROMs(); drive < 0 || drive >= len(drives) || *drives[drive] == "" {
		return registry.VM{}, api.Refuse("%s has no CD-ROM drive %d: drive 0 is that of --cdrom, and drive 1 needs --second-cdrom", v.Name, drive)
	}
	sum, err := ed.finder.PinDisc(ctx, s, file)
	if err == nil && sum != "" {
		err = ed.cache.SpreadDisc(ctx, s, v.Name, bootfiles.DiscSpec(file, sum))
	}
	if err != nil {
		return registry.VM{}, err
	}
	return ed.changer.Change(ctx, v.Name, func(*registry.Snapshot, registry.VM) (client.HardwareChange, error) {
		return client.HardwareChange{Kind: client.ChangeDisc, Slot: drive, File: file, Sum: sum}, nil
	})
}

// setDisc checks the changes of tandem set to the CD-ROM drives and the boot order, and pins any new ISO image.
func (ed *Editor) setDisc(ctx context.Context, s *registry.Snapshot, v *registry.VM, was vmspec.Spec) error {
	if err := v.Spec.CheckWithoutPCFirmware(); err != nil && !v.Spec.PCFirmware {
		return api.Refuse("%s does not boot through UEFI or BIOS firmware, so it has no CD-ROM drive and no boot order: create the VM with --firmware uefi or bios", v.Name)
	}
	for drive, file := range v.Spec.CDROMs() {
		if *file == *was.CDROMs()[drive] {
			continue
		}
		if v.Spec.Disc(drive) != "" {
			if err := api.Need(ctx, client.Admin); err != nil { // the guest gets to read a file of a host
				return err
			}
		}
		sum, err := ed.finder.PinDisc(ctx, s, *file)
		if err != nil {
			return err
		}
		specs.PutDisc(&v.Spec, drive, *file, sum)
	}
	return nil
}
