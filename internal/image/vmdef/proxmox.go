// SPDX-License-Identifier: Apache-2.0

package vmdef

import (
	"cmp"
	"encoding/base64"
	"path"
	"slices"
	"strings"
)

// Patterns for the keys of Proxmox's drives, and for its models of network cards.
const (
	proxmoxDrive = `(ide|sata|scsi|virtio)\d+`
	proxmoxModel = `virtio|e1000[\w-]*|vmxnet3|rtl8139|ne2k_\w+|pcnet|i825\w+`
)

// proxmoxRules see each property of a drive, a card or SMBIOS as a setting of its own, such as net0/rate.
var proxmoxRules = []rule{
	{`name|description|tags|meta|digest|lock|template|protection|memory|balloon|cores|sockets|vcpus|arch|bios|efidisk0|ostype|localtime`, harmless},
	{`boot|bootdisk|scsihw|machine|hotplug|kvm|tablet|keyboard|vga|rng0|serial0=socket|vmstatestorage|migrate_\w+|(acpi|reboot)=1`, harmless},
	{`agent|(numa|onboot|vmgenid|freeze)=0$|cpu=(cputype=)?(host|max|kvm64|qemu64|x86-64-v[123](-aes)?)$|smbios1/(uuid|serial|base64)`, harmless},
	{proxmoxDrive + `/(|file|volume|format|size|media|cache|aio|iothread|queues|discard|ssd|backup|replicate|detect_zeroes|(ro|shared|snapshot)=0)`, harmless},
	{`net\d+/(|model|macaddr|bridge|tag|trunks|queues|link_down|firewall=0|` + proxmoxModel + `)`, harmless},
	{proxmoxDrive + `/(serial|wwn)`, diskSerials}, {proxmoxDrive + `/(ro|shared)`, diskSharing},
	{proxmoxDrive + `/(m?bps|iops)\w*|net\d+/rate|cpulimit|cpuunits|affinity|shares|hugepages|keephugepages`, tuning},
	{`numa`, "the NUMA nodes"}, {`net\d+/mtu`, "the MTU of network cards"}, {`net\d+/firewall`, Firewall}, {`smbios1`, smbiosStrings}, {`cpu`, cpuModel}, {`vmgenid`, harmless}, {`startdate`, clockOffset},
	{`tpmstate\d+`, tpm}, {`hostpci\d+`, hostDevices}, {`usb\d+`, usbDevices}, {`audio\d+`, soundCard}, {`serial\d+`, serialPorts},
	{`virtiofs\d+`, sharedDirs}, {`unused\d+`, "the unused disks"}, {`args`, qemuArguments}, {`parallel\d+`, parallelPort},
	{`hookscript`, "the hook script"}, {`parent`, snapshots}, {`vmstate`, savedMemory},
	{`ipconfig\d+|ci(user|password|custom|type|upgrade)|sshkeys|nameserver|searchdomain`, cloudInit},
	{`onboot|startup`, "that the machine starts with its host"},
}

func (m *Machine) readProxmox(text string) (err error) {
	s := parseProxmox(text)
	cpus := []string{s["sockets"], s["cores"]}
	if s["vcpus"] != "" {
		cpus = []string{s["vcpus"]}
	}
	memory := properties(s["memory"])
	m.Memory, err = quantity("memory", cmp.Or(memory[""], memory["current"], "512"), 1<<20)
	if err := cmp.Or(err, checkArch(s["arch"]), m.setCPUs(cpus...), m.setUUID(properties(s["smbios1"])["uuid"], false)); err != nil {
		return err
	}
	if err := m.setFirmware(s["bios"]); err != nil {
		return err
	}
	m.proxmoxDisks(s)
	for _, key := range s.keys(`net\d+`) {
		p := properties(s[key])
		c := Card{MAC: p["macaddr"], Network: p["bridge"], Model: cmp.Or(p["model"], p[""]), LinkDown: yes(p["link_down"])}
		for _, model := range p.keys(proxmoxModel) {
			c.MAC, c.Model = cmp.Or(c.MAC, p[model]), model
		}
		if err := m.addCard(c, proxmoxVLANs(p)); err != nil {
			return err
		}
	}
	m.proxmoxPlatform(s)
	for _, key := range s.keys(proxmoxDrive + `|net\d+|smbios1`) {
		for name, value := range properties(s[key]) {
			s[key+"/"+name] = value
		}
		delete(s, key)
	}
	m.audit(proxmoxRules).settings(s)
	return nil
}

// proxmoxPlatform reads the guest's system, its clock, its serial number, and whether it may be frozen.
func (m *Machine) proxmoxPlatform(s settings) {
	m.Windows = strings.HasPrefix(s["ostype"], "w")
	m.LocalTime = yes(s["localtime"]) || m.Windows && s["localtime"] == ""
	agent := properties(s["agent"])
	m.NoFreeze = slices.ContainsFunc(agent.keys(`freeze-fs-on-backup|freeze-fs|guest-fsfreeze`), func(key string) bool { return no(agent[key]) })
	smbios := properties(s["smbios1"])
	m.Serial = smbios["serial"]
	if plain, err := base64.StdEncoding.DecodeString(m.Serial); err == nil && yes(smbios["base64"]) {
		m.Serial = string(plain)
	}
	if yes(properties(s["efidisk0"])["pre-enrolled-keys"]) && m.Firmware == UEFI {
		m.omit(secureBoot)
	}
}

func (m *Machine) proxmoxDisks(s settings) {
	var slots []string
	for _, key := range s.keys(proxmoxDrive) {
		p := properties(s[key])
		name := cmp.Or(p[""], p["file"], p["volume"])
		switch ext := path.Ext(name); {
		case strings.HasSuffix(strings.TrimSuffix(name, ext), "cloudinit"):
			m.omit(cloudInit)
		case p["media"] == "cdrom" || name == "cdrom" || name == "none" || name == "":
			m.omit(cdDrive)
		default:
			raw := p["format"] == "raw" || p["format"] == "" && ext != ".qcow2" && ext != ".vmdk"
			bus := Bus(withoutNumbers(key))
			if bus == SCSI && strings.HasPrefix(s["scsihw"], "virtio") {
				bus = VirtioSCSI
			}
			m.Disks, slots = append(m.Disks, Disk{Name: name, Slot: key, Bus: bus, Raw: raw}), append(slots, key)
		}
	}
	m.setBuses(slots, withoutNumbers)
	for _, device := range strings.SplitN(properties(s["boot"])["order"]+";"+s["bootdisk"], ";", maxDevices) {
		if i := slices.Index(slots, strings.TrimSpace(device)); i >= 0 {
			m.Disks[i].Boot = true
			return
		}
	}
}

// parseProxmox reads lines of the form "key: value". Sections follow them, for snapshots and pending changes.
func parseProxmox(text string) settings {
	s := settings{}
	for line := range strings.Lines(text) {
		if line = strings.TrimSpace(line); strings.HasPrefix(line, "[") {
			break
		}
		if key, value, ok := strings.Cut(line, ":"); ok && !strings.HasPrefix(key, "#") {
			value, _, _ = strings.Cut(value, " #")
			s[strings.ToLower(strings.TrimSpace(key))] = strings.Trim(strings.TrimSpace(value), `"'`)
		}
	}
	return s
}

// properties reads a list such as "local:disk,size=8G". The value without a name has the empty key.
func properties(list string) settings {
	p := settings{}
	for item := range strings.SplitSeq(list, ",") {
		key, value, ok := strings.Cut(item, "=")
		if !ok {
			key, value = "", key
		}
		if value = strings.TrimSpace(value); value != "" {
			p[strings.ToLower(strings.TrimSpace(key))] = value
		}
	}
	return p
}
