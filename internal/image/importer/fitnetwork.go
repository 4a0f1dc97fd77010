// SPDX-License-Identifier: Apache-2.0

package importer

import (
	"fmt"
	"path"
	"regexp"
	"slices"
	"strings"

	"go.yaml.in/yaml/v4"

	"tandem/internal/image/deb"
)

// linkFile names the file that gives a card its name, by the card's number from 0. The initrd's udev follows it, and
// the booted system keeps the name.
func linkFile(card int) string { return fmt.Sprintf("etc/systemd/network/10-tandem-%d.link", card) }

const kernelNamesWord = "net.ifnames=0"

// network sees that the machine's network cards will have the names that they are configured by.
func (f *fitting) network() {
	cards, kernelNames := f.namedCards(), slices.Contains(strings.Fields(f.Args), kernelNamesWord)
	var names []string
	for _, c := range cards {
		names = append(names, c.name)
	}
	here := []string{"enp0s2", "enp0s4"} // behind one disk, and with the drives of a cluster's VM
	if kernelNames {
		here = []string{"eth0"}
	}
	if slices.ContainsFunc(names, func(n string) bool { return strings.ContainsAny(n, "*?") && matches(n, here) }) {
		return
	}
	var links []int // cards that need a link file
	var numbered bool
	for i := range names {
		if names[i] = strings.NewReplacer("*", "0", "?", "0").Replace(names[i]); kernelName.MatchString(names[i]) {
			numbered = true
		} else {
			links = append(links, i)
		}
	}
	if len(links) == 0 && (kernelNames || !numbered) {
		return
	}
	if numbered && !kernelNames { // a link file that keeps the kernel's name would not stop the booted system from changing it
		f.words = append(f.words, kernelNamesWord)
	}
	fixable := len(links) == 0 || f.hasUdev() && f.loadCards(max(len(names), len(f.hardware.MACs)))
	for _, i := range links {
		if fixable {
			f.add(linkFile(cards[i].card), fmt.Sprintf("[Match]\nDriver=%s\nOriginalName=eth%d\n\n[Link]\nName=%s\n", f.cardDriver(), cards[i].card, names[i]))
		}
	}
	f.lack(fmt.Sprintf("its network is configured for %s, and its cards have other names under tandem (such as %s)", strings.Join(names, " and "), here[0]),
		fixable, "change the names in its network configuration")
}

// loadCards sees that the initrd finds the cards. Several must all be there before udev renames the first, or
// the kernel would give its number to the next one.
func (f *fitting) loadCards(n int) bool {
	return n == 1 && (f.builtin == nil || f.has(f.cardDriver())) || f.addModules(cardDrivers[f.hardware.Card(0)]...)
}

// matches reports whether a pattern is that of all names.
func matches(pattern string, names []string) bool {
	return !slices.ContainsFunc(names, func(n string) bool { ok, _ := path.Match(pattern, n); return !ok })
}

var interfacesLine = regexp.MustCompile(`(?m)^\s*(?:iface\s+(\S+)|(?:bridge[-_]ports|(?:bond[-_])?slaves|vlan[-_]raw[-_]device)[ \t]+(.*))`)

// networkFiles are the places of network configurations. The groups of each expression match lists of devices.
var networkFiles = []struct {
	dir, suffix string
	names       *regexp.Regexp
}{
	{"/etc/network", "interfaces", interfacesLine},
	{"/etc/network/interfaces.d", "", interfacesLine},
	{"/etc/systemd/network", ".network", regexp.MustCompile(`(?m)^\s*Name=(.*)`)},
	{"/etc/NetworkManager/system-connections", "", regexp.MustCompile(`(?m)^\s*(?:interface-name|parent)=(\S+)`)},
	{"/etc/sysconfig/network-scripts", "", regexp.MustCompile(`(?m)^\s*(?:DEVICE|PHYSDEV)=["']?([^"'\s]+)`)},
	{suseNetwork, "", regexp.MustCompile(`(?m)^\s*(?:BRIDGE_PORTS|BONDING_SLAVE\w*|ETHERDEVICE)=["']?([^"'\n]+)`)},
}

// suseNetwork has a file ifcfg-DEVICE for each device.
const suseNetwork = "/etc/sysconfig/network"

var (
	// device is what a network device can be called (Linux: 15 bytes), or a pattern of such.
	device = regexp.MustCompile(`^[A-Za-z0-9_*?-]{1,15}$`)
	// kernelName, cardName and virtualName are the names that the kernel gives to cards, those that the kernel, udev and
	// biosdevname give to them, and the usual ones of devices that are not cards.
	kernelName  = regexp.MustCompile(`^eth\d+$`)
	cardName    = regexp.MustCompile(`^(eth[\d*?]+|e[n*][*?]?|en[ospxXP][\w*?]+|em\d+|p\d+p\d+)$`)
	virtualName = regexp.MustCompile(`^(lo$|none$|all$|br|vmbr|virbr|bond|team|vlan|tun|tap|wg|ppp|docker|veth|dummy|wl)`)
)

// cards are the names of the network cards in the machine's configuration, in the order of their numbers, except
// those that it gives by itself.
func (f *fitting) cards(given []string) (names []string) {
	for _, name := range f.devices() {
		if name = name[:strings.IndexAny(name+".", ".:")]; device.MatchString(name) && !virtualName.MatchString(name) { // without a VLAN or an alias
			names = append(names, name)
		}
	}
	if slices.ContainsFunc(names, cardName.MatchString) { // then a name such as lan is that of a bridge or the like
		names = slices.DeleteFunc(names, func(n string) bool { return !cardName.MatchString(n) })
	}
	names = slices.DeleteFunc(names, func(n string) bool { return slices.Contains(given, n) })
	slices.Sort(names)
	slices.SortStableFunc(names, deb.Compare)
	return slices.Compact(names)
}

// devices are all that the machine's network configuration names.
func (f *fitting) devices() (names []string) {
	for _, place := range networkFiles {
		for _, text := range f.configs(place.dir, place.suffix) {
			for _, m := range place.names.FindAllStringSubmatch(string(text), -1) {
				names = append(names, strings.Fields(strings.Join(m[1:], " "))...)
			}
		}
	}
	for _, file := range f.configNames(suseNetwork, "") {
		if name, ok := strings.CutPrefix(file, "ifcfg-"); ok {
			names = append(names, name)
		}
	}
	for _, text := range f.configs("/etc/netplan", ".yaml") {
		var plan struct {
			Network struct {
				Ethernets map[string]struct{ Match yaml.Node }
			}
		}
		if yaml.Unmarshal(text, &plan) != nil {
			f.unchecked("the names of its network cards in /etc/netplan", "a file there is not valid", "the configuration must match cards by MAC address")
			continue
		}
		for name, e := range plan.Network.Ethernets {
			if e.Match.IsZero() { // or it is found by something else
				names = append(names, name)
			}
		}
	}
	return names
}
