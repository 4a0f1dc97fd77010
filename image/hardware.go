// SPDX-License-Identifier: Apache-2.0

package image

import (
	"cmp"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"tandem/image/boot"
	"tandem/image/vmdef"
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
}

// What a VM has room for. A test in package vmspec compares these with the machine's limits.
const (
	MaxCPUs    = 64
	MaxDisks   = 6
	MaxDevices = 7 // disks and network cards together
)

// diskFile names the file of an image's disk by its position, from 0.
func diskFile(i int) string {
	if i == 0 {
		return diskName
	}
	return fmt.Sprintf("disk-%d.raw", i)
}

// diskFiles names all disks that an image may have.
func diskFiles() (names []string) {
	for i := range MaxDisks {
		names = append(names, diskFile(i))
	}
	return names
}

// MoreDiskPaths returns the paths of the disks after the first of the image in dir, and checks that they are there.
func (m *Manifest) MoreDiskPaths(dir string) (paths []string, err error) {
	if n := len(m.Hardware.MoreDisks); n >= MaxDisks {
		return nil, fmt.Errorf("image %s: %s lists %d disks, and the limit is %d: create the image again", dir, manifestName, n+1, MaxDisks)
	}
	for i := range m.Hardware.MoreDisks {
		path := filepath.Join(dir, diskFile(i+1))
		if st, err := os.Stat(path); err != nil || !st.Mode().IsRegular() {
			return nil, fmt.Errorf("image %s lacks its disk %s: create the image again", dir, diskFile(i+1))
		}
		paths = append(paths, path)
	}
	return paths, nil
}

// hardware decides what the image records. Flags come first, then the machine's description, and then the
// network configuration on its disks. It adds what is lost to def.Omitted.
func (o *ImportOptions) hardware(def *vmdef.Machine, disks []importedDisk) Hardware {
	given := o.Hardware
	h := Hardware{CPUs: cmp.Or(given.CPUs, def.CPUs), Memory: cmp.Or(given.Memory, (def.Memory+4095)&^4095),
		Firmware: cmp.Or(o.Firmware, def.Firmware), UUID: cmp.Or(given.UUID, def.UUID), BootDisk: given.BootDisk, MixedBuses: def.MixedBuses}
	omit := func(format string, args ...any) { def.Omitted = append(def.Omitted, fmt.Sprintf(format, args...)) }
	if h.CPUs > MaxCPUs {
		omit("%d of its %d CPUs, because a VM has at most %d", h.CPUs-MaxCPUs, h.CPUs, MaxCPUs)
		h.CPUs = MaxCPUs
	}
	if strings.Trim(h.UUID, "0-") == "" || strings.Trim(h.UUID, "f-") == "" { // how SMBIOS says that there is none
		h.UUID = ""
	}
	for _, d := range disks[1:] {
		h.MoreDisks = append(h.MoreDisks, d.Size())
	}
	for i, c := range def.Cards {
		if c.MAC != "" && (!usableMAC(c.MAC) || slices.Contains(h.MACs, c.MAC)) {
			omit("the MAC address %s of network card %d, which is a multicast address or another card's", c.MAC, i+1)
			c.MAC = ""
		}
		if h.MACs = append(h.MACs, c.MAC); c.Network != "" {
			omit("the connection of network card %d to %s: choose one with --network", i+1, c.Network)
		}
	}
	if given.MACs != nil {
		h.MACs = slices.Clone(given.MACs)
	}
	h.MACs = o.keepConfiguredMACs(h.MACs, disks)
	room := MaxDevices - len(disks)
	if o.Seed.Hostname != "" || len(o.Seed.SSHKeys)+len(o.Seed.UserData) > 0 {
		room--
	}
	if len(h.MACs) > room {
		omit("the network cards from number %d on, because a VM has room for %d disks and cards together", room+1, MaxDevices)
		h.MACs = h.MACs[:room]
	}
	return h
}

// report tells the user what the image has of the machine, and what it lacks.
func (m *Manifest) report(p Progress, disks []importedDisk) {
	h := m.Hardware
	for i, d := range disks {
		if len(disks) > 1 {
			p.Note(fmt.Sprintf("disk %d: %s, %s", i+1, d.name, Bytes(d.Size())))
		}
	}
	for i, mac := range h.MACs {
		p.Note(fmt.Sprintf("network card %d: %s", i+1, cmp.Or(mac, "a new MAC address")))
	}
	var facts []string
	if h.CPUs > 0 {
		facts = append(facts, fmt.Sprintf("CPUs: %d", h.CPUs))
	}
	if h.Memory > 0 {
		facts = append(facts, "memory: "+Bytes(h.Memory))
	}
	if h.Firmware != "" {
		facts = append(facts, "firmware: "+strings.ToUpper(h.Firmware))
	}
	if h.UUID != "" {
		facts = append(facts, "UUID: "+h.UUID)
	}
	if len(facts) > 0 {
		p.Note(strings.Join(facts, ", "))
	}
	for _, what := range m.Omitted {
		p.Note("not carried over: " + what)
	}
	const do = "if it is on another disk, import that disk too, with --disk"
	mounts, volumes := boot.Missing(devices(disks))
	for _, m := range mounts {
		p.Note(Lack{What: fmt.Sprintf("/etc/fstab mounts %.200q on %.200q, and none of the disks has that file system", m.Device, m.Point), Do: do}.String())
	}
	if len(volumes) > 0 {
		p.Note(Lack{What: fmt.Sprintf("these logical volumes need a disk that was not imported: %.400q", strings.Join(volumes, " ")), Do: "import it too, with --disk"}.String())
	}
}
