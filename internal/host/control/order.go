// SPDX-License-Identifier: Apache-2.0

package control

import (
	"fmt"
	"net/url"
)

// Order is a change of its hardware or its disks that a primary can be asked for.
type Order interface {
	// Request returns the command and the arguments that the control socket reads.
	Request() (Command, url.Values)
}

// Do gives an order, and returns when the guest has the change, or when long work has begun.
func (c *Client) Do(o Order) error { return c.Command(o.Request()) }

// SetMemory asks the guest to run in so many bytes of its memory.
type SetMemory struct{ Bytes uint64 }

func (o SetMemory) Request() (Command, url.Values) {
	return CmdMemory, url.Values{"bytes": decimal(o.Bytes)}
}

// ResizeDisk makes the disk in a slot larger.
type ResizeDisk struct {
	Slot  int
	Bytes uint64
}

func (o ResizeDisk) Request() (Command, url.Values) {
	return CmdDiskResize, url.Values{"slot": decimal(o.Slot), "bytes": decimal(o.Bytes)}
}

// AttachDisk puts a disk into the empty drive in a slot.
type AttachDisk struct {
	Slot int
	Disk string
}

func (o AttachDisk) Request() (Command, url.Values) {
	return CmdDiskAttach, url.Values{"slot": decimal(o.Slot), "disk": {o.Disk}}
}

// DetachDisk takes the disk out of a slot's drive.
type DetachDisk struct{ Slot int }

func (o DetachDisk) Request() (Command, url.Values) {
	return CmdDiskDetach, url.Values{"slot": decimal(o.Slot)}
}

// CheckDrive changes nothing. It is refused unless the drive holds Disk.
type CheckDrive struct {
	Slot int
	Disk string
}

func (o CheckDrive) Request() (Command, url.Values) {
	return CmdDriveCheck, url.Values{"slot": decimal(o.Slot), "disk": {o.Disk}}
}

// MoveDisk begins to move the disk in a slot, and Status shows its progress. The move ends with Client.SettleDisk,
// once the VM would be started with the new disk, or with CancelMove before the disk is copied.
type MoveDisk struct {
	Slot int
	To   string
}

func (o MoveDisk) Request() (Command, url.Values) {
	return CmdDiskMove, url.Values{"slot": decimal(o.Slot), "disk": {o.To}}
}

// CancelMove gives up the move of a disk.
type CancelMove struct{}

func (CancelMove) Request() (Command, url.Values) { return CmdDiskStay, nil }

// TakeSnapshot begins a snapshot, whose number is the time in milliseconds. The backup takes it if there is one, and shows it in its Status.
type TakeSnapshot struct{ Number uint64 }

func (o TakeSnapshot) Request() (Command, url.Values) {
	return CmdSnapshot, url.Values{"number": decimal(o.Number)}
}

// InsertDisc puts a disc into a CD-ROM drive.
type InsertDisc struct {
	Drive int
	Disc  string // its path, or in a cluster its checksum
}

func (o InsertDisc) Request() (Command, url.Values) {
	return CmdCDROMInsert, url.Values{"drive": decimal(o.Drive), "disk": {o.Disc}}
}

// EjectDisc empties a CD-ROM drive.
type EjectDisc struct{ Drive int }

func (o EjectDisc) Request() (Command, url.Values) {
	return CmdCDROMEject, url.Values{"drive": decimal(o.Drive)}
}

// VerifyDisks begins to compare the copies of the replicated disks.
type VerifyDisks struct {
	Rate   uint64 // in bytes a second, or 0 for the default
	Prefer string // the token of the copy that wins where the checksums can't decide
}

func (o VerifyDisks) Request() (Command, url.Values) {
	return CmdDiskVerify, url.Values{"bytes": decimal(o.Rate), "prefer": {o.Prefer}}
}

// StopVerifying aborts that comparison.
type StopVerifying struct{}

func (StopVerifying) Request() (Command, url.Values) { return CmdDiskVerifyStop, nil }

// SetLink takes the link of a network card down, or brings it up.
type SetLink struct {
	Card int
	Down bool
}

func (o SetLink) Request() (Command, url.Values) {
	if o.Down {
		return CmdLinkDown, url.Values{"card": decimal(o.Card)}
	}
	return CmdLinkUp, url.Values{"card": decimal(o.Card)}
}

func decimal[N int | uint64](n N) []string { return []string{fmt.Sprint(n)} }
