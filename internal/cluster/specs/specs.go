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
	"tandem/internal/machine/catalog"
	"tandem/internal/machine/core"
)

// FirmwareLabel is among the labels of each VM that boots through UEFI or BIOS firmware, and each host that can
// run such a VM has it. A daemon of an older release gives it to no host, so it never starts such a VM.
const FirmwareLabel = client.FirmwareLabel

// BootsPCFirmware reports whether a VM boots through UEFI or BIOS firmware.
func BootsPCFirmware(s client.Spec) bool { return slices.Contains(s.Labels, FirmwareLabel) }

// FirmwareLabels returns the label of a host that runs these machine versions, if it has one.
func FirmwareLabels(versions []uint32) []string {
	if slices.ContainsFunc(versions, func(v uint32) bool { return v >= catalog.FirmwareVersion }) {
		return []string{FirmwareLabel}
	}
	return nil
}

// VersionFor returns the machine version that a VM boots with, when most hosts run the version common.
func VersionFor(s client.Spec, common uint32) uint32 {
	if s.Engine == vmspec.EngineKVM {
		return max(common, catalog.NativeVersion)
	}
	if needs, _ := vmspec.NeedsHardware(s); needs {
		return max(common, catalog.HardwareVersion)
	}
	if BootsPCFirmware(s) {
		return max(common, catalog.FirmwareVersion)
	}
	return common
}

// PutDisc records what one of a VM's CD-ROM drives holds. It copies the pins, which other copies of the Spec may share.
func PutDisc(s *client.Spec, drive int, file, sum string) {
	*s.CDROMs()[drive] = file
	if s.Pins != nil {
		pins := *s.Pins
		*pins.CDROMs()[drive], s.Pins = sum, &pins
	}
}

// DropDisc empties the CD-ROM drives of a spec.
func DropDisc(s *client.Spec) {
	for drive, file := range s.CDROMs() {
		if *file != "" {
			PutDisc(s, drive, client.EmptyDrive, "")
		}
	}
}

// CheckNew validates a VM that an operator creates or changes. Each host finds out the rest when it
// starts a copy.
func CheckNew(q client.CreateRequest) error {
	if err := vmspec.Check(vmspec.WithDefaults(q.Spec), vmspec.Create); err != nil {
		return err
	}
	if q.Spec.MMU != "" && q.Spec.Arch == string(image.AMD64) {
		return fmt.Errorf("--mmu %s is only for RISC-V guests, and this guest is for amd64: leave out the flag", q.Spec.MMU)
	}
	return checkClustered(q)
}

// CheckStored validates a VM that was stored, such as in a backup. Older daemons stored any value in a few
// settings. Such a VM is accepted, and its replica names the bad value when it starts.
func CheckStored(q client.CreateRequest) error {
	q.Spec.Engine, q.Spec.Terminal, q.Spec.Timeout, q.Spec.Target = "", "", "", 0
	return CheckNew(q)
}

// CheckEngine refuses KVM for a guest that is not for amd64. The architecture is known only once the boot files are pinned.
func CheckEngine(s client.Spec) error {
	if s.Engine == vmspec.EngineKVM && s.Pins != nil && s.Arch != string(image.AMD64) {
		return errors.New("--engine kvm runs only amd64 guests, and this guest is for riscv64: use --engine jit")
	}
	return nil
}

// CheckHardware refuses devices that a guest's architecture lacks, once the boot files are pinned, and a VM with too many devices.
func CheckHardware(s client.Spec) error {
	if _, pcOnly := vmspec.NeedsHardware(s); pcOnly && s.Pins != nil && s.Arch != string(image.AMD64) {
		return errors.New("this guest is for riscv64, which has only virtio devices and none of a PC's settings: leave out bus=, model= and the flags for x86-64 guests")
	}
	mayBeTooMany := len(s.MoreNetworks) > 0 || s.CDROM != "" || len(s.Disks) > core.Slots-2
	if mayBeTooMany && vmspec.FreeSlots(s) < 0 {
		return vmspec.TooManyDevices(-vmspec.FreeSlots(s))
	}
	return nil
}

// checkClustered applies the rules that hold only for the VMs of a cluster.
func checkClustered(q client.CreateRequest) error {
	s := q.Spec
	switch {
	case !etcd.ValidName(q.Name):
		return fmt.Errorf("%.80q is not a valid VM name: use at most 63 letters, digits, '-', '_' and '.'", q.Name)
	case s.Image == "" && s.Kernel == "" && s.Firmware == "":
		return errors.New("nothing to boot: give an image, a kernel or firmware")
	case s.AVX512 && s.Arch != "" && s.Arch != string(image.AMD64):
		return fmt.Errorf("--avx512 is only for amd64 guests, and this guest is for %s: leave out the flag", s.Arch)
	case len(s.MoreNetworks) > 0 && s.Network == "":
		return errors.New("more_networks lists the cards after the first: give the first one as network")
	case HasCard(s, nic.KindUser):
		return errors.New("--network user would not survive a failover: give a cluster's VM route:ADDRESS, route:private, switch:ADDRESS, tap:NAME or none")
	}
	if err := cmp.Or(CheckEngine(s), CheckHardware(s)); err != nil {
		return err
	}
	paths := []string{s.Kernel, s.Initrd, vmspec.Disc(s, 0), vmspec.Disc(s, 1)}
	if !image.IsFirmwareKind(s.Firmware) {
		paths = append(paths, s.Firmware)
	}
	if image.IsFirmwareKind(s.Firmware) || BootsPCFirmware(s) {
		if err := vmspec.CheckPCFirmware(s); err != nil {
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
		if err := vmspec.CheckDisk(d); err != nil {
			return err
		}
		if !d.IsEmpty() && !vmspec.IsNewReplicated(d) && slices.ContainsFunc(s.Disks[:i], func(e client.Disk) bool { return PlaceOf(e) == PlaceOf(d) }) {
			return fmt.Errorf("disk %s is given twice: give each disk once", d)
		}
	}
	return nil
}

// AsItRuns returns a VM with the size that it was started with, which a new copy must have too.
func AsItRuns(v client.VM, st registry.State) client.VM {
	if st.Memory > 0 {
		v.Spec.CPUs, v.Spec.Memory = st.CPUs, st.Memory
		v.Spec.Target = min(v.Spec.Target, st.Memory)
	}
	return v
}
