// SPDX-License-Identifier: Apache-2.0

package vmdef

import (
	"cmp"
	"encoding/hex"
	"errors"
	"maps"
	"regexp"
	"strconv"
	"strings"
)

const vmxDrive = `(ide|nvme|sata|scsi)\d+:\d+`

// vmwareRules are for .vmx files, and for the same settings in VMware's OVF, where some have other names.
var vmwareRules = []rule{
	{`\.encoding|config|virtualhw|displayname|annotation|guestos|guestosaltname|guestinfo\.detailed|nvram|firmware|extendedconfigfile|uuid|vc|serialnumber=.*$`, harmless},
	{`memsize|numvcpus|cpuid\.corespersocket|numa\.autosize|(mem|vcpu)\.hotadd|(cpu|memory)hot(add|remove)enabled|simultaneousthreads|motherboardlayout`, harmless},
	{`tools|toolscripts|toolsinstallmanager|vmware\.tools|time\.synchronize|isolation|powertype|poweropinfo|softpoweroff|cleanshutdown|gui|unity|msg|log|logging`, harmless},
	{`migrate|vmotion|replay|monitor\.phys_bits_used|vmxstats|vm\.createdate|vm\.lastpowerrequesttimestamp|filesearchpath|workingdir|snapshot|(host|guest|user)cpuid|evccompatibilitymode`, harmless},
	{`svga|mks|remotedisplay|videoramsizeinkb|graphicsmemorysizeinkb|numdisplays|use3drenderer|useautodetect|keyboard|mouse|hgfs|sharedfolder\.maxnum`, harmless},
	{`chipset|pcibridge\d+|hpet\d+|vmci\d*|slotinfo|connectable|autoconnectdevices|wakeonlanenabled|bios\.(bootorder|hddorder|bootdelay)|cdrom|checkpoint\.vmstate=$`, harmless},
	{`sched\.(swap|cpu\.units|.*(shares=normal|affinity=all|min=0|minsize=0|throughputcap=off|latencysensitivity=normal))|shareslevel=normal|rtc\.difffromutc`, harmless},
	{`(ide|nvme|sata|scsi)\d+\.(present|virtualdev|pcislotnumber|saswwid|subnqnuuid|sharedbus=none)|ctkenabled|backing\.(writethrough|exclusive)`, harmless},
	{vmxDrive + `\.(present|filename|devicetype|redo|startconnected|autodetect|clientdevice|allowguestconnectioncontrol|ctkenabled|writethrough|virtualssd|mode=(independent-)?persistent)`, harmless},
	{`ethernet\d+\.(present|virtualdev|address|addresstype|generatedaddress|generatedaddressoffset|networkname|vnet|connectiontype|startconnected|displayname)`, harmless},
	{`ethernet\d+\.(pcislotnumber|wakeonpcktrcv|uptcompatibility|allowguestconnectioncontrol|linkstatepropagation|dvs|shares|bsdname)`, harmless},
	{`.*(enabled?|present|support|readonly|communication|reflecthost)=false|(uefi\.secureboot|bootoptions\.efisecurebootenabled)`, harmless},
	{`floppy\d+`, floppyDrive}, {`usb|ehci|ehcienabled|usb_xhci|usb(_xhci)?:\d+|ehci:\d+`, usbDevices}, {`sound`, soundCard}, {`vtpm`, tpm},
	{`pcipassthru\d+`, hostDevices}, {`parallel\d+`, parallelPort}, {`serial\d+`, serialPorts}, {`sharedfolder\d+`, sharedDirs},
	{`disk\.enableuuid=true`, diskSerials}, {`disk\.enableuuid`, harmless}, {vmxDrive + `\.sharing|\w+\.sharedbus|guestreadonly`, diskSharing},
	{`encryption|encryptedvm|vmx\.encryptiontype`, "the host's encryption of the machine's files"}, {`checkpoint\.vmstate`, savedMemory},
	{`guestinfo`, "the guestinfo variables, from which cloud-init and appliances read their settings"},
	{`vm\.genidx?|vmgencounter`, harmless}, {`smbios|hw\.model|board-id|serialnumber`, smbiosStrings}, {`cpuid|featmask`, cpuModel},
	{`sched|(cpu|memory|storageio)allocation|shareslevel`, tuning}, {`rtc`, clockOffset}, {`vhv|nestedhvenabled`, "nested virtualization"},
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
	if s["encryption.data"] != "" && s["memsize"] == "" {
		return errors.New("it is encrypted, and only VMware can decrypt the machine")
	}
	m.vmwarePlatform(s, s["guestos"])
	boot, _, _ := strings.Cut(strings.ToLower(s["bios.hddorder"]), ",")
	var slots []string
	for _, slot := range s.present(vmxDrive) {
		controller, _, _ := strings.Cut(slot, ":")
		kind, name := strings.ToLower(s[slot+".devicetype"]), s[slot+".filename"]
		switch on, said := s[controller+".present"]; {
		case said && !yes(on):
		case strings.Contains(kind, "cdrom") || strings.HasSuffix(strings.ToLower(name), ".iso"):
			m.omit(cdDrive)
		case strings.Contains(kind, "passthru") || name == "":
			m.omit(hostDevices)
		default:
			m.Disks, slots = append(m.Disks, Disk{Name: name, Bus: Bus(withoutNumbers(controller)), Boot: slot == strings.TrimSpace(boot)}), append(slots, slot)
		}
	}
	m.setBuses(slots, withoutNumbers)
	for _, card := range s.present(`ethernet\d+`) {
		mac := cmp.Or(s[card+".generatedaddress"], s[card+".address"])
		if kind := strings.ToLower(s[card+".addresstype"]); kind != "generated" && kind != "vpx" {
			mac = cmp.Or(s[card+".address"], mac)
		}
		c := Card{MAC: mac, Network: cmp.Or(s[card+".networkname"], s[card+".vnet"], s[card+".connectiontype"]),
			Model: cmp.Or(s[card+".virtualdev"], "vlance"), LinkDown: no(s[card+".startconnected"])}
		if err := m.addCard(c, vlans{}); err != nil {
			return err
		}
	}
	m.audit(vmwareRules).settings(s.withoutAbsent())
	return nil
}

// vmwarePlatform reads the guest's system, its clock and its serial number. VMware keeps the clock's offset in a file of
// its own, so the clock is taken to be what the system expects.
func (m *Machine) vmwarePlatform(s settings, system string) {
	system = strings.ToLower(system)
	m.Windows = strings.HasPrefix(system, "win") || strings.HasPrefix(system, "longhorn") || strings.Contains(system, "windows")
	m.LocalTime = m.Windows && s["rtc.difffromutc"] != "0"
	m.setOffset(s["rtc.difffromutc"])
	if m.Serial = s["serialnumber"]; m.Serial == "" && s["uuid.bios"] != "" {
		m.Serial = "VMware-" + s["uuid.bios"]
	}
}

// withoutAbsent returns the settings of a .vmx file without those of devices that are switched off.
func (s settings) withoutAbsent() settings {
	rest := maps.Clone(s)
	maps.DeleteFunc(rest, func(key, _ string) bool {
		device, _, _ := strings.Cut(key, ".")
		return no(s[device+".present"]) || s[device+".present"] == "" && vmxDevice.MatchString(device)
	})
	return rest
}

// vmxDevice matches the devices that a machine has only if they are said to be present.
var vmxDevice = regexp.MustCompile(`^(` + vmxDrive + `|(ethernet|serial|parallel|sharedfolder|pcipassthru)\d+|sound|usb)$`)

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
