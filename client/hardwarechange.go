// SPDX-License-Identifier: Apache-2.0

package client

import (
	"fmt"
	"slices"
	"strings"
)

// HardwareChange is a change of a VM that can be made while it runs. It is stored in the VM's record before anything else
// happens, and becomes part of the Spec once the guest has it.
type HardwareChange struct {
	ID      string     `json:"id" api:"optional"`
	Kind    ChangeKind `json:"kind" api:"optional"`
	Host    string     `json:"host" api:"optional"` // that has taken the request
	By      string     `json:"by,omitempty"`        // the token that has asked
	Request string     `json:"request,omitempty"`   // see VM.Requests

	Slot     int    `json:"slot" api:"optional"` // of a disk, or the number of a CD-ROM drive or a network card
	Disk     Disk   `json:"disk,omitempty"`      // that is attached, detached or resized
	Bytes    uint64 `json:"bytes,omitempty"`     // of that disk, or of memory
	New      bool   `json:"new,omitempty"`       // the disk is a replicated one that has to be created
	Returned bool   `json:"returned,omitempty"`  // see DiskChange
	File     string `json:"file,omitempty"`      // of a disc, or EmptyDrive
	Sum      string `json:"sum,omitempty"`       // that file's SHA-256
	Down     bool   `json:"down,omitempty"`      // of a link

	Holders []string `json:"-"` // of a disk that is detached: see DetachedDisk.Hosts

	Done   bool   `json:"done,omitempty"`
	Error  string `json:"error,omitempty"`  // why it was given up
	Status int    `json:"status,omitempty"` // of HTTP, that goes with Error
}

// ChangeKind says what a HardwareChange is about.
type ChangeKind string

// The kinds of change.
const (
	ChangeAttach ChangeKind = "attach"
	ChangeDetach ChangeKind = "detach"
	ChangeResize ChangeKind = "resize"
	ChangeDisc   ChangeKind = "disc"
	ChangeLink   ChangeKind = "link"
	ChangeMemory ChangeKind = "memory"
)

// Ended reports that there is nothing left to do.
func (c HardwareChange) Ended() bool { return c.Done || c.Error != "" }

// SwapsDisk reports whether the change puts a disk in or takes one out.
func (c HardwareChange) SwapsDisk() bool { return c.Kind == ChangeAttach || c.Kind == ChangeDetach }

func (c HardwareChange) String() string {
	switch c.Kind {
	case ChangeAttach:
		address, _, _ := strings.Cut(string(c.Disk), ",")
		return fmt.Sprintf("attach disk %d %s", c.Slot, address)
	case ChangeDetach:
		return fmt.Sprintf("detach disk %d", c.Slot)
	case ChangeResize:
		return fmt.Sprintf("disk %d: %d bytes", c.Slot, c.Bytes)
	case ChangeMemory:
		return fmt.Sprintf("memory: %d bytes", c.Bytes)
	case ChangeDisc:
		if c.Sum == "" {
			return fmt.Sprintf("CD-ROM drive %d: eject", c.Slot)
		}
		return fmt.Sprintf("CD-ROM drive %d: insert %.12s", c.Slot, c.Sum)
	case ChangeLink:
		if c.Down {
			return fmt.Sprintf("network card %d: link-down", c.Slot)
		}
		return fmt.Sprintf("network card %d: link-up", c.Slot)
	}
	return string(c.Kind)
}

// keptChanges is how many changes a VM's record remembers, so that whoever has asked for one finds its outcome.
const keptChanges = 8

// PendingChange returns the change that is being made. There is at most one.
func (v VMRecord) PendingChange() (HardwareChange, bool) {
	if n := len(v.HardwareChanges); n > 0 && !v.HardwareChanges[n-1].Ended() {
		return v.HardwareChanges[n-1], true
	}
	return HardwareChange{}, false
}

// PutChange adds a change to the VM's record, or replaces the one with its ID.
func (v *VMRecord) PutChange(c HardwareChange) {
	others := slices.DeleteFunc(slices.Clone(v.HardwareChanges), func(other HardwareChange) bool { return other.ID == c.ID })
	v.HardwareChanges = append(others[max(0, len(others)-keptChanges+1):], c)
}
