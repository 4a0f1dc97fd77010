// SPDX-License-Identifier: Apache-2.0

// Package rewind makes a moment of a VM from its archive.
//
// A Job reads the archive, and a Replay executes the log. A replay runs the guest's code, so it is a confined process of its
// own, which has neither the archive's key nor its credentials:
//
//	archive ─► Job ── the base's machine and the log, as a recording ──► Replay ──► a snapshot, a recording, or files
//	            │ ◄── which blocks it is about to use ───────────────────  │
//	            └───────────► a sparse file for each disk ◄────────────────┘
//
// # Why does versions compare bases, although the log lists the blocks that were written?
//
// A file's change goes through the journal, which a busy guest writes every second, so that list rules out little. It
// is also spread over all segments. An inode's time of change only grows, so if it is equal in two bases, the file has
// not changed between them. A week can therefore be searched by reading a few bases. Only a replay has the content of a
// write: a database writes far more than its log has.
//
// # Why does versions take longer than 30 seconds when it must replay?
//
// It then needs the guest's memory, and up to 90 seconds of its execution. Only more frequent bases would shorten that.
// Bases make up 97 % of a busy archive, so halving a rare wait would add much to what every VM uploads and stores, all
// day.
package rewind

import (
	"encoding/json"

	"tandem/client"
	"tandem/internal/core/history"
	"tandem/internal/image/guestfiles"
	"tandem/internal/machine/event"
)

// Goal is what a replay is for.
type Goal string

// The goals.
const (
	ForSnapshot  Goal = "snapshot"
	ForProof     Goal = "proof"
	ForFiles     Goal = "files" // which it serves from the disks, without a machine
	ForRecording Goal = "recording"
	ForVersions  Goal = "versions"
	ForLook      Goal = "look" // at a path in the base, without its machine
	ForCopy      Goal = "copy"
)

// Task is what a Job tells its Replay.
type Task struct {
	Goal   Goal             `json:"goal"`
	Slots  []event.DeviceID `json:"slots"`           // of the disks, in the order of their descriptors
	Sizes  []uint64         `json:"sizes"`           // of those in the base
	Memory uint64           `json:"memory"`          // of the guest
	KVM    bool             `json:"kvm,omitempty"`   // a copy needs it
	Saves  bool             `json:"saves,omitempty"` // a copy first saves its machine, for the next one of a search
	From   event.Seq        `json:"from,omitempty"`  // a recording begins after this entry
	Path   client.GuestName `json:"path,omitempty"`  // of a file
	Disk   *int             `json:"disk,omitempty"`  // the only slot on which to look for it

	Volume   string              `json:"volume,omitempty"` // the only file system to serve
	Greeting guestfiles.Greeting `json:"greeting,omitzero"`

	// The stretch in which the versions of a file are listed.
	Since history.Millis `json:"since,omitempty"`
	Until history.Millis `json:"until,omitempty"`
	Final *PathState     `json:"final,omitempty"` // the replay can end once it has seen this
}

// JSON returns the argument of a Replay's process.
func (t Task) JSON() string {
	text, _ := json.Marshal(t) // it has nothing that could fail
	return string(text)
}

// Result is what a Replay has found.
type Result struct {
	Error    string    `json:"error,omitempty"`
	Full     bool      `json:"full,omitempty"`     // the error is a lack of space
	Diverged bool      `json:"diverged,omitempty"` // the error is a difference from the log
	Checks   int       `json:"checks"`             // hashes that were equal
	Checked  event.Seq `json:"checked"`            // the entry of the last one

	Off       bool                   `json:"off,omitempty"`       // the VM had ended
	Disks     [event.MaxSlots]uint64 `json:"disks"`               // their sizes
	Variables []byte                 `json:"variables,omitempty"` // the UEFI flash
	State     PathState              `json:"state,omitzero"`      // of a look

	// Where the machine of a copy was saved, if it was.
	Seq  event.Seq  `json:"seq,omitempty"`
	Step event.Step `json:"step,omitempty"`
}

// The descriptors of a Replay's process, after the standard ones. It reads the recording from its standard input, and writes
// the Result to its standard output. Some goals have one more after those of the disks, and a copy then has its network.
const (
	needsFD = 3 + iota
	outputFD
	firstDiskFD
)

// need asks the Job to make a range of a disk's file ready for a use, with the content of the base if that matters. The answer is one byte.
type need struct {
	Slot           event.DeviceID
	Use            use
	Offset, Length uint64
}

// use is what a replay is about to do with a range.
type use uint8

const (
	reads use = iota
	writes
	erases
	leavesLog // it has no range: from now on the disks differ from the history
	fetches   // the answer is the bytes of the range, which are not put into the file
)
