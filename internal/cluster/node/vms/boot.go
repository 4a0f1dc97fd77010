// SPDX-License-Identifier: Apache-2.0

package vms

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"tandem/internal/cluster/api"
	"tandem/internal/cluster/node/bootfiles"
	"tandem/internal/cluster/specs"
	"tandem/internal/cluster/vmspec"
	"tandem/internal/host/volume"
	"tandem/internal/image"
)

// prepareBoot pins what a new VM boots, checks its bridge, and gives the hosts a moment to fetch the files.
// A VM that does not start yet may name files that no host has; it is then not pinned.
func (cr *Creator) prepareBoot(ctx context.Context, q *creation) (warnings []string, err error) {
	_, s, err := cr.records.Load(ctx)
	if err != nil {
		return nil, err
	}
	q.Spec.Pins = nil
	ask := bootfiles.BootRequestOf(q.Spec)
	ask.Keep = !q.DryRun
	if err := cr.finder.FetchFirmware(ctx, s, &ask); err != nil {
		return nil, err
	}
	findings := cr.finder.Survey(ctx, s, ask)
	warnings, err = bootfiles.JudgeCards(findings)
	if warnings, err = warnIfStartsLater(*q, warnings, err); err != nil {
		return nil, err
	}
	needsPins := image.IsFirmwareKind(q.Spec.Firmware) || q.Spec.CDROM != ""
	mayStayUnpinned := !needsPins && startsLater(*q)
	switch err := bootfiles.Pin(&q.Spec, findings, cr.records.Self()); {
	case errors.As(err, new(bootfiles.NotFoundError)) && mayStayUnpinned:
		return append(warnings, fmt.Sprintf("%v; until you run 'tandem image pin %s', each host boots its own files of that name", err, q.Name)), nil
	case err != nil:
		return nil, api.Refuse("%w", err)
	}
	more, err := adoptHardware(q, findings)
	if err != nil {
		return nil, err
	}
	warnings = append(warnings, more...)
	if err := makeRoomForSeed(&q.Spec); err != nil {
		return nil, err
	}
	if err := specs.CheckHardware(q.Spec); err != nil {
		return nil, api.Refuse("%w", err)
	}
	if q.Spec.Pins.DiskSize > 0 && !q.Spec.HasDisk() {
		warnings = append(warnings, q.Name+" has no disk, so the image's disk is not used: create it with --disk replicated to get a copy")
	}
	if !q.DryRun {
		cr.cache.Spread(ctx, s, q.Spec)
	}
	return warnings, nil
}

// makeRoomForSeed gives up an empty drive if the machine has no slot left for the cloud-init seed.
func makeRoomForSeed(s *vmspec.Spec) error {
	if s.Pins.Seed == "" {
		return nil
	}
	s.DropDrives()
	if s.FreeSlots() < 0 {
		return api.Refuse("the image %s has a cloud-init seed, which needs a device of its own: give the VM one disk fewer", s.Image)
	}
	return nil
}

// adoptHardware gives a new VM, which has been pinned, the hardware of its image.
func adoptHardware(q *creation, findings []bootfiles.Finding) (warnings []string, err error) {
	s := &q.Spec
	i := slices.IndexFunc(findings, func(f bootfiles.Finding) bool {
		return s.Image != "" && f.Items[bootfiles.KindImage].Sum == s.Pins.Image
	})
	if i < 0 {
		return nil, nil
	}
	h := findings[i].Items[bootfiles.KindImage].Hardware
	if connected := len(s.Cards); connected < len(h.MACs) {
		warnings = append(warnings, fmt.Sprintf("%d of the %d network cards of the image %s are not connected: give one --network for each, with tandem set %s while it is off",
			len(h.MACs)-connected, len(h.MACs), s.Image, q.Name))
	}
	s.Adopt(h, q.FromImage)
	if err := addImageDisks(s, 1+len(h.MoreDisks)); err != nil {
		return nil, err
	}
	s.Disks = vmspec.OnBuses(s.Disks, h)
	if len(h.MACs)+len(h.MoreDisks) > 0 {
		s.DropDrives()
		if s.FreeSlots() < 0 {
			return nil, api.Refuse("with the hardware of the image %s: %w", s.Image, vmspec.TooManyDevices(-s.FreeSlots()))
		}
	}
	if err := specs.CheckNew(q.Name, *s); err != nil {
		return nil, api.Refuse("with the hardware of the image %s: %w", s.Image, err)
	}
	_, err = bootfiles.JudgeCards(findings)
	_, err = warnIfStartsLater(*q, nil, err) // prepareBoot has the warnings
	return warnings, err
}

// addImageDisks makes sure that a VM has as many disks as its image. If the last given disk is a new replicated one, it is
// repeated as often as needed.
func addImageDisks(s *vmspec.Spec, want int) error {
	given := slices.IndexFunc(append(slices.Clone(s.Disks), volume.Disk{}), volume.Disk.IsEmpty)
	if given == 0 || given >= want {
		return nil
	}
	last := s.Disks[given-1]
	if !last.IsNew() {
		return api.Refuse("the image %s has %d disks: give one --disk for each, or end the list with --disk replicated", s.Image, want)
	}
	last.Size = 0 // each gets the size of the image's disk
	s.Disks = slices.Insert(slices.Clone(s.Disks), given, slices.Repeat([]volume.Disk{last}, want-given)...)
	return nil
}
