// SPDX-License-Identifier: Apache-2.0

package vmdef

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
)

// libvirtOmitted names the devices that are not carried over. The others are, or every tandem VM has their like.
var libvirtOmitted = map[string]string{
	"hostdev": hostDevices, "redirdev": usbDevices, "sound": soundCard, "tpm": tpm, "smartcard": "the smart card reader",
	"filesystem": "directories shared with the host", "channel": "channels to the host, such as the guest agent's",
	"vsock": "the vsock device", "shmem": "memory shared with the host", "parallel": "the parallel port", "memory": "hot-plugged memory",
}

func (m *Machine) readLibvirt(domain *element) (err error) {
	os, vcpu, memory := domain.child("os"), domain.child("vcpu"), cmp.Or(domain.child("memory"), domain.child("currentmemory"))
	unit, err := libvirtUnit(memory.attr("unit"))
	if err == nil {
		m.Memory, err = quantity("the memory", memory.text(), unit)
	}
	if err := cmp.Or(err, checkArch(os.child("type").attr("arch")), m.setCPUs(cmp.Or(vcpu.attr("current"), vcpu.text())),
		m.setUUID(cmp.Or(domain.child("hwuuid"), domain.child("uuid")).text(), false)); err != nil {
		return err
	}
	if os.child("type").attr("arch") != "riscv64" {
		if err := m.libvirtFirmware(os); err != nil {
			return err
		}
	}
	devices := domain.child("devices")
	m.libvirtDisks(devices.all("disk"))
	for _, card := range devices.all("interface") {
		source := card.child("source")
		network := cmp.Or(source.attr("network"), source.attr("bridge"), source.attr("dev"))
		if err := m.addCard(card.child("mac").attr("address"), network, card.child("vlan", "tag").attr("id")); err != nil {
			return err
		}
		if card.child("filterref") != nil {
			m.omit("the network filters")
		}
	}
	for _, d := range devices.all() {
		if what, ok := libvirtOmitted[d.name]; ok {
			m.omit("%s", what)
		}
	}
	if domain.child("commandline") != nil {
		m.omit("the extra arguments for QEMU")
	}
	return nil
}

// libvirtUnit returns the bytes in a unit: k and KiB are 1024, and KB is 1000.
func libvirtUnit(name string) (uint64, error) {
	name = strings.ToLower(cmp.Or(name, "k"))
	if name == "b" || name == "byte" || name == "bytes" {
		return 1, nil
	}
	base := map[string]uint64{"": 1024, "ib": 1024, "b": 1000}[name[1:]]
	power := strings.IndexByte("kmgt", name[0]) + 1
	if base == 0 || power == 0 {
		return 0, fmt.Errorf("the memory has the unknown unit %.20q", name)
	}
	unit := uint64(1)
	for range power {
		unit *= base
	}
	return unit, nil
}

func (m *Machine) libvirtFirmware(os *element) error {
	loader, name := os.child("loader"), os.attr("firmware")
	if loader.attr("type") == "pflash" || strings.Contains(strings.ToLower(loader.text()), "ovmf") {
		name = UEFI
	}
	if yes(loader.attr("secure")) {
		m.omit(secureBoot)
	}
	if kernel := os.child("kernel").text(); kernel != "" {
		m.omit("the kernel %.200q, which the host loaded", kernel)
	}
	return m.setFirmware(name)
}

func (m *Machine) libvirtDisks(disks []*element) {
	target := func(d *element) string { return d.child("target").attr("dev") }
	slices.SortStableFunc(disks, func(a, b *element) int {
		return cmp.Or(cmp.Compare(len(target(a)), len(target(b))), cmp.Compare(target(a), target(b)))
	})
	boot, best := -1, int64(0)
	var slots []string
	for _, d := range disks {
		switch strings.ToLower(d.attr("device")) {
		case "cdrom":
			m.omit(cdDrive)
			continue
		case "floppy":
			m.omit(floppyDrive)
			continue
		}
		source := d.child("source")
		name := cmp.Or(source.attr("file"), source.attr("dev"), source.attr("volume"), source.attr("name"))
		if name == "" || d.attr("type") == "dir" {
			m.omit("the disk %.20q, which is neither a file nor a volume", target(d))
			continue
		}
		if d.child("readonly") != nil || d.child("shareable") != nil {
			m.omit("that the disk %.20q is read-only or shared: the VM gets a copy of its own", target(d))
		}
		if order, _ := number("", d.child("boot").attr("order")); order > 0 && (boot < 0 || order < best) {
			boot, best = len(m.Disks), order
		}
		m.Disks = append(m.Disks, Disk{Name: name, Raw: d.child("driver").attr("type") == "raw"})
		slots = append(slots, target(d))
	}
	m.setBuses(slots, func(slot string) string { return slot[:min(len(slot), 1)] })
	if boot >= 0 {
		m.Disks[boot].Boot = true
	}
}
