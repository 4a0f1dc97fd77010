// SPDX-License-Identifier: Apache-2.0

// Package catalog lists what a machine can be made of: the kinds and models of its devices, and its limits.
// It imports no engine, so programs that only check a VM's settings stay small.
package catalog

import (
	"fmt"
	"strings"

	"tandem/internal/machine/mem"
)

// Limits of a machine.
const (
	MaxHarts = 64
	MinRAM   = 1 << 20
	MaxRAM   = 1 << 40
)

// MaxNativeCPUs is the most vCPUs of such a machine.
const MaxNativeCPUs = 16

// MinFirmwareRAM is the least memory of a guest with UEFI or BIOS firmware, in bytes.
const MinFirmwareRAM = 64 << 20

// MinCache is the least size of a code cache in bytes: a smaller one would be emptied for every few regions.
const MinCache = 512 << 10

// ValidRAM reports whether a machine can have so many bytes of memory.
func ValidRAM(n uint64) bool { return n >= MinRAM && n <= MaxRAM && n%mem.PageSize == 0 }

// DeviceKind is the kind of a virtio device.
type DeviceKind uint8

const (
	NoDevice DeviceKind = iota
	DiskDevice
	NetDevice
	RNGDevice
	ConsoleDevice
	CDROMDevice // not a virtio device, but it takes a slot
)

// FirmwareVersion is the first machine version in which an x86-64 guest has a UUID and can boot through firmware.
const FirmwareVersion = 13

// NativeVersion is the first machine version that can run on the host's processors.
const NativeVersion = 14

// HardwareVersion is the first machine version in which a PC has more than core.Slots slots, and devices for
// guests without virtio drivers.
const HardwareVersion = 14

// MaxSerial is the length of the longest serial number, in bytes.
const MaxSerial = 64

// Model says what a disk or a network card looks like to the guest. All models have the same inputs and outputs.
type Model uint8

// The numbers of the models are stored.
const (
	Virtio Model = iota
	NVMe
	SATA
	E1000E
)

var models = [...]struct {
	name string
	kind DeviceKind
}{Virtio: {name: "virtio"}, NVMe: {"nvme", DiskDevice}, SATA: {"sata", DiskDevice}, E1000E: {"e1000e", NetDevice}}

// ModelNamed finds a model of a kind of device. The empty name means Virtio.
func ModelNamed(kind DeviceKind, name string) (m Model, ok bool) {
	for i, model := range models {
		if model.name == name && model.kind == kind {
			return Model(i), true
		}
	}
	return Virtio, name == "" || name == Virtio.String()
}

func (m Model) String() string {
	if int(m) < len(models) {
		return models[m].name
	}
	return fmt.Sprintf("model %d", uint8(m))
}

// IsFor reports whether a kind of device has a model other than Virtio.
func (m Model) IsFor(kind DeviceKind) bool { return int(m) < len(models) && models[m].kind == kind }

// ValidSerial reports whether SMBIOS can hold a serial number.
func ValidSerial(s string) bool {
	return len(s) <= MaxSerial && !strings.ContainsFunc(s, func(r rune) bool { return r < ' ' || r > '~' })
}
