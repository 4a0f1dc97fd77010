// SPDX-License-Identifier: Apache-2.0

// Package specs checks and edits the specification of a cluster's VM.
package specs

import (
	"cmp"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"strings"

	"tandem/client"
	"tandem/internal/cluster/etcd"
	"tandem/internal/cluster/registry"
	"tandem/internal/cluster/vmspec"
	"tandem/internal/host/nic"
	"tandem/internal/image"
	"tandem/internal/machine/core"
)

// PutDisc records what one of a VM's CD-ROM drives holds. It copies the pins, which other copies of the Spec may share.
func PutDisc(s *vmspec.Spec, drive int, file, sum string) {
	*s.CDROMs()[drive] = file
	if s.Pins != nil {
		pins := *s.Pins
		*pins.CDROMs()[drive], s.Pins = sum, &pins
	}
}

// DropDisc empties the CD-ROM drives of a spec.
func DropDisc(s *vmspec.Spec) {
	for drive, file := range s.CDROMs() {
		if *file != "" {
			PutDisc(s, drive, client.EmptyDrive, "")
		}
	}
}

// CheckNew validates a VM that an operator creates or changes. Each host finds out the rest when it
// starts a copy.
func CheckNew(name string, s vmspec.Spec) error {
	text := s.Text()
	if err := vmspec.Check(vmspec.WithDefaults(text), vmspec.Create); err != nil {
		return err
	}
	if len(text.MoreNetworks) > 0 && text.Network == "" {
		return errors.New("more_networks lists the cards after the first: give the first one as network")
	}
	if s.MMU != "" && s.Arch == string(image.AMD64) {
		return fmt.Errorf("--mmu %s is only for RISC-V guests, and this guest is for amd64: leave out the flag", s.MMU)
	}
	return checkClustered(name, s)
}

// CheckStored validates a VM that was stored, such as in a backup. Older daemons stored any value in a few
// settings. Such a VM is accepted, and its replica names the bad value when it starts.
func CheckStored(name string, s vmspec.Spec) error {
	s = s.Edit(func(s *client.Spec) { s.Engine, s.Terminal, s.Timeout, s.Target = "", "", "", 0 })
	return CheckNew(name, s)
}

// CheckEngine refuses KVM for a guest that is not for amd64. The architecture is known only once the boot files are pinned.
func CheckEngine(s vmspec.Spec) error {
	if s.Engine == vmspec.EngineKVM && s.Pins != nil && s.Arch != string(image.AMD64) {
		return errors.New("--engine kvm runs only amd64 guests, and this guest is for riscv64: use --engine jit")
	}
	return nil
}

// CheckHardware refuses devices that a guest's architecture lacks, once the boot files are pinned, and a VM with too many devices.
func CheckHardware(s vmspec.Spec) error {
	if _, pcOnly := s.NeedsHardware(); pcOnly && s.Pins != nil && s.Arch != string(image.AMD64) {
		return errors.New("this guest is for riscv64, which has only virtio devices and none of a PC's settings: leave out bus=, model= and the flags for x86-64 guests")
	}
	mayBeTooMany := len(s.Cards) > 1 || s.CDROM != "" || len(s.Disks) > core.Slots-2
	if mayBeTooMany && s.FreeSlots() < 0 {
		return vmspec.TooManyDevices(-s.FreeSlots())
	}
	return nil
}

// checkClustered applies the rules that hold only for the VMs of a cluster.
func checkClustered(name string, s vmspec.Spec) error {
	switch {
	case !etcd.ValidName(name):
		return fmt.Errorf("%.80q is not a valid VM name: use at most 63 letters, digits, '-', '_' and '.'", name)
	case s.Image == "" && s.Kernel == "" && s.Firmware == "":
		return errors.New("nothing to boot: give an image, a kernel or firmware")
	case s.AVX512 && s.Arch != "" && s.Arch != string(image.AMD64):
		return fmt.Errorf("--avx512 is only for amd64 guests, and this guest is for %s: leave out the flag", s.Arch)
	case s.HasCard(nic.KindUser):
		return errors.New("--network user would not survive a failover: give a cluster's VM route:ADDRESS, route:private, switch:ADDRESS, tap:NAME or none")
	}
	if err := cmp.Or(CheckEngine(s), CheckHardware(s)); err != nil {
		return err
	}
	paths := []string{s.Kernel, s.Initrd, s.Disc(0), s.Disc(1)}
	if !image.IsFirmwareKind(s.Firmware) {
		paths = append(paths, s.Firmware)
	}
	if image.IsFirmwareKind(s.Firmware) || s.PCFirmware {
		if err := s.CheckPCFirmware(); err != nil {
			return err
		}
	}
	if strings.ContainsRune(s.Image, '/') { // not a name
		paths = append(paths, s.Image)
	}
	for _, path := range paths {
		if path != "" && !filepath.IsAbs(path) {
			return fmt.Errorf("%s is a relative path: give an absolute path", path)
		}
	}
	for i, d := range s.Disks {
		if err := d.CheckForCluster(); err != nil {
			return err
		}
		if !d.IsEmpty() && !d.IsNew() && slices.ContainsFunc(s.Disks[:i], d.Is) {
			return fmt.Errorf("disk %s is given twice: give each disk once", d)
		}
	}
	return nil
}

// AsItRuns returns a VM with the size that it was started with, which a new copy must have too.
func AsItRuns(v registry.VM, st registry.State) registry.VM {
	if st.Memory > 0 {
		v.Spec.CPUs, v.Spec.Memory = st.CPUs, st.Memory
		v.Spec.Target = min(v.Spec.Target, st.Memory)
	}
	return v
}
