// SPDX-License-Identifier: Apache-2.0

package client

import (
	"fmt"
	"time"
)

// DataKind says what was verified.
type DataKind string

// The kinds.
const (
	DiskData     DataKind = "disk"     // a server's copy of a replicated disk, while no VM uses it
	SnapshotData DataKind = "snapshot" // a server's copy of a snapshot
	StoreData    DataKind = "store"    // a disk on a store
)

// Damage is what a verification has found in one copy of a disk or a snapshot. A sector has 512 bytes.
type Damage struct {
	Kind  DataKind  `json:"kind" jsonschema:"enum=disk,enum=snapshot,enum=store"`
	VM    string    `json:"vm,omitempty"`
	Name  string    `json:"name"`  // the disk's address, the snapshot's name or the export
	Where string    `json:"where"` // the host, or the store's address
	Found time.Time `json:"found,omitzero"`

	Repaired  bool   `json:"repaired,omitempty"` // completely, from another host
	Sectors   uint64 `json:"sectors,omitempty"`  // of a disk
	FirstByte uint64 `json:"first_byte,omitempty"`
	Detail    string `json:"detail,omitempty"`
}

// Title names the copy.
func (d Damage) Title() string {
	switch d.Kind {
	case SnapshotData:
		return "the snapshot " + d.Name + " on " + d.Where
	case StoreData:
		return "the disk " + d.Name + " on the store " + d.Where
	}
	return "the disk " + d.Name + " on " + d.Where
}

// Summary says what has happened to the copy.
func (d Damage) Summary() string {
	if d.Repaired {
		return d.Title() + " was damaged, and is repaired"
	}
	return d.Title() + " is damaged"
}

// Evidence says where the damage is.
func (d Damage) Evidence() string {
	if d.Sectors == 0 {
		return d.Detail
	}
	return Joined(fmt.Sprintf("damaged sectors: %d, the first at byte %d", d.Sectors, d.FirstByte), d.Detail)
}

func (d Damage) String() string { return d.Summary() + " (" + d.Evidence() + ")" }
