// SPDX-License-Identifier: Apache-2.0

package vmspec

import (
	"encoding/json"
	"net/netip"
	"slices"

	"tandem/client"
	"tandem/internal/core/firewall"
	"tandem/internal/host/nic"
	"tandem/internal/host/volume"
)

// Spec is a VM's settings as the daemon and the replica use them. It is parsed once, where a request or a record is read, and it is
// stored as the client.Spec that Text returns. Copies of a Spec share their lists, so clone a list before you change it.
type Spec struct {
	client.PlainSettings
	Disks          []volume.Disk
	Cards          []nic.Card
	Labels         []string   // that the operator requires of a host
	PCFirmware     bool       // the VM boots through UEFI or BIOS firmware
	ServiceAddress netip.Addr // that clients use; zero unless the operator has named one

	// These change only through Edit.
	rules   []firewall.Rule
	checks  []ServiceCheck
	timers  Timers
	archive Archiving

	given client.Spec // what was parsed
	cards []string    // the cards of given, as they print
}

// A record keeps two facts among its labels. Release 0.11 places a VM by them.
const (
	firmwareLabel   = "x86-64 firmware"
	replicatedLabel = "replicated disks"
)

// Parse reads a VM's settings. It keeps what it can read of a bad value, which Check reports.
func Parse(text client.Spec) Spec {
	s := Spec{PlainSettings: text.PlainSettings, given: text, Disks: volume.ParseAll(text.Disks), Cards: nic.Cards(text.Networks()),
		PCFirmware: slices.Contains(text.Labels, firmwareLabel), Labels: operatorLabels(text.Labels),
		checks: parseChecks(text), timers: parseTimers(text), archive: parseArchiving(text)}
	for slot := range min(len(s.Disks), len(text.Sizes)) {
		s.Disks[slot].Size = text.Sizes[slot]
	}
	for _, c := range s.Cards {
		s.cards = append(s.cards, c.String())
	}
	s.rules, _ = firewall.ParseRules(text.Allow)
	s.ServiceAddress, _ = netip.ParseAddr(text.ServiceAddress)
	return s
}

func operatorLabels(labels []string) []string {
	return append([]string(nil), slices.DeleteFunc(slices.Clone(labels), func(l string) bool { return l == firmwareLabel || l == replicatedLabel })...)
}

// Text returns the settings as the API and the records have them. What has not changed keeps its spelling.
func (s Spec) Text() client.Spec {
	text := s.given
	text.PlainSettings, text.Disks, text.Sizes = s.PlainSettings, nil, nil
	for _, d := range s.Disks {
		text.Disks, text.Sizes = append(text.Disks, d.Text()), append(text.Sizes, d.Size)
	}
	if networks := s.Networks(); !slices.Equal(networks, text.Networks()) {
		text.SetNetworks(networks)
	}
	if was, _ := netip.ParseAddr(text.ServiceAddress); was != s.ServiceAddress {
		address, _ := s.ServiceAddress.MarshalText() // It never fails, and is empty for the zero address.
		text.ServiceAddress = string(address)
	}
	text.Labels = slices.Clip(s.Labels)
	if s.PCFirmware {
		text.Labels = append(text.Labels, firmwareLabel)
	}
	if len(s.ReplicatedDisks()) > 0 {
		text.Labels = append(text.Labels, replicatedLabel)
	}
	return text
}

// Networks returns the cards as --network has given them.
func (s Spec) Networks() (list []string) {
	for _, c := range s.Cards {
		text := c.String()
		if at := slices.Index(s.cards, text); at >= 0 {
			text = s.given.Networks()[at]
		}
		list = append(list, text)
	}
	return list
}

// Edit returns the settings after a change of their text.
func (s Spec) Edit(change func(*client.Spec)) Spec {
	text := s.Text()
	change(&text)
	return Parse(text)
}

// MarshalJSON implements json.Marshaler.
func (s Spec) MarshalJSON() ([]byte, error) { return json.Marshal(s.Text()) }

// UnmarshalJSON implements json.Unmarshaler.
func (s *Spec) UnmarshalJSON(b []byte) error {
	var text client.Spec
	err := json.Unmarshal(b, &text)
	*s = Parse(text)
	return err
}
