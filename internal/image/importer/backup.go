// SPDX-License-Identifier: Apache-2.0

package importer

import (
	"bufio"
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"

	"tandem/internal/base/sandbox"
	"tandem/internal/image/vma"
	"tandem/internal/image/vmdef"
)

// openBackup reads a Proxmox backup, and unpacks its disks into temporary files.
func (in *importing) openBackup(ctx context.Context, f *os.File) error {
	all, err := contentOf(f)
	if err != nil {
		return err
	}
	h, err := readBackup.Run(ctx, struct{}{}, all)
	if err == nil {
		err = in.readDescription(ctx, bytes.NewReader(h.Config))
	}
	if err != nil {
		return err
	}
	if h.Firewall && !slices.Contains(in.def.Omitted, vmdef.Firewall) {
		in.def.Omitted = append(in.def.Omitted, vmdef.Firewall)
	}
	if len(in.Disks) > 0 {
		return in.openGiven(ctx, in.Disks)
	}
	chosen := in.backedUp(h.Devices)
	if err := checkDiskCount(len(chosen)); err != nil {
		return err
	}
	var targets []sandbox.Target
	for _, i := range chosen {
		d := h.Devices[i]
		to, err := in.temporaryFile()
		if err != nil {
			return err
		}
		if err := cmp.Or(checkDiskSize(d.Size), to.Truncate(d.Size)); err != nil {
			return fmt.Errorf("disk %q: %w", d.Name, err)
		}
		targets, in.disks = append(targets, sandbox.Target{File: to, Size: d.Size}), append(in.disks, storedRaw(newRawDisk(to, d.Size), d.Name))
	}
	from := &watchedFile{file: f, task: in.Archive.Progress.Start("backup", all.Size())}
	defer from.task.Done()
	return extractBackup.Run(ctx, chosen, io.NewSectionReader(from, 0, all.Size()), targets...)
}

// backedUp returns the index of the device for each disk of the description, and drops the disks that have none.
func (in *importing) backedUp(devices []vma.Device) (chosen []int) {
	in.def.Disks = slices.DeleteFunc(in.def.Disks, func(d vmdef.Disk) bool {
		i := slices.IndexFunc(devices, func(v vma.Device) bool { return v.Name == "drive-"+d.Slot })
		if i < 0 {
			in.def.Omitted = append(in.def.Omitted, fmt.Sprintf("the disk %.20q (%.200q), which the backup does not include", d.Slot, d.Name))
			return true
		}
		chosen = append(chosen, i)
		return false
	})
	return chosen
}

// backupHeader is what a backup says before the data of its disks.
type backupHeader struct {
	Config   []byte
	Firewall bool
	Devices  []vma.Device
}

var readBackup = sandbox.Define("vma-header", func(_ struct{}, files []*io.SectionReader) (h backupHeader, err error) {
	err = withBackup(files[0], func(a *vma.Archive) error {
		if h.Config, h.Firewall = a.Files["qemu-server.conf"], a.Files["qemu-server.fw"] != nil; h.Config == nil {
			return fmt.Errorf("%w: it has no qemu-server.conf", vma.ErrFormat)
		}
		for _, d := range a.Devices {
			h.Devices = append(h.Devices, *d)
		}
		return nil
	})
	return h, err
})

var extractBackup = sandbox.DefineCopy("vma", func(chosen []int, from *io.SectionReader, to []io.WriterAt) error {
	return withBackup(from, func(a *vma.Archive) error {
		for i, device := range chosen {
			a.Devices[device].To = to[i]
		}
		return a.Extract(context.Background())
	})
})

func withBackup(file io.Reader, use func(*vma.Archive) error) error {
	a, err := vma.Open(bufio.NewReaderSize(file, 1<<20))
	if err == nil {
		defer a.Close()
		err = use(a)
	}
	if errors.Is(err, vma.ErrFormat) {
		return fmt.Errorf("%w: copy it again, or make a new backup", err)
	}
	return err
}
