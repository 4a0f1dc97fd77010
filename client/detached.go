// SPDX-License-Identifier: Apache-2.0

package client

import (
	"slices"
)

// DetachedDisk is a replicated disk that was taken out of its VM and may be attached again.
type DetachedDisk struct {
	Disk  string   `json:"disk"`
	Size  uint64   `json:"size"`
	Hosts []string `json:"hosts"` // the hosts whose copies were current when the disk was detached
}

// Keeps reports whether a disk, attached or detached, belongs to the VM, and the VM is not being deleted.
func (v VM) Keeps(disk string) bool {
	attached := slices.ContainsFunc(v.AllDisks(), func(d Disk) bool { return d.Address() == disk })
	return !v.Deleted && (attached || slices.ContainsFunc(v.Detached, func(d DetachedDisk) bool { return d.Disk == disk }))
}
