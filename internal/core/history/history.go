// SPDX-License-Identifier: Apache-2.0

// Package history is what a copy of a VM contributes to the VM's archive: its log in chunks, and the messages
// with which its daemon fetches those and takes bases.
//
// Every copy keeps its recent log, but only the primary sends it, and only as far as all backups have it. So
// the archive never gets an entry that a failover discards, and a new primary can send what the old one could not.
//
//	daemon                           replica
//	Follow                      ──►  keeps the log from now on
//	                            ◄──  Entries, Entries, …
//	Forget                      ──►  drops what the archive has
//	Read                        ──►  reads a disk, in order with the guest's requests
//	                            ◄──  Blocks
//	Take: the blocks still due  ──►  adds those written since, and reads all at one step
//	                            ◄──  Begun; Head, Pages, State and Blocks in any order; Taken
//	Named                       ──►  replicated disks remember what is written from that step on
//	Changes, after a start      ──►
//	                            ◄──  Changed, for each disk that remembers
//
// The daemon copies a disk in rounds while the guest writes to it, until few blocks are left for Take.
package history

import (
	"tandem/internal/machine/event"
)

// Millis is a Unix time in milliseconds.
type Millis uint64

// Kind says what a Message is. Its values are part of the protocol between a daemon and an older replica.
type Kind uint8

// The messages of a daemon.
const (
	Follow  Kind = iota + 1 // send all of the log that is kept, and then the rest
	Stop                    // the VM has no archive any more
	Forget                  // the entries up to Seq are safe
	Read                    // Data is a list of one Extent, of at most MaxRead blocks
	Take                    // Data lists the blocks that the base lacks, as of the entries up to Seq
	Cancel                  // give up the base
	Changes                 // Data is the Names of a base: list what was written since
	Named                   // the base is stored, and Data is its Names
)

// The messages of a replica. All but Entries repeat the Base of the request.
const (
	Entries    Kind = iota + 16 // Data is a Chunk
	Blocks                      // Data is the content of the disk in Slot, from the byte At on
	Begun                       // the base has the entries up to Seq and stands at the step At; Data is a Shape
	Head                        // Data continues what a machine's snapshot has before its pages
	Pages                       // Data is pages that are not zero, each after its number in 4 bytes
	State                       // Data continues what the snapshot has after its pages
	Taken                       // the base is complete, and exact once the entries up to Seq are applied to it
	Busy                        // too many blocks are left, or the machine can't be saved just now
	Failed                      // Data says why the base was given up
	Changed                     // Data lists all blocks of the disk in Slot that may differ from the base that Changes named
	Unreadable                  // the next Blocks have zeros for the sector at the byte At of the disk in Slot
)

// Message is what a replica and its daemon send each other.
type Message struct {
	Kind Kind
	Slot event.DeviceID
	Base uint32 // numbers the daemon's attempts to take a base
	Seq  event.Seq
	At   uint64
	Data []byte
}

// Limits, in blocks except for MaxData.
const (
	MaxRead = 16
	MaxTake = 1024
	MaxData = 32 << 20 // bytes of a Message
)
