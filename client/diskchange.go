// SPDX-License-Identifier: Apache-2.0

package client

import (
	"slices"
	"time"
)

// DiskChange records that a disk was attached, detached or moved. Drives are reused and addresses
// change, so a restore needs this history to find the disks that a snapshot was taken of.
type DiskChange struct {
	At   time.Time `json:"at"`
	Slot int       `json:"slot"`
	Old  string    `json:"old,omitempty"` // the address before; absent if the disk was attached
	New  string    `json:"new,omitempty"` // the address afterwards; absent if the disk was detached
	// Returned says that an attached disk is one that was detached from this VM, with its data.
	Returned bool `json:"returned,omitempty"`
}

// maxDiskChanges bounds the history in a VM's record.
const maxDiskChanges = 64

// NoteDiskChange adds a change to the VM's history.
func (v *VMRecord) NoteDiskChange(c DiskChange) {
	for _, earlier := range slices.Backward(v.DiskChanges) {
		if c.Returned && earlier.Old == c.New {
			c.Returned = earlier.New == "" // what a move has left behind is a different disk
			break
		}
	}
	kept := v.DiskChanges[max(0, len(v.DiskChanges)-maxDiskChanges+1):]
	v.DiskChanges = append(slices.Clone(kept), c)
}
