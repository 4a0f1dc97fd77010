// SPDX-License-Identifier: Apache-2.0

package machine

import "tandem/internal/machine/catalog"

// Package catalog defines these.
type (
	DeviceKind = catalog.DeviceKind
	Model      = catalog.Model
)

// The limits of a machine, the kinds of its devices, and their models.
const (
	MaxHarts        = catalog.MaxHarts
	MinRAM          = catalog.MinRAM
	MaxRAM          = catalog.MaxRAM
	MaxNativeCPUs   = catalog.MaxNativeCPUs
	MinFirmwareRAM  = catalog.MinFirmwareRAM
	MaxSerial       = catalog.MaxSerial
	FirmwareVersion = catalog.FirmwareVersion
	NativeVersion   = catalog.NativeVersion
	HardwareVersion = catalog.HardwareVersion

	NoDevice      = catalog.NoDevice
	DiskDevice    = catalog.DiskDevice
	NetDevice     = catalog.NetDevice
	RNGDevice     = catalog.RNGDevice
	ConsoleDevice = catalog.ConsoleDevice
	CDROMDevice   = catalog.CDROMDevice

	Virtio = catalog.Virtio
	NVMe   = catalog.NVMe
	SATA   = catalog.SATA
	E1000E = catalog.E1000E
)
