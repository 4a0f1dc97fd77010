// SPDX-License-Identifier: Apache-2.0

package site

import (
	"path/filepath"

	"tandem/internal/host/confine"
	"tandem/internal/host/volume"
	"tandem/internal/services/filedisk"
)

// Needs are what the site's methods may open at any later time. Disks that are open
// already, and taps, are not among it.
func (s *Site) Needs() (n confine.Needs) {
	n.Write = appendSome(appendSome(n.Write, s.cfg.Snapshots), string(s.cfg.Disks))
	n.Ioctls = []uint32{filedisk.ExtentsIoctl}
	for i, slot := range s.cfg.Slots {
		n.Names = n.Names || slot.Drive // which may get a disk from a store
		volume.Of(slot.Disk).Need(&n)
		switch {
		case slot.Discs != nil:
			n.Read = append(n.Read, slot.Discs.reads()...)
		case slot.ReadOnly:
			n.Read = append(n.Read, slot.Disk)
		case slot.Mode.Own(): // and the mark beside it
			n.Write = append(n.Write, filepath.Dir(slot.Disk))
		}
		s.plugIn(i).need(&n)
	}
	return n
}

func appendSome(list []string, s string) []string {
	if s == "" {
		return list
	}
	return append(list, s)
}
