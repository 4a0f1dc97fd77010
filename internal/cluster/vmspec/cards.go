// SPDX-License-Identifier: Apache-2.0

package vmspec

import (
	"fmt"
	"slices"

	"tandem/client"
	"tandem/internal/host/nic"
	"tandem/internal/host/route"
	"tandem/internal/image"
	"tandem/internal/machine/catalog"
	"tandem/internal/machine/core"
	"tandem/internal/machine/event"
)

const cardsHelp = "; append ',mac=ADDRESS' or ',vlan=ID' to choose these, ',model=e1000e' for an x86-64 guest without virtio drivers, or ',link=down'; repeat the flag for more network cards"

// Cards returns the network cards of a Spec that was checked.
func Cards(s client.Spec) []nic.Card { return nic.Cards(s.Networks()) }

// FirstCard returns the card through which commands reach the guest. It has no cable if the VM has no card.
func FirstCard(s client.Spec) nic.Card {
	if cards := Cards(s); len(cards) > 0 {
		return cards[0]
	}
	return nic.Card{}
}

// Paths lists the switches, bridges and uplinks of a VM's cards, each once.
func Paths(s client.Spec) (list []nic.Path) {
	for _, c := range Cards(s) {
		for _, p := range c.Network().Paths() {
			if !slices.ContainsFunc(list, func(other nic.Path) bool { return other.Kind == p.Kind && other.Name == p.Name }) {
				list = append(list, p)
			}
		}
	}
	return list
}

// Route returns the settings of a VM's routed card, if it has one.
func Route(s client.Spec) (route.Config, bool) {
	for _, c := range Cards(s) {
		if cfg, ok := c.Route(); ok {
			return cfg, true
		}
	}
	return route.Config{}, false
}

// Slots returns how many devices a cluster's VM can have. One whose architecture is not known yet counts as a PC.
func Slots(s client.Spec) int {
	if s.Arch != string(image.AMD64) && s.Pins != nil {
		return core.Slots
	}
	return event.MaxSlots
}

// FreeSlots returns how many more devices the VM can have. It is negative if the VM has too many.
func FreeSlots(s client.Spec) int {
	free := Slots(s) - len(s.Disks) - len(s.Networks()) - 1 // the entropy source
	if s.Terminal == TerminalVirtio {
		free--
	}
	for _, drive := range s.CDROMs() {
		if *drive != "" {
			free--
		}
	}
	if s.Pins != nil && s.Pins.Seed != "" {
		free--
	}
	return free
}

// DefaultDrives returns the largest number of empty drives that a VM gets by default. With those it still fits into the slots that
// every machine has, and a slot is left for a network card.
func DefaultDrives(s client.Spec) int {
	if len(s.Networks()) == 0 {
		s.Network = "user"
	}
	return max(0, FreeSlots(s)-Slots(s)+core.Slots)
}

// NewDrive returns an empty drive on the bus of a VM's last disk.
func NewDrive(s client.Spec) client.Disk {
	drive := client.Disk(client.EmptyDrive)
	if len(s.Disks) == 0 {
		return drive
	}
	return drive.InPlaceOf(s.Disks[len(s.Disks)-1])
}

// TooManyDevices is the error for a VM that has some devices more than a machine has slots.
func TooManyDevices(excess int) error {
	return fmt.Errorf("too many devices: a VM has room for %d disks, drives, network cards and virtio consoles together, "+
		"or %d if it is for riscv64 or its machine version is before %d; leave out %d", event.MaxSlots-1, core.Slots-1, catalog.HardwareVersion, excess)
}

func checkNetwork(s *client.Spec) error {
	_, err := nic.ParseCards(append([]string{s.Network}, s.MoreNetworks...))
	return err
}

// repeated is the flag of a setting with More. Its first value replaces the default.
type repeated struct {
	value
	given bool
}

// Set implements pflag.Value.
func (r *repeated) Set(text string) error {
	if r.given {
		return value{r.rest(), r.spec}.Set(text)
	}
	r.given = true
	return r.value.Set(text)
}

// rest describes the field that holds the values after the first.
func (t Setting) rest() Setting {
	t.JSON, t.More = t.More, ""
	return t
}

// fields returns Settings with an entry of its own for each field that More names.
func fields() (all []Setting) {
	for _, t := range Settings {
		all = append(all, t)
		if t.More != "" {
			all = append(all, t.rest())
		}
	}
	return all
}
