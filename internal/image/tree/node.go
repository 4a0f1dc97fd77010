// SPDX-License-Identifier: Apache-2.0

package tree

import (
	"encoding/binary"
	"errors"
	"io"
	"sort"
	"time"
)

// Node is a file of any kind in a file system.
type Node interface {
	Info() Info
	// Entries lists a directory in any order, without "." and "..".
	Entries() ([]Entry, error)
	// Target returns where a symbolic link leads.
	Target() (string, error)
	// Extents returns the parts of a regular file that are not holes. Use ContentOf, which checks them.
	Extents() ([]Extent, error)
	// Xattrs returns the extended attributes as Linux shows them.
	Xattrs() ([]Xattr, error)
}

// Limits of one Node.
const (
	MaxEntries   = 1 << 22
	MaxDirectory = 256 << 20 // bytes
	MaxExtents   = 1 << 23
	MaxXattrs    = 1 << 20 // bytes of all names and values
)

// Errors for a Node beyond its limits.
var (
	ErrEntries = errors.New("the directory has more than 4 million names")
	ErrExtents = errors.New("the file has more than 8 million pieces")
	ErrXattrs  = errors.New("the extended attributes are damaged, or have more than 1 MiB")
)

// Kind is the part of a mode that tells files, directories and the like apart.
type Kind uint32

// The kinds, as in all Unixes.
const (
	FIFO        Kind = 0x1000
	CharDevice  Kind = 0x2000
	Directory   Kind = 0x4000
	BlockDevice Kind = 0x6000
	Regular     Kind = 0x8000
	Symlink     Kind = 0xA000
	Socket      Kind = 0xC000
)

// Info is what stat(2) says of a Node.
type Info struct {
	Subvolume, Inode            uint64 // identify it in its file system; a file on FAT has neither
	Mode                        uint32 // with the Kind
	Links, UID, GID             uint32
	Size                        int64
	Accessed, Modified, Changed time.Time
	Major, Minor                uint32 // of a device
	Stamp                       Stamp  // 0 if the file system does not record changes
}

// Kind returns the kind of the file.
func (i Info) Kind() Kind { return Kind(i.Mode & 0xF000) }

// Entry is a name in a directory.
type Entry struct {
	Name string
	Open func() (Node, error)
}

// Xattr is an extended attribute.
type Xattr struct {
	Name  string
	Value []byte
}

// The attributes that hold access control lists.
const (
	AccessACL  = "system.posix_acl_access"
	DefaultACL = "system.posix_acl_default"
)

// ACL is an access control list in the form that Linux gives it in an extended attribute.
type ACL []byte

// NewACL returns a list without entries.
func NewACL() ACL { return ACL{2, 0, 0, 0} }

// NamesID reports whether the entries with a tag are for one user or group.
func NamesID(tag uint16) bool { return tag == 0x2 || tag == 0x8 }

// With adds an entry.
func (a ACL) With(tag, permissions uint16, id uint32) ACL {
	if !NamesID(tag) {
		id = ^uint32(0)
	}
	le := binary.LittleEndian
	return le.AppendUint32(le.AppendUint16(le.AppendUint16(a, tag), permissions), id)
}

// Extent is a part of a file whose bytes are at some offset of a source.
type Extent struct {
	Offset, Length int64 // in the file
	Source         io.ReaderAt
	At             int64
}

// End returns the offset after the Extent.
func (e Extent) End() int64 { return e.Offset + e.Length }

// Content is the bytes of a regular file.
type Content struct {
	Size    int64
	Extents []Extent // in order, and within the size
}

var errOverlap = errors.New("the file's size or its list of blocks is damaged")

// ContentOf finds the bytes of a regular file, without reading them.
func ContentOf(n Node) (*Content, error) {
	c := &Content{Size: n.Info().Size}
	list, err := n.Extents()
	if err != nil {
		return nil, err
	}
	if c.Size < 0 {
		return nil, errOverlap
	}
	c.Extents = list[:0]
	end := int64(0)
	for _, e := range list {
		if e.Offset >= c.Size || e.Length == 0 {
			continue
		}
		if e.Offset < end || e.Length < 0 {
			return nil, errOverlap
		}
		e.Length = min(e.Length, c.Size-e.Offset)
		c.Extents, end = append(c.Extents, e), e.End()
	}
	return c, nil
}

// ReadAt implements io.ReaderAt.
func (c *Content) ReadAt(b []byte, at int64) (n int, err error) {
	if at < 0 || at > c.Size {
		return 0, io.EOF
	}
	if int64(len(b)) > c.Size-at {
		b, err = b[:c.Size-at], io.EOF
	}
	clear(b)
	end := at + int64(len(b))
	first := sort.Search(len(c.Extents), func(i int) bool { return c.Extents[i].End() > at })
	for _, e := range c.Extents[first:] {
		from, to := max(e.Offset, at), min(e.End(), end)
		if from >= to {
			break
		}
		if _, err := e.Source.ReadAt(b[from-at:to-at], e.At+from-e.Offset); err != nil {
			return 0, err
		}
	}
	return len(b), err
}

// ReadFunc is a Source that fills all of a buffer, or fails.
type ReadFunc func(b []byte, at int64) error

// ReadAt implements io.ReaderAt.
func (f ReadFunc) ReadAt(b []byte, at int64) (int, error) {
	if err := f(b, at); err != nil {
		return 0, err
	}
	return len(b), nil
}

// Append adds an Extent to a list whose extents all have the same Source, and joins it with the last one if it continues that.
func Append(list []Extent, e Extent) ([]Extent, error) {
	if len(list) > 0 {
		switch last := &list[len(list)-1]; {
		case e.Offset < last.End():
			return nil, errOverlap
		case e.Offset == last.End() && e.At == last.At+last.Length:
			last.Length += e.Length
			return list, nil
		}
	}
	if len(list) >= MaxExtents {
		return nil, ErrExtents
	}
	return append(list, e), nil
}

// EmptyDirectory is a Node that stands in for a directory which is not on a disk.
type EmptyDirectory struct{}

// Info implements Node.
func (EmptyDirectory) Info() Info {
	return Info{Mode: uint32(Directory) | 0o755, Links: 1, Accessed: time.Unix(0, 0), Modified: time.Unix(0, 0), Changed: time.Unix(0, 0), Stamp: 1}
}

// Entries implements Node.
func (EmptyDirectory) Entries() ([]Entry, error) { return nil, nil }

// Target implements Node.
func (EmptyDirectory) Target() (string, error) { return "", nil }

// Extents implements Node.
func (EmptyDirectory) Extents() ([]Extent, error) { return nil, nil }

// Xattrs implements Node.
func (EmptyDirectory) Xattrs() ([]Xattr, error) { return nil, nil }
