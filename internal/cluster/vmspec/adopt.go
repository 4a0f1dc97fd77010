// SPDX-License-Identifier: Apache-2.0

package vmspec

import (
	"cmp"
	"slices"
	"strings"

	"tandem/client"
	"tandem/internal/host/nic"
	"tandem/internal/host/volume"
	"tandem/internal/image"
)

// Adopt gives a new VM the hardware of the machine that its image was imported from, except for the disks.
// It replaces cpus and memory only if open lists them, and the other settings only where none is
// given. If open lists check_commands, the image's checks are added to those that are given.
// A card of the machine that has no --network is disconnected. The caller must check the result.
func (s *Spec) Adopt(h image.Hardware, open []string) {
	*s = s.Edit(func(text *client.Spec) { adopt(text, h, open) })
}

func adopt(s *client.Spec, h image.Hardware, open []string) {
	if slices.Contains(open, "cpus") {
		s.CPUs = cmp.Or(h.CPUs, s.CPUs)
	}
	if slices.Contains(open, "memory") {
		s.Memory = cmp.Or(h.Memory, s.Memory)
	}
	s.UUID, s.SerialNumber = cmp.Or(s.UUID, h.UUID), cmp.Or(s.SerialNumber, h.Serial)
	if h.LocalTime {
		s.RTC = cmp.Or(s.RTC, h.TimeZone, RTCLocal)
	}
	if h.NoFreeze && s.GuestFreeze == nil {
		s.GuestFreeze = new(false)
	}
	if len(s.CheckCommands) == 0 || slices.Contains(open, "check_commands") {
		s.CheckCommands = withChecks(s.CheckCommands, h.CheckCommands)
	}
	list := s.Networks()
	for len(list) < len(h.MACs) {
		list = append(list, "none")
	}
	for i := range list {
		c, _ := nic.ParseCard(list[i])
		if i < len(h.MACs) && h.MACs[i] != "" && c.MAC == [6]byte{} {
			list[i] += ",mac=" + h.MACs[i]
		}
		if model := h.Card(i); model != image.Virtio && c.Model == "" {
			list[i] += ",model=" + string(model)
		}
		if slices.Contains(h.LinksDown, i) && !strings.Contains(list[i], ",link=") {
			list[i] += ",link=down"
		}
	}
	if len(list) > 0 {
		s.SetNetworks(list)
	}
}

// containersCheck is the name of the check that a Compose guest gets from its image.
const containersCheck = "containers"

// KeepImageCheck returns new check commands for a VM, and among them the check that the VM had from its image.
func KeepImageCheck(given, old []string) []string {
	return withChecks(given, slices.DeleteFunc(slices.Clone(old), func(text string) bool {
		c, err := ParseCheckCommand(text)
		return err != nil || c.Name != containersCheck
	}))
}

// withChecks adds check commands to a list, except those whose name the list has.
func withChecks(list, more []string) []string {
	name := func(text string) string { c, _ := ParseCheckCommand(text); return c.Name } // the caller's validation reports an error
	for _, text := range more {
		if !slices.ContainsFunc(list, func(own string) bool { return name(own) == name(text) }) {
			list = append(slices.Clip(list), text)
		}
	}
	return list
}

// OnBuses returns a VM's disks with the buses of its image wherever none is given.
func OnBuses(disks []volume.Disk, h image.Hardware) []volume.Disk {
	disks = slices.Clone(disks)
	for i, d := range disks {
		if h.Bus(i) != image.Virtio {
			disks[i] = d.OnBus(string(h.Bus(i)))
		}
	}
	return disks
}
