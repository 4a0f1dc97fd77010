// SPDX-License-Identifier: Apache-2.0

package vmdef

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
)

var libvirtRules = []rule{
	{`name|title|description|metadata|uuid|hwuuid|memory|currentmemory|maxmemory|vcpus?|resource|seclabel|pm|iothreads|on_(poweroff|reboot|crash|lockfailure)`, harmless},
	{`os(=$|@firmware|/(type|loader|nvram|boot|bootmenu|bios|kernel))|os/smbios@mode=(sysinfo|emulate)|os/firmware/feature`, harmless},
	{`features(=$|/(acpi|apic|pae|vmport|smm|hap|privnet|pvspinlock))|clock(=$|/timer|@offset=(utc|localtime|timezone|variable)|@basis|@adjustment|@timezone)`, harmless},
	{`cpu(=$|@mode=(host-.*|maximum)|@check|@migratable|@match|/topology|/cache)|sysinfo(@type=smbios|/system/entry)`, harmless},
	{`devices(=$|/(emulator|controller|input|graphics|video|memballoon|rng|panic|audio|hub))|devices/\w+/(address|alias|boot)`, harmless},
	{`devices/(serial|console)(=$|@type=pty|@tty|/source|/log|/target(@port=0|@type|/model))`, harmless},
	{`devices/disk(@(type|device|snapshot|model)|/(driver|target|backingstore|auth|encryption|readonly|shareable))`, harmless},
	{`devices/disk/source(=$|@\w+|/(host|auth|encryption|seclabel|privatedata))`, harmless},
	{`devices/interface(=$|@type|/(mac|source|target|model|driver|link|rom|vlan))`, harmless},
	{`devices/interface/filterref`, "the network filters"},
	{`devices/disk/(serial|wwn)`, diskSerials},
	{`devices/disk/blockio`, "the sector sizes of disks"},
	{`devices/(serial|console)`, serialPorts},
	{`devices/hostdev`, hostDevices}, {`devices/redirdev`, usbDevices}, {`devices/sound`, soundCard}, {`devices/tpm`, tpm},
	{`devices/smartcard`, "the smart card reader"}, {`devices/filesystem`, sharedDirs}, {`devices/parallel`, parallelPort},
	{`devices/channel/target@name=org\.qemu\.guest_agent\.0$`, harmless}, {`devices/channel/target@(name|type=guestfwd)`, channels}, {`devices/channel`, harmless},
	{`devices/vsock`, "the vsock device"},
	{`devices/shmem`, "memory shared with the host"}, {`devices/memory`, "hot-plugged memory"},
	{`features/hyperv`, "the Hyper-V enlightenments"}, {`cpu/numa`, "the NUMA nodes"}, {`cpu`, cpuModel}, {`genid`, harmless},
	{`cputune|memtune|numatune|blkiotune|memorybacking|devices/disk/iotune|devices/interface/bandwidth`, tuning},
	{`clock`, clockOffset}, {`sysinfo|os/smbios`, smbiosStrings}, {`commandline`, qemuArguments},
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
	m.libvirtDisks(devices)
	for _, card := range devices.all("interface") {
		source := card.child("source")
		network := cmp.Or(source.attr("network"), source.attr("bridge"), source.attr("dev"))
		c := Card{MAC: card.child("mac").attr("address"), Network: network, Model: card.child("model").attr("type"), LinkDown: card.child("link").attr("state") == "down"}
		if err := m.addCard(c, libvirtVLANs(card.child("vlan"))); err != nil {
			return err
		}
	}
	m.libvirtPlatform(domain)
	m.audit(libvirtRules).children(domain)
	return nil
}

// libvirtPlatform reads the guest's system, its clock and its serial number.
func (m *Machine) libvirtPlatform(domain *element) {
	m.libvirtClock(domain.child("clock"))
	m.Windows = strings.Contains(domain.child("metadata", "libosinfo", "os").attr("id"), "microsoft.com/win") || domain.child("features", "hyperv") != nil
	for _, info := range domain.all("sysinfo") {
		for _, entry := range info.child("system").all("entry") {
			if name := entry.attr("name"); name == "serial" {
				m.Serial = entry.text()
			} else if name != "uuid" {
				m.omit(smbiosStrings)
			}
		}
	}
}

func (m *Machine) libvirtClock(clock *element) {
	m.LocalTime = clock.attr("offset") == "localtime" || clock.attr("basis") == "localtime"
	switch adjustment := clock.attr("adjustment"); {
	case clock.attr("offset") == "timezone":
		m.setZone(clock.attr("timezone"))
	case adjustment == "" || adjustment == "0" || adjustment == "reset":
	case m.LocalTime:
		m.omit(clockOffset)
	default:
		m.setOffset(adjustment)
	}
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
	if yes(loader.attr("secure")) || yes(withAttr(os.child("firmware").all("feature"), "name", "secure-boot").attr("enabled")) {
		m.omit(secureBoot)
	}
	if kernel := os.child("kernel").text(); kernel != "" {
		m.omit("the kernel %.200q, which the host loaded", kernel)
	}
	return m.setFirmware(name)
}

func (m *Machine) libvirtDisks(devices *element) {
	disks := devices.all("disk")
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
		if pool := source.attr("pool"); pool != "" && name != "" {
			name = pool + ":" + name
		}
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
		if len(d.find("encryption")) > 0 {
			m.omit("the host's decryption of the disk %.20q: unless you have decrypted its file, the guest sees encrypted data", target(d))
		}
		m.Disks = append(m.Disks, Disk{Name: name, Bus: libvirtBus(d.child("target"), devices), Raw: d.child("driver").attr("type") == "raw"})
		slots = append(slots, target(d))
	}
	m.setBuses(slots, func(slot string) string { return slot[:min(len(slot), 1)] })
	if boot >= 0 {
		m.Disks[boot].Boot = true
	}
}

// libvirtBus returns the bus of a disk's target, which follows from the device's name if it is not given.
func libvirtBus(target, devices *element) Bus {
	bus := cmp.Or(Bus(target.attr("bus")), map[string]Bus{"vd": Virtio, "sd": SCSI, "hd": IDE}[fmt.Sprintf("%.2s", target.attr("dev"))])
	if bus == SCSI && strings.HasPrefix(withAttr(devices.all("controller"), "type", "scsi").attr("model"), "virtio") {
		return VirtioSCSI
	}
	return bus
}
