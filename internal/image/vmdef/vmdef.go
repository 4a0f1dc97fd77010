// SPDX-License-Identifier: Apache-2.0

// Package vmdef reads the definition of a virtual machine that another hypervisor has written: an OVF
// descriptor, a VMware .vmx file, libvirt's domain XML or a Proxmox qemu-server configuration.
//
// A definition may be hostile. This package opens no file and expands no XML entity, and its callers
// must treat the name of a disk as a name only.
//
// Sources: DMTF DSP0243 (OVF); libvirt's "Domain XML format"; qm.conf(5).
package vmdef

import (
	"bytes"
	"cmp"
	"encoding/hex"
	"errors"
	"fmt"
	"math/bits"
	"net"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"unicode/utf8"

	"golang.org/x/text/encoding"
	"golang.org/x/text/encoding/charmap"
	"golang.org/x/text/encoding/htmlindex"

	"tandem/internal/base/textfile"
)

// MaxSize is the size of the largest definition in bytes.
const MaxSize = 4 << 20

// maxDevices bounds the disks, the cards and the other devices of a definition.
const maxDevices = 256

// Values of Machine.Firmware.
const (
	BIOS = "bios"
	UEFI = "uefi"
)

// Machine is what a definition says. A value that it does not give is zero.
type Machine struct {
	CPUs     int
	Memory   int64 // bytes
	Firmware string
	UUID     string // as the guest's Linux shows it
	Serial   string // the system's serial number in SMBIOS
	Disks    []Disk // in the order of their buses
	Cards    []Card
	Omitted  []string // what else the machine has, for people

	Windows   bool   // the guest is said to be Windows
	LocalTime bool   // the hardware clock shows local time, and not UTC
	TimeZone  string // of that local time, as the tz database names it; empty for the host's
	NoFreeze  bool   // the guest's file systems must not be frozen for a snapshot

	// MixedBuses says that the disks are on buses of several kinds, so that the guest may count them in another order.
	MixedBuses bool

	choice  string   // which of several machines to read
	unknown []string // the settings that no rule matches
}

// Disk is a hard disk.
type Disk struct {
	Name    string // of its file or volume, as the definition writes it; empty for a blank disk
	Slot    string // Proxmox's name for its drive, such as scsi0
	Bus     Bus
	Size    int64 // in bytes, if the definition gives it
	Raw     bool  // the file is a raw disk, whatever its first bytes look like
	Gzip    bool  // the file is compressed
	Boot    bool  // the definition boots from this disk before the others
	Overlay bool  // the file holds only the changes to another disk
}

// Bus is the kind of a disk's controller. It is empty if the definition does not say.
type Bus string

// The buses.
const (
	Virtio     Bus = "virtio"
	VirtioSCSI Bus = "virtio-scsi"
	SCSI       Bus = "scsi"
	NVMe       Bus = "nvme"
	SATA       Bus = "sata"
	IDE        Bus = "ide"
)

// Card is a network card.
type Card struct {
	MAC      string // in lower case with colons; empty if the hypervisor chooses it
	Network  string // what it was connected to, for people
	Model    string // in lower case, such as virtio or vmxnet3; empty if the definition does not say
	LinkDown bool
}

var (
	xmlStart   = regexp.MustCompile(`^\s*<[?!A-Za-z]`)
	vmxKey     = regexp.MustCompile(`(?im)^\s*(\.encoding|config\.version|virtualhw\.version|memsize|(scsi|sata|nvme|ide)\d+:\d+\.\w+)\s*=`)
	proxmoxKey = regexp.MustCompile(`(?im)^\s*(memory|cores|ostype|smbios1|(scsi|sata|virtio|ide)\d+)\s*:(\s|[a-z0-9/-]+[:/,\n])`)
)

// Is reports whether the first bytes of a file are those of a definition, and not of a disk.
func Is(head []byte) bool { return parserOf(decode(head)) != nil }

func parserOf(text []byte) func(*Machine, string) error {
	switch {
	case bytes.IndexByte(text, 0) >= 0:
		return nil
	case xmlStart.Match(text):
		return (*Machine).readXML
	case vmxKey.Match(text):
		return (*Machine).readVMX
	case proxmoxKey.Match(text):
		return (*Machine).readProxmox
	}
	return nil
}

var declaredEncoding = regexp.MustCompile(`(?i)encoding\s*=\s*["']?([\w-]{1,20})`)

func decode(b []byte) []byte {
	b = textfile.Text(b)
	return Decode(b, b)
}

// Decode returns a part of a file as UTF-8. VMware on Windows writes the system's code page, and declares it in the file.
// Code page 1252 is assumed if the file declares none.
func Decode(part, file []byte) []byte {
	if utf8.Valid(part) {
		return part
	}
	var from encoding.Encoding = charmap.Windows1252
	if m := declaredEncoding.FindSubmatch(file); m != nil && !bytes.HasPrefix(bytes.ToLower(m[1]), []byte("utf")) {
		if e, err := htmlindex.Get(strings.TrimSuffix(string(m[1]), "-2000")); err == nil { // as in windows-949-2000
			from = e
		}
	}
	b, _ := from.NewDecoder().Bytes(part) // bytes without a meaning are replaced
	return b
}

// Parse reads a definition of any of the formats. If an OVF file has several machines, name chooses one by its
// name or ID; without a name, the error is a *ChoiceError.
func Parse(b []byte, name string) (*Machine, error) {
	if len(b) > MaxSize {
		return nil, fmt.Errorf("it is larger than %d MiB, the limit for a machine's description", MaxSize>>20)
	}
	text := decode(b)
	parse := parserOf(text)
	if parse == nil {
		return nil, errors.New("it is not an OVF file, a .vmx file, libvirt's domain XML or a Proxmox configuration")
	}
	m := &Machine{choice: name}
	if err := parse(m, string(text)); err != nil {
		return nil, err
	}
	if max(len(m.Disks), len(m.Omitted)) > maxDevices {
		return nil, errDevices
	}
	if m.choice != "" {
		return nil, errors.New("only an OVF file has machines to choose from")
	}
	m.listUnknown()
	return m, nil
}

var errDevices = fmt.Errorf("it has more than %d devices of one kind", maxDevices)

func (m *Machine) readXML(text string) error {
	root, err := parseXML(text)
	if err != nil {
		return err
	}
	switch root.name {
	case "envelope":
		return m.readOVF(root)
	case "domain":
		return m.readLibvirt(root)
	case "domstatus", "domainsnapshot":
		return m.readLibvirt(root.child("domain"))
	}
	return fmt.Errorf("it is XML that begins with <%.40s>, not with OVF's <Envelope> or libvirt's <domain>", root.name)
}

// setBuses takes the slots of the disks, such as scsi0:1 or vdb, and a function that tells the kind of a slot's bus.
func (m *Machine) setBuses(slots []string, kind func(string) string) {
	m.MixedBuses = slices.ContainsFunc(slots, func(s string) bool { return kind(s) != kind(slots[0]) })
}

func withoutNumbers(slot string) string { return digits.ReplaceAllString(slot, "") }

// omit notes something that the machine has and tandem does not carry over.
func (m *Machine) omit(format string, args ...any) {
	if text := fmt.Sprintf(format, args...); len(m.Omitted) <= maxDevices && !slices.Contains(m.Omitted, text) {
		m.Omitted = append(m.Omitted, text)
	}
}

// Firewall is the entry in Omitted for a machine whose host filters its traffic.
const Firewall = "the rules of the host's firewall"

// Things that several formats can have.
const (
	uefiVariables = "the UEFI variables, such as boot entries"
	secureBoot    = "Secure Boot"
	tpm           = "the TPM and its keys"
	cdDrive       = "the CD-ROM drive"
	floppyDrive   = "the floppy drive"
	usbDevices    = "USB devices"
	soundCard     = "the sound card"
	hostDevices   = "devices of the host (passthrough)"
	channels      = "channels to the host, other than that of QEMU's guest agent"
	parallelPort  = "the parallel port"
	serialPorts   = "the connections of serial ports"
	sharedDirs    = "directories shared with the host"
	qemuArguments = "the extra arguments for QEMU"
	cloudInit     = "the settings for cloud-init"
	snapshots     = "the snapshots"
	savedMemory   = "the memory of the suspended machine"
	diskSerials   = "the serial numbers of disks, which are part of the names in /dev/disk/by-id"
	diskSharing   = "that a disk is read-only or shared: the VM gets a copy of its own"
	smbiosStrings = "the names of the manufacturer and the product, and other strings in SMBIOS"
	cpuModel      = "the model and the features of the CPU"
	tuning        = "limits, reservations and placement on the host, such as pinned CPUs and huge pages"
	clockOffset   = "the time zone or offset of the hardware clock"
)

// checkArch refuses a machine for a processor that tandem lacks.
func checkArch(arch string) error {
	switch strings.ToLower(arch) {
	case "", "x86_64", "amd64", "i686", "i386", "riscv64":
		return nil
	}
	return fmt.Errorf("it describes a machine for %.20q, and tandem runs only x86-64 and RISC-V guests", arch)
}

// setFirmware reads the name that any of the formats has for BIOS or UEFI.
func (m *Machine) setFirmware(name string) error {
	switch strings.ToLower(name) {
	case "", "bios", "seabios":
		m.Firmware = BIOS
	case "efi", "uefi", "efi32", "efi64", "efidual", "ovmf":
		m.Firmware = UEFI
		m.omit(uefiVariables)
	default:
		return fmt.Errorf("the firmware is %.40q, which is neither BIOS nor UEFI", name)
	}
	return nil
}

// number reads a count that may be left out.
func number(what, text string) (int64, error) {
	if text == "" {
		return 0, nil
	}
	n, err := strconv.ParseUint(text, 10, 63)
	if err != nil && strings.HasPrefix(text, "${") {
		return 0, fmt.Errorf("%s is the property %.40q, which has no default value", what, text)
	}
	if err != nil {
		return 0, fmt.Errorf("%s is %.40q, which is not a whole number", what, text)
	}
	return int64(n), nil
}

// setCPUs sets the number of CPUs to a product of counts, each of which may be left out.
func (m *Machine) setCPUs(factors ...string) error {
	m.CPUs = 1
	for _, text := range factors {
		n, err := number("the number of CPUs", text)
		if err != nil {
			return err
		}
		m.CPUs *= int(min(max(n, 1), 1<<12))
	}
	return nil
}

// quantity reads a number of units, and returns it in bytes.
func quantity(what, text string, unit uint64) (int64, error) {
	n, err := number(what, text)
	high, low := bits.Mul64(uint64(n), unit)
	if err == nil && (high != 0 || low >= 1<<62) {
		err = fmt.Errorf("%s is too large", what)
	}
	return int64(low), err
}

// yes reads a truth value in any of the spellings of the formats.
func yes(text string) bool {
	return slices.Contains([]string{"true", "yes", "on", "1"}, strings.ToLower(text))
}

// no reports whether a truth value is given, and false.
func no(text string) bool { return text != "" && !yes(text) }

// addCard adds a network card as a definition writes it. Its address may have colons, hyphens or no separators.
func (m *Machine) addCard(c Card, v vlans) error {
	if len(m.Cards) == maxDevices {
		return errDevices
	}
	c.Model = strings.ToLower(c.Model)
	if mac := c.MAC; mac != "" {
		b, err := hex.DecodeString(strings.NewReplacer(":", "", "-", "", ".", "").Replace(mac))
		if err != nil || len(b) != 6 {
			return fmt.Errorf("the MAC address of network card %d is %.40q, which is not six bytes in hexadecimal", len(m.Cards)+1, mac)
		}
		c.MAC = net.HardwareAddr(b).String()
	}
	if c.Network != "" {
		c.Network = fmt.Sprintf("%.60q", c.Network)
	}
	if port := v.String(); port != "" {
		c.Network = cmp.Or(c.Network, "a network") + " " + port
	}
	m.Cards = append(m.Cards, c)
	return nil
}

// setUUID reads 16 bytes in hexadecimal, with any of the separators of the formats. If swapped is set,
// the guest saw the first three fields with their bytes reversed (SMBIOS 2.6 and later, §7.2.1).
func (m *Machine) setUUID(text string, swapped bool) error {
	if text == "" {
		return nil
	}
	b, err := hex.DecodeString(strings.NewReplacer("-", "", " ", "", "{", "", "}", "").Replace(text))
	if err != nil || len(b) != 16 {
		return fmt.Errorf("the UUID is %.60q, which is not 16 bytes in hexadecimal", text)
	}
	if swapped {
		slices.Reverse(b[:4])
		slices.Reverse(b[4:6])
		slices.Reverse(b[6:8])
	}
	m.UUID = fmt.Sprintf("%x-%x-%x-%x-%x", b[:4], b[4:6], b[6:8], b[8:10], b[10:])
	return nil
}

// settings are the keys and values of a file with one setting on each line. Keys are in lower case.
type settings map[string]string

var digits = regexp.MustCompile(`\d+`)

// keys returns the keys that match a pattern, sorted by their names and then by the numbers in them.
func (s settings) keys(pattern string) (list []string) {
	re, padded := regexp.MustCompile("^(?:"+pattern+")$"), map[string]string{}
	for key := range s {
		if re.MatchString(key) {
			list = append(list, key)
			padded[key] = digits.ReplaceAllStringFunc(key, func(n string) string { return fmt.Sprintf("%08s", n) }) + key
		}
	}
	slices.SortFunc(list, func(a, b string) int { return strings.Compare(padded[a], padded[b]) })
	return list
}
