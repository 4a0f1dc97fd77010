// SPDX-License-Identifier: Apache-2.0

package image

import (
	"fmt"
	"os"
	"path/filepath"
)

// Hardware is what an imported machine had besides its first disk. A VM that is made from the image gets
// the same, unless its own settings say otherwise. A value that is not known is zero.
type Hardware struct {
	CPUs       int      `json:"cpus,omitempty"`
	Memory     int64    `json:"memory,omitempty"`   // bytes
	Firmware   string   `json:"firmware,omitempty"` // that the machine had: bios or uefi
	UUID       string   `json:"uuid,omitempty"`
	MACs       []string `json:"macs,omitempty"`        // one for each network card; empty if the VM may choose it
	MoreDisks  []int64  `json:"more_disks,omitempty"`  // bytes of each disk after the first
	BootDisk   int      `json:"boot_disk,omitempty"`   // the position that the first disk had in the old machine, from 0
	MixedBuses bool     `json:"mixed_buses,omitempty"` // the guest may have counted its disks in another order

	Buses     []Model `json:"buses,omitempty"`      // one for each disk, unless all are virtio
	Models    []Model `json:"models,omitempty"`     // one for each network card, unless all are virtio
	LinksDown []int   `json:"links_down,omitempty"` // the positions of the cards whose links are down, from 0
	LocalTime bool    `json:"local_time,omitempty"` // of the hardware clock
	Serial    string  `json:"serial,omitempty"`     // the serial number in SMBIOS

	TimeZone string `json:"time_zone,omitempty"` // of that local time, if it is not the host's
	NoFreeze bool   `json:"no_freeze,omitempty"` // snapshots must not freeze the guest's file systems

	CheckCommands []string `json:"check_commands,omitempty"` // that the image has for its services
	SlowBoot      bool     `json:"slow_boot,omitempty"`      // its first boot may take minutes

	// GuessedBuses and GuessedModels say that those were chosen only because the guest's drivers are not known.
	GuessedBuses  bool `json:"guessed_buses,omitempty"`
	GuessedModels bool `json:"guessed_models,omitempty"`
}

// Basic returns the hardware for a machine that has only virtio devices, no serial number, and a clock in UTC. Devices
// that the guest is known to need, or that the user chose, stay: such a machine must refuse them.
func (h Hardware) Basic() Hardware {
	if h.GuessedBuses {
		h.Buses = nil
	}
	if h.GuessedModels {
		h.Models = nil
	}
	h.Serial, h.LocalTime, h.TimeZone = "", false, ""
	return h
}

// What a VM has room for. A test in package vmspec compares these with the machine's limits.
const (
	MaxCPUs    = 64
	MaxDisks   = 22
	MaxDevices = 23 // disks and network cards together
)

// DiskFile names the file of an image's disk by its position, from 0.
func DiskFile(i int) string {
	if i == 0 {
		return DiskName
	}
	return fmt.Sprintf("disk-%d.raw", i)
}

// DiskFiles names all disks that an image may have.
func DiskFiles() (names []string) {
	for i := range MaxDisks {
		names = append(names, DiskFile(i))
	}
	return names
}

// MoreDiskPaths returns the paths of the disks after the first of the image in dir, and checks that they are there.
func (m *Manifest) MoreDiskPaths(dir string) (paths []string, err error) {
	if n := len(m.Hardware.MoreDisks); n >= MaxDisks {
		return nil, fmt.Errorf("image %s: %s lists %d disks, and the limit is %d: create the image again", dir, ManifestName, n+1, MaxDisks)
	}
	for i := range m.Hardware.MoreDisks {
		path := filepath.Join(dir, DiskFile(i+1))
		if st, err := os.Stat(path); err != nil || !st.Mode().IsRegular() {
			return nil, fmt.Errorf("image %s lacks its disk %s: create the image again", dir, DiskFile(i+1))
		}
		paths = append(paths, path)
	}
	return paths, nil
}
