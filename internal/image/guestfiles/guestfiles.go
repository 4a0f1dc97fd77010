// SPDX-License-Identifier: Apache-2.0

// Package guestfiles reads the files on a guest's disks through a connection, and copies and compares them.
//
// The disks are hostile, so only a confined process parses them (Serve), and a Client trusts none of its answers:
//
//	listings ◄─┐
//	a tree   ◄─┤
//	a tar    ◄─┼─ Client ◄── connection ──► Serve ──► boot.FileTree ──► the disks of a moment
//	a diff   ◄─┤
//	a mount  ◄─┘
//
// The server begins with a Greeting. Each request is a line of JSON, and so is each answer, after which its files follow as further
// lines, and then its bytes. A line with only an "error" ends the connection.
//
// # Why does one process serve all files of a moment?
//
// The disks are hostile, so only a confined process parses them. It answers four requests: stat, list, ranges and read.
// Listings, copies, tars, diffs, the mount and the dashboard are clients of those, and trust no answer. That process
// gets blocks from the archive without storing them, so a file may be larger than the local drive.
//
// # Why does tandem write tar headers itself?
//
// Go's archive/tar reads sparse files but can't write them, and a database's files often have holes.
package guestfiles

import (
	"time"

	"tandem/client"
)

// Greeting says which moment is served.
type Greeting struct {
	Time     time.Time `json:"time"`
	Branch   string    `json:"branch,omitempty"` // that finds the same moment again
	Warnings []string  `json:"warnings,omitempty"`
}

// File is a client.GuestFile with what a copy and a comparison need.
type File struct {
	client.GuestFile
	ID     ID      `json:"id"`
	Stamp  uint64  `json:"stamp,omitempty"` // see tree.Stamp
	Xattrs []Xattr `json:"xattrs,omitempty"`
}

// ID is the same for all names of a file within one mount.
type ID struct {
	Mount     int    `json:"mount"`
	Subvolume uint64 `json:"subvolume,omitempty"`
	Inode     uint64 `json:"inode,omitempty"` // 0 if the file has no identity
}

// Xattr is an extended attribute.
type Xattr struct {
	Name  client.GuestName `json:"name"`
	Value []byte           `json:"value"`
}

// Range is a part of a file that is no hole.
type Range struct{ Offset, Length int64 }

type operation string

const (
	opStat   operation = "stat"   // answers with the file at a path
	opList   operation = "list"   // with the files in a directory, in the order of their names
	opRead   operation = "read"   // with bytes of a regular file
	opRanges operation = "ranges" // with its Ranges, as pairs of little-endian numbers of 8 bytes
)

type request struct {
	Op     operation        `json:"op"`
	Path   client.GuestName `json:"path"`
	Follow bool             `json:"follow,omitempty"` // a symbolic link at the end of the path
	Xattrs bool             `json:"xattrs,omitempty"` // include those
	Offset int64            `json:"offset,omitempty"`
	Length int              `json:"length,omitempty"` // of a listing: how much memory it may take
}

type answer struct {
	Greeting
	Path    client.GuestName `json:"path,omitempty"` // without symbolic links
	Files   int              `json:"files,omitempty"`
	Bytes   int              `json:"bytes,omitempty"`
	Refusal string           `json:"refusal,omitempty"` // why this request has failed
	Missing bool             `json:"missing,omitempty"` // because the path does not exist
	Error   string           `json:"error,omitempty"`   // why the connection ends
}

const (
	maxRead   = 4 << 20
	maxLine   = 8 << 20
	maxPath   = 16 << 10
	rangeSize = 16
)
