// SPDX-License-Identifier: Apache-2.0

package importer

import (
	"cmp"
	"fmt"
	"maps"
	"net"
	"regexp"
	"slices"
	"strings"

	"go.yaml.in/yaml/v4"

	"tandem/internal/image/boot"
)

// keepConfiguredMACs gives the addresses by which the guest finds its cards to the cards that have none. A
// machine without known cards gets a card for each. The user hears of every address that the VM won't have.
func (o *ImportOptions) keepConfiguredMACs(macs []string, disks []importedDisk) []string {
	root := boot.FindRootAmong(devices(disks))
	if root == nil {
		return macs
	}
	unknown, given := len(macs) == 0, o.Hardware.MACs != nil
	for _, c := range configuredMACs(root) {
		switch free := slices.Index(macs, ""); {
		case slices.Contains(macs, c.mac):
			continue
		case unknown && !given:
			macs = append(macs, c.mac)
		case free >= 0 && !given:
			macs[free] = c.mac
		default:
			o.Archive.Progress.Note(fmt.Sprintf("the guest's configuration in %s expects a network card with the MAC address %s, and the VM has none: change it in the guest, or give the address with --mac", c.dir, c.mac))
			continue
		}
		o.Archive.Progress.Note(fmt.Sprintf("keeping the MAC address %s, by which the guest's configuration in %s finds a network card", c.mac, c.dir))
	}
	return macs
}

// macFiles are the places where a guest may select a card by its address, and the text that does so. Settings
// that assign an address are not among them, because they work on any card. udev's rules come first, as they
// are in the order of the cards.
var macFiles = []struct {
	dir, suffix string
	find        func(text string) []string
}{
	{"/etc/udev/rules.d", ".rules", inSection("", `[^#\n]*ATTRS?\{address\}\s*==\s*"([^"]*)"`)},
	{"/etc/netplan", ".yaml", netplanMACs},
	{"/etc/systemd/network", ".link", inSection("match", `(?:Permanent)?MACAddress\s*=(.*)`)},
	{"/etc/systemd/network", ".network", inSection("match", `(?:Permanent)?MACAddress\s*=(.*)`)},
	{"/etc/NetworkManager/system-connections", "", inSection("ethernet|802-3-ethernet", `mac-address\s*=(.*)`)},
	{"/etc/sysconfig/network-scripts", "", inSection("", `HWADDR\s*=(.*)`)},
	{"/etc/network", "interfaces", inSection("", `(?:auto|allow-\w+|rename)\s.*?mac/([^=\s]*)`)},
	{"/etc/network/interfaces.d", "", inSection("", `(?:auto|allow-\w+|rename)\s.*?mac/([^=\s]*)`)},
}

// maxMACs bounds the addresses that are taken from a guest's files.
const maxMACs = 32

type configuredMAC struct{ mac, dir string }

// configuredMACs returns the addresses by which a guest's network configuration selects cards, each once.
func configuredMACs(root *boot.Root) (list []configuredMAC) {
	f := &fitting{Entry: &boot.Entry{Root: root}}
	for _, place := range macFiles {
		for _, text := range f.configs(place.dir, place.suffix) {
			for _, value := range place.find(string(text)) {
				mac := firstMAC(value)
				if usableMAC(mac) && len(list) < maxMACs && !slices.ContainsFunc(list, func(c configuredMAC) bool { return c.mac == mac }) {
					list = append(list, configuredMAC{mac, place.dir})
				}
			}
		}
	}
	return list
}

// firstMAC returns the first address in a setting's value, because one of several alternatives is enough.
func firstMAC(value string) string {
	b, _ := net.ParseMAC(macText.FindString(value))
	return b.String()
}

var macText = regexp.MustCompile(`(?i)[0-9a-f]{2}(?:[:-][0-9a-f]{2}){5,}|[0-9a-f]{4}(?:\.[0-9a-f]{4}){2,}`)

// usableMAC reports whether an Ethernet card can have an address.
func usableMAC(text string) bool {
	b, err := net.ParseMAC(text)
	return err == nil && len(b) == 6 && b[0]&1 == 0 && [6]byte(b) != [6]byte{}
}

// inSection returns a function that finds the values of a setting in some sections of an INI file, or
// in a file without sections.
func inSection(sections, setting string) func(string) []string {
	wanted, pattern := regexp.MustCompile(`(?i)^(?:`+sections+`)$`), regexp.MustCompile(`(?i)^`+setting)
	return func(text string) (values []string) {
		inside := sections == ""
		for line := range strings.Lines(text) {
			line = strings.TrimSpace(line)
			if name, ok := strings.CutPrefix(line, "["); ok && sections != "" {
				inside = wanted.MatchString(strings.TrimSuffix(name, "]"))
			} else if m := pattern.FindStringSubmatch(line); m != nil && inside {
				values = append(values, m[1])
			}
		}
		return values
	}
}

func netplanMACs(text string) (values []string) {
	var plan struct {
		Network struct {
			Ethernets map[string]struct{ Match struct{ MACAddress string } }
		}
	}
	_ = yaml.Unmarshal([]byte(text), &plan) // netplan refuses such a file too
	for _, name := range slices.SortedFunc(maps.Keys(plan.Network.Ethernets), byNumber) {
		values = append(values, plan.Network.Ethernets[name].Match.MACAddress)
	}
	return values
}

// byNumber sorts ens9 before ens10.
func byNumber(a, b string) int { return cmp.Or(len(a)-len(b), strings.Compare(a, b)) }
