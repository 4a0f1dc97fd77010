// SPDX-License-Identifier: Apache-2.0

package importer

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"tandem/internal/image"
	"tandem/internal/image/boot"
	"tandem/internal/image/vmdef"
	"tandem/internal/machine"
	"tandem/internal/machine/catalog"
)

// hardware decides what the image records. Flags come first, then the machine's description, and then the
// network configuration on its disks. It adds what is lost to def.Omitted.
func (o *ImportOptions) hardware(def *vmdef.Machine, disks []importedDisk, knownZone bool) image.Hardware {
	given := o.Hardware
	h := image.Hardware{CPUs: cmp.Or(given.CPUs, def.CPUs), Memory: cmp.Or(given.Memory, (def.Memory+4095)&^4095),
		Firmware: cmp.Or(o.Firmware, def.Firmware), UUID: cmp.Or(given.UUID, def.UUID), BootDisk: given.BootDisk, MixedBuses: def.MixedBuses,
		LocalTime: def.LocalTime, TimeZone: def.TimeZone, NoFreeze: def.NoFreeze, Serial: def.Serial}
	omit := func(format string, args ...any) { def.Omitted = append(def.Omitted, fmt.Sprintf(format, args...)) }
	if h.CPUs > image.MaxCPUs {
		omit("%d of its %d CPUs, because a VM has at most %d", h.CPUs-image.MaxCPUs, h.CPUs, image.MaxCPUs)
		h.CPUs = image.MaxCPUs
	}
	if strings.Trim(h.UUID, "0-") == "" || strings.Trim(h.UUID, "f-") == "" { // how SMBIOS says that there is none
		h.UUID = ""
	}
	if !catalog.ValidSerial(h.Serial) {
		omit("the serial number %.100q, because a VM's has at most %d characters of ASCII", h.Serial, machine.MaxSerial)
		h.Serial = ""
	}
	if !knownZone {
		omit("the hardware clock's time zone %q, which this host does not know: install tzdata, and give --rtc", h.TimeZone)
		h.TimeZone = ""
	}
	for _, d := range disks[1:] {
		h.MoreDisks = append(h.MoreDisks, d.Size())
	}
	for i, c := range def.Cards {
		if c.MAC != "" && (!usableMAC(c.MAC) || slices.Contains(h.MACs, c.MAC)) {
			omit("the MAC address %s of network card %d, which is a multicast address or another card's", c.MAC, i+1)
			c.MAC = ""
		}
		if c.LinkDown {
			h.LinksDown = append(h.LinksDown, i)
		}
		if h.MACs = append(h.MACs, c.MAC); c.Network != "" {
			omit("the connection of network card %d to %s: choose one with --network", i+1, c.Network)
		}
	}
	if given.MACs != nil {
		h.MACs = slices.Clone(given.MACs)
	}
	h.MACs = o.keepConfiguredMACs(h.MACs, disks)
	room := image.MaxDevices - len(disks)
	if o.Seed.Hostname != "" || len(o.Seed.SSHKeys)+len(o.Seed.UserData) > 0 {
		room--
	}
	if len(h.MACs) > room {
		omit("the network cards from number %d on, because a VM has room for %d disks and cards together", room+1, image.MaxDevices)
		h.MACs = h.MACs[:room]
	}
	h.LinksDown = slices.DeleteFunc(h.LinksDown, func(card int) bool { return card >= len(h.MACs) })
	return h
}

// dropPCHardware takes what only an x86-64 machine has from the manifest of another.
func (o *ImportOptions) dropPCHardware(m *image.Manifest) error {
	if cmp.Or(o.Bus, image.Virtio) != image.Virtio || cmp.Or(o.Model, image.Virtio) != image.Virtio {
		return fmt.Errorf("disk %s: it is for %s, which has only virtio devices: leave out --bus and --model", o.File, riscv)
	}
	h := &m.Hardware
	if h.LocalTime || h.Serial != "" {
		m.Omitted = append(m.Omitted, "the serial number and the hardware clock's time zone, which only an x86-64 VM has")
	}
	h.Firmware, h.UUID, h.Serial, h.LocalTime, h.TimeZone = "", "", "", false, ""
	return nil
}

// report tells the user what the image has of the machine, and what it lacks.
func report(m *image.Manifest, p image.Progress, disks []importedDisk) {
	h := m.Hardware
	for i, d := range disks {
		if len(disks) > 1 {
			p.Note(fmt.Sprintf("disk %d: %s, %s", i+1, d.name, image.Bytes(d.Size())))
		}
	}
	for i, mac := range h.MACs {
		line := fmt.Sprintf("network card %d: %s", i+1, cmp.Or(mac, "a new MAC address"))
		if slices.Contains(h.LinksDown, i) {
			line += ", with its link down as in the description; --network …,link=up brings it up"
		}
		p.Note(line)
	}
	var facts []string
	if h.CPUs > 0 {
		facts = append(facts, fmt.Sprintf("CPUs: %d", h.CPUs))
	}
	if h.Memory > 0 {
		facts = append(facts, "memory: "+image.Bytes(h.Memory))
	}
	if h.Firmware != "" {
		facts = append(facts, "firmware: "+strings.ToUpper(h.Firmware))
	}
	if h.UUID != "" {
		facts = append(facts, "UUID: "+h.UUID)
	}
	if h.Serial != "" {
		facts = append(facts, "serial number: "+h.Serial)
	}
	if h.LocalTime {
		facts = append(facts, "hardware clock: "+cmp.Or(h.TimeZone, "local time"))
	}
	if h.NoFreeze {
		facts = append(facts, "snapshots: without freezing the file systems")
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
