// SPDX-License-Identifier: Apache-2.0

package vmdef

import (
	"cmp"
	"path"
	"slices"
	"strings"
)

var proxmoxOmitted = []struct{ key, what string }{
	{`tpmstate\d+`, tpm}, {`hostpci\d+`, hostDevices}, {`usb\d+`, usbDevices}, {`audio\d+`, soundCard},
	{`virtiofs\d+`, "directories shared with the host"}, {`unused\d+`, "the unused disks"}, {`args`, "the extra arguments for QEMU"},
	{`hookscript`, "the hook script"}, {`parent`, "the snapshots"}, {`agent`, "the guest agent's channel"},
	{`ipconfig\d+|ciuser|cicustom|sshkeys`, "the settings for cloud-init"},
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
		for _, model := range p.keys(`virtio|e1000.*|vmxnet3|rtl8139|ne2k_.*|pcnet|i825.*`) {
			p["macaddr"] = cmp.Or(p["macaddr"], p[model])
		}
		if err := m.addCard(p["macaddr"], p["bridge"], p["tag"]); err != nil {
			return err
		}
		if yes(p["firewall"]) {
			m.omit("the rules of the host's firewall")
		}
	}
	for _, o := range proxmoxOmitted {
		if len(s.keys(o.key)) > 0 {
			m.omit("%s", o.what)
		}
	}
	return nil
}

func (m *Machine) proxmoxDisks(s settings) {
	var slots []string
	for _, key := range s.keys(`(ide|sata|scsi|virtio)\d+`) {
		p := properties(s[key])
		name := cmp.Or(p[""], p["file"], p["volume"])
		if storage, volume, ok := strings.Cut(name, ":"); ok && !strings.Contains(storage, "/") {
			name = volume
		}
		switch ext := path.Ext(name); {
		case strings.HasSuffix(strings.TrimSuffix(name, ext), "cloudinit"):
			m.omit("the settings for cloud-init")
		case p["media"] == "cdrom" || name == "cdrom" || name == "none" || name == "":
			m.omit(cdDrive)
		default:
			raw := p["format"] == "raw" || p["format"] == "" && ext != ".qcow2" && ext != ".vmdk"
			m.Disks, slots = append(m.Disks, Disk{Name: name, Raw: raw}), append(slots, key)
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
