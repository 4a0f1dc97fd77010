// SPDX-License-Identifier: Apache-2.0

package vmspec

import (
	"cmp"
	"slices"

	"tandem/host/site"
	"tandem/image"
	"tandem/registry"
)

// Adopt gives a new VM the hardware of the machine that its image was imported from, except for the disks.
// It replaces cpus and memory only if open lists them, and the UUID and MAC addresses only where none is
// given. A card of the machine that has no --network has no cable. The caller must check the result.
func Adopt(s *registry.Spec, h image.Hardware, open []string) {
	if slices.Contains(open, "cpus") {
		s.CPUs = cmp.Or(h.CPUs, s.CPUs)
	}
	if slices.Contains(open, "memory") {
		s.Memory = cmp.Or(h.Memory, s.Memory)
	}
	s.UUID = cmp.Or(s.UUID, h.UUID)
	if len(h.MACs) == 0 {
		return
	}
	list := s.Networks()
	for i, mac := range h.MACs {
		if i == len(list) {
			list = append(list, "none")
		}
		if c, _ := site.ParseCard(list[i]); mac != "" && c.MAC == [6]byte{} {
			list[i] += ",mac=" + mac
		}
	}
	s.SetNetworks(list)
}
