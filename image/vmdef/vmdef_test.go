// SPDX-License-Identifier: Apache-2.0

package vmdef

import (
	"bytes"
	"os"
	"path/filepath"
	"reflect"
	"strings"
	"testing"

	"golang.org/x/text/encoding/unicode"
)

const mac1, mac2 = "52:54:00:6b:3c:58", "52:54:00:6b:3c:59"

// samples are what the files in testdata say, besides what all have in common.
var samples = map[string]Machine{
	"libvirt.xml": {
		Disks:   []Disk{{Name: "/var/lib/libvirt/images/db.qcow2", Boot: true}, {Name: "/dev/vg0/db-data", Raw: true}},
		Cards:   []Card{{mac1, `"br0"`}, {mac2, `"lan" with vlan=20`}},
		Omitted: []string{uefiVariables, cdDrive, tpm}},
	"workstation.vmx": {
		Disks:   []Disk{{Name: "db.vmdk"}, {Name: `D:\VMs\db\db #1.vmdk`}},
		Cards:   []Card{{mac1, `"VM Network"`}, {mac2, ""}},
		Omitted: []string{uefiVariables, cdDrive, soundCard}},
	"proxmox.conf": {
		Disks:   []Disk{{Name: "vm-100-disk-0", Raw: true}, {Name: "100/vm-100-disk-1.qcow2", Boot: true}},
		Cards:   []Card{{mac1, `"vmbr0"`}, {mac2, `"vmbr0" with vlan=20`}},
		Omitted: []string{uefiVariables, cdDrive, "the snapshots"}},
	"vsphere.ovf": {
		Disks:   []Disk{{Name: "db.vmdk", Size: 8 << 30}, {Name: "db data.vmdk.gz", Size: 32 << 30, Gzip: true}, {Size: 16 << 20}},
		Cards:   []Card{{mac1, `"VM Network"`}, {"", `"DMZ"`}},
		Omitted: []string{cdDrive, uefiVariables}},
	"virtualbox.ovf": {
		Disks:   []Disk{{Name: "db-disk001.vmdk", Size: 8 << 30}},
		Cards:   []Card{{mac1, `"NAT"`}},
		Omitted: []string{uefiVariables}},
}

func sample(t testing.TB, name string) []byte {
	b, err := os.ReadFile(filepath.Join("testdata", name))
	if err != nil {
		t.Fatal(err)
	}
	return b
}

// Each format describes the same machine, however an editor has saved the file.
func TestFormats(t *testing.T) {
	for name, want := range samples {
		want.CPUs, want.Memory, want.Firmware, want.UUID = 2, 2<<30, UEFI, "4f9e1c52-7b0d-4a6e-9c31-d2a85e07b6f4"
		plain := sample(t, name)
		crlf := bytes.ReplaceAll(plain, []byte("\n"), []byte(" \r\n\t"))
		wide, _ := unicode.UTF16(unicode.LittleEndian, unicode.UseBOM).NewEncoder().Bytes(bytes.Replace(crlf, []byte("UTF-8"), []byte("UTF-16"), 1))
		for spelling, b := range map[string][]byte{
			"plain": plain, "CRLF and indented": crlf, "UTF-16": wide, "byte order mark": append([]byte("\ufeff\n"), plain...),
			"Latin-1": bytes.Replace(append(plain, "#\xe4\n"...), []byte("UTF-8"), []byte("ISO-8859-1"), 1),
		} {
			if got, err := Parse(b); err != nil || !Is(b) || !reflect.DeepEqual(*got, want) {
				t.Errorf("%s, %s: got %+v, %v\nwant %+v", name, spelling, got, err, want)
			}
		}
	}
}

// Disks on buses of different kinds are noticed in each format.
func TestMixedBuses(t *testing.T) {
	for _, text := range []string{
		"scsi0: a\nvirtio0: b\n",
		"sata0:3.present = true\nsata0:3.fileName = a\nscsi0:0.present = true\nscsi0:0.fileName = b\n",
		"<domain><devices><disk><source file='a'/><target dev='vda'/></disk><disk><source file='b'/><target dev='sda'/></disk></devices></domain>",
		strings.Replace(string(sample(t, "vsphere.ovf")), "ResourceType>6<", "ResourceType>20<", 1),
	} {
		if m, err := Parse([]byte(text)); err != nil || !m.MixedBuses {
			t.Errorf("%.80q: %+v, %v", text, m, err)
		}
	}
}

// A file that is wrong or too large is refused with its cause.
func TestRefused(t *testing.T) {
	for text, want := range map[string]string{
		"<html/>":                              "<html>",
		"<domain><memory>1</domain>":           "line 1",
		"<domain><memory>2G</memory></domain>": "not a whole number",
		"<domain><memory unit='TiB'>99999999999</memory></domain>":                          "too large",
		"<domain><os><type arch='aarch64'/></os></domain>":                                  "aarch64",
		`<!DOCTYPE d [<!ENTITY e SYSTEM "file:///x">]><domain><uuid>&e;</uuid></domain>`:    "entity",
		"<Envelope><C><VirtualSystem/><VirtualSystem/></C></Envelope>":                      "2 machines",
		"<Envelope><References><File href='a.vmdk' chunkSize='1'/></References></Envelope>": "chunks",
		"memory: 1\nnet0: virtio=52:54":                                                     "MAC address of network card 1",
		"memsize = 1\nuuid.bios = 56":                                                       "UUID",
		strings.Repeat("<a>", 100):                                                          "levels",
		"<domain>" + strings.Repeat("<a/>", maxElements):                                    "elements",
		"<domain>" + strings.Repeat(" ", MaxSize):                                           "4 MiB",
		"<domain><devices>" + strings.Repeat("<interface/>", 300) + "</devices></domain>":   "devices",
		"memory: 1\nbios: ovmf.":                                                            "neither BIOS nor UEFI",
		"hello\n":                                                                           "not an OVF file",
	} {
		if _, err := Parse([]byte(text)); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%.60q: got %v, want %q", text, err, want)
		}
	}
}

// No input panics, and nothing that is printed from it can control a terminal.
func FuzzParse(f *testing.F) {
	for name := range samples {
		f.Add(sample(f, name))
	}
	f.Fuzz(func(t *testing.T, b []byte) {
		m, err := Parse(b)
		if err == nil && (m.CPUs < 0 || m.Memory < 0 || strings.ContainsAny(strings.Join(m.Omitted, ""), "\x1b\n")) {
			t.Errorf("%+v", m)
		}
	})
}
