// SPDX-License-Identifier: Apache-2.0

package site

import (
	"path/filepath"

	"tandem/internal/core/world"
	"tandem/internal/host/confine"
	"tandem/internal/host/nbd"
	"tandem/internal/services/filedisk"
)

// Needs are what the site's methods may open at any later time. Disks that are open
// already, and taps, are not among it.
func (s *Site) Needs() (n confine.Needs) {
	n.Write = appendSome(appendSome(n.Write, s.cfg.Snapshots), string(s.cfg.Disks))
	n.Ioctls = []uint32{filedisk.ExtentsIoctl}
	for i, slot := range s.cfg.Slots {
		n.Names = n.Names || slot.Drive || world.IsReplicated(slot.Disk) // which may move to a store
		if device, ok := Device(slot.Disk); ok {
			n.Devices, n.Ioctls = append(n.Devices, device), append(n.Ioctls, filedisk.ReserveIoctls()...)
		}
		switch {
		case slot.Discs != nil:
			n.Read = append(n.Read, slot.Discs.reads()...)
		case nbd.IsURL(slot.Disk):
			certificates, socket, host := nbd.Opens(slot.Disk)
			n.Read = appendSome(n.Read, certificates)
			n.Sockets = appendSome(n.Sockets, socket)
			n.Host(host)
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
