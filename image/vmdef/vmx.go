// SPDX-License-Identifier: Apache-2.0

package vmdef

import (
	"cmp"
	"encoding/hex"
	"regexp"
	"strconv"
	"strings"
)

var vmxOmitted = []struct{ device, what string }{
	{`floppy\d+`, floppyDrive}, {`usb|ehci|usb_xhci`, usbDevices}, {`sound`, soundCard}, {`vtpm`, tpm},
	{`pcipassthru\d+`, hostDevices}, {`parallel\d+`, "the parallel port"}, {`sharedfolder\d+`, "directories shared with the host"},
}

func (m *Machine) readVMX(text string) (err error) {
	s := parseVMX(text)
	if strings.HasPrefix(strings.ToLower(s["guestos"]), "arm") {
		return checkArch("aarch64")
	}
	m.Memory, err = quantity("memsize", s["memsize"], 1<<20)
	if err := cmp.Or(err, m.setCPUs(s["numvcpus"]), m.setUUID(s["uuid.bios"], vmwareSwapsUUID(s["virtualhw.version"]))); err != nil {
		return err
	}
	if err := m.vmwareFirmware(s["firmware"], s["uefi.secureboot.enabled"]); err != nil {
		return err
	}
	boot, _, _ := strings.Cut(strings.ToLower(s["bios.hddorder"]), ",")
	var slots []string
	for _, slot := range s.present(`(ide|nvme|sata|scsi)\d+:\d+`) {
		controller, _, _ := strings.Cut(slot, ":")
		kind, name := strings.ToLower(s[slot+".devicetype"]), s[slot+".filename"]
		switch on, said := s[controller+".present"]; {
		case said && !yes(on):
		case strings.Contains(kind, "cdrom") || strings.HasSuffix(strings.ToLower(name), ".iso"):
			m.omit(cdDrive)
		case strings.Contains(kind, "passthru") || name == "":
			m.omit(hostDevices)
		default:
			m.Disks, slots = append(m.Disks, Disk{Name: name, Boot: slot == strings.TrimSpace(boot)}), append(slots, slot)
		}
	}
	m.setBuses(slots, withoutNumbers)
	for _, card := range s.present(`ethernet\d+`) {
		mac := cmp.Or(s[card+".generatedaddress"], s[card+".address"])
		if kind := strings.ToLower(s[card+".addresstype"]); kind != "generated" && kind != "vpx" {
			mac = cmp.Or(s[card+".address"], mac)
		}
		if err := m.addCard(mac, cmp.Or(s[card+".networkname"], s[card+".vnet"], s[card+".connectiontype"]), ""); err != nil {
			return err
		}
	}
	for _, o := range vmxOmitted {
		if len(s.present(o.device)) > 0 {
			m.omit("%s", o.what)
		}
	}
	return nil
}

// vmxEscape is how a value holds a quotation mark or another special byte.
var vmxEscape = regexp.MustCompile(`\|[0-9A-Fa-f]{2}`)

// parseVMX reads lines of the form key = "value". The quotation marks may be missing.
func parseVMX(text string) settings {
	s := settings{}
	for line := range strings.Lines(text) {
		key, value, ok := strings.Cut(line, "=")
		if key = strings.ToLower(strings.TrimSpace(key)); !ok || strings.HasPrefix(key, "#") {
			continue
		}
		if quoted, is := strings.CutPrefix(strings.TrimSpace(value), `"`); is {
			value, _, _ = strings.Cut(quoted, `"`)
		} else {
			value, _, _ = strings.Cut(value, "#")
		}
		s[key] = vmxEscape.ReplaceAllStringFunc(strings.TrimSpace(value), func(e string) string {
			b, _ := hex.DecodeString(e[1:])
			return string(b)
		})
	}
	return s
}

// present returns the devices of a .vmx file that match a pattern and are switched on.
func (s settings) present(pattern string) (devices []string) {
	for _, key := range s.keys("(?:" + pattern + `)\.present`) {
		if yes(s[key]) {
			devices = append(devices, strings.TrimSuffix(key, ".present"))
		}
	}
	return devices
}

// vmwareSwapsUUID reports whether a version of VMware's hardware has SMBIOS 2.7, and not 2.4.
func vmwareSwapsUUID(version string) bool {
	n, _ := strconv.Atoi(digits.FindString(version))
	return n >= 13
}

func (m *Machine) vmwareFirmware(kind, secure string) error {
	if yes(secure) {
		m.omit(secureBoot)
	}
	return m.setFirmware(kind)
}
