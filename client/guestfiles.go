// SPDX-License-Identifier: Apache-2.0

package client

import (
	"context"
	"fmt"
	"net"
	"net/url"
	"strconv"
	"strings"
	"time"
	"unicode/utf8"
)

// GuestName is a name or a path in a guest. It may have any bytes. As text, a backslash is doubled, and whatever is not printable UTF-8
// is escaped as in a string of Go, such as M\xfcller.
type GuestName string

func (n GuestName) String() string {
	quoted := strconv.Quote(string(n))
	return strings.ReplaceAll(quoted[1:len(quoted)-1], `\"`, `"`)
}

// MarshalText implements encoding.TextMarshaler.
func (n GuestName) MarshalText() ([]byte, error) { return []byte(n.String()), nil }

// UnmarshalText implements encoding.TextUnmarshaler.
func (n *GuestName) UnmarshalText(text []byte) error {
	var name []byte
	for rest := string(text); rest != ""; {
		if rest[0] != '\\' {
			name, rest = append(name, rest[0]), rest[1:]
			continue
		}
		value, multibyte, tail, err := strconv.UnquoteChar(rest, 0)
		if err != nil {
			return fmt.Errorf("the name %.80q has an invalid escape", text)
		}
		if rest = tail; multibyte {
			name = utf8.AppendRune(name, value)
		} else {
			name = append(name, byte(value))
		}
	}
	*n = GuestName(name)
	return nil
}

// FileType is the kind of a GuestFile.
type FileType string

// The types. One that can't be read has none.
const (
	TypeFile        FileType = "file"
	TypeDirectory   FileType = "directory"
	TypeSymlink     FileType = "symlink"
	TypeFIFO        FileType = "fifo"
	TypeSocket      FileType = "socket"
	TypeCharDevice  FileType = "char-device"
	TypeBlockDevice FileType = "block-device"
)

// FileMode is the permissions of a file, with the set-uid, set-gid and sticky bits. As text it is octal.
type FileMode uint16

func (m FileMode) String() string { return fmt.Sprintf("%04o", uint16(m)) }

// MarshalText implements encoding.TextMarshaler.
func (m FileMode) MarshalText() ([]byte, error) { return []byte(m.String()), nil }

// UnmarshalText implements encoding.TextUnmarshaler.
func (m *FileMode) UnmarshalText(text []byte) error {
	bits, err := strconv.ParseUint(string(text), 8, 12)
	*m = FileMode(bits)
	return err
}

// GuestFile is a file of any type on a guest's disks.
type GuestFile struct {
	Name     GuestName `json:"name"` // A backslash is doubled, and what is not printable UTF-8 is escaped as in Go, such as M\xfcller.
	Type     FileType  `json:"type,omitempty"`
	Size     int64     `json:"size"`
	Mode     FileMode  `json:"mode"` // octal, such as 0644
	UID      uint32    `json:"uid" api:"int64"`
	GID      uint32    `json:"gid" api:"int64"`
	Owner    GuestName `json:"owner,omitempty"` // by the guest's /etc/passwd
	Group    GuestName `json:"group,omitempty"`
	Links    uint32    `json:"links" api:"int64"`
	Modified time.Time `json:"modified,omitzero"`
	Accessed time.Time `json:"accessed,omitzero"`
	Changed  time.Time `json:"changed,omitzero"`
	Target   GuestName `json:"target,omitempty"` // of a symbolic link
	Major    uint32    `json:"major,omitempty"`  // of a device
	Minor    uint32    `json:"minor,omitempty"`

	Warning string `json:"warning,omitempty"` // why the guest may have seen something else here
	Error   string `json:"error,omitempty"`   // why it can't be read
}

// GuestListing is a directory of a guest at a moment, or one file.
type GuestListing struct {
	Time     time.Time   `json:"time"`
	Path     GuestName   `json:"path"` // without symbolic links
	Type     FileType    `json:"type"` // of the path; unless it is a directory, it is the only file
	Files    []GuestFile `json:"files"`
	Warnings []string    `json:"warnings,omitempty"`
}

// FileView says which of a guest's file systems are read. The zero value follows the guest's fstab over all disks.
type FileView struct {
	Disk   *int   `json:"disk,omitempty"`   // the only disk to look at
	Volume string `json:"volume,omitempty"` // the only file system, which is then the root
}

func (f FileView) addTo(v url.Values) {
	if f.Disk != nil {
		v.Set("disk", strconv.Itoa(*f.Disk))
	}
	if f.Volume != "" {
		v.Set("volume", f.Volume)
	}
}

// ArchivedFiles serves the files of a moment for as long as the connection lasts. The OpenAPI document describes its protocol.
func (c *Client) ArchivedFiles(ctx context.Context, vm string, m Moment, view FileView) (net.Conn, error) {
	v := m.query()
	view.addTo(v)
	if id, chosen := ctx.Value(taskIDKey{}).(string); chosen {
		v.Set("task", id)
	}
	return c.upgrade(ctx, "/v1"+archivePath(vm, "/files?"+v.Encode()))
}
