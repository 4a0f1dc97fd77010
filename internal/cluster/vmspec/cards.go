// SPDX-License-Identifier: Apache-2.0

package vmspec

import (
	"fmt"
	"slices"

	"tandem/client"
	"tandem/internal/host/nic"
	"tandem/internal/host/route"
	"tandem/internal/host/volume"
	"tandem/internal/image"
	"tandem/internal/machine/catalog"
	"tandem/internal/machine/core"
	"tandem/internal/machine/event"
)

const cardsHelp = "; append ',mac=ADDRESS' or ',vlan=ID' to choose these, ',model=e1000e' for an x86-64 guest without virtio drivers, or ',link=down'; repeat the flag for more network cards"

// HasCard reports whether the VM has a card of some kind.
func (s Spec) HasCard(kind nic.Kind) bool {
	return slices.ContainsFunc(s.Cards, func(c nic.Card) bool { return c.Kind() == kind })
}

// FirstCard returns the card through which commands reach the guest. It has no cable if the VM has no card.
func (s Spec) FirstCard() nic.Card {
	if len(s.Cards) > 0 {
		return s.Cards[0]
	}
	return nic.Card{}
}

// Paths lists the switches, bridges and uplinks of a VM's cards, each once.
func (s Spec) Paths() (list []nic.Path) {
	for _, c := range s.Cards {
		for _, p := range c.Network().Paths() {
			if !slices.ContainsFunc(list, func(other nic.Path) bool { return other.Kind == p.Kind && other.Name == p.Name }) {
				list = append(list, p)
			}
		}
	}
	return list
}

// Route returns the settings of a VM's routed card, if it has one.
func (s Spec) Route() (route.Config, bool) {
	for _, c := range s.Cards {
		if cfg, ok := c.Route(); ok {
			return cfg, true
		}
	}
	return route.Config{}, false
}

// Slots returns how many devices a cluster's VM can have. One whose architecture is not known yet counts as a PC.
func (s Spec) Slots() int {
	if s.Arch != string(image.AMD64) && s.Pins != nil {
		return core.Slots
	}
	return event.MaxSlots
}

// FreeSlots returns how many more devices the VM can have. It is negative if the VM has too many.
func (s Spec) FreeSlots() int {
	free := s.Slots() - len(s.Disks) - len(s.Cards) - 1 // the entropy source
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
func (s Spec) DefaultDrives() int {
	if len(s.Cards) == 0 {
		s.Cards = []nic.Card{{}}
	}
	return max(0, s.FreeSlots()-s.Slots()+core.Slots)
}

// NewDrive returns an empty drive on the bus of a VM's last disk.
func (s Spec) NewDrive() volume.Disk { return volume.Disk{}.InPlaceOf(s.Disk(len(s.Disks)-1), 0) }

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
