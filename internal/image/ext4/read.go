// SPDX-License-Identifier: Apache-2.0

package ext4

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"strings"

	"tandem/internal/image/tree"
)

// Reader reads an ext2, ext3 or ext4 file system that others made. It may be
// hostile: every read is bounded by the caller's limit, every walk by a count.
// Checksums are not verified, and a journal that was not replayed is ignored.
type Reader struct {
	tree.FS
	dev        io.ReaderAt
	readAt     tree.ReadFunc
	size       int64
	block      int64
	inodeSize  int64
	perGroup   uint32 // inodes
	inodes     uint32
	groups     uint64
	descSize   int64
	descs      int64 // offset of the group descriptors
	meta       metaGroups
	Label      string
	UUID       [16]byte
	Mounted    bool   // ever, to be written to
	MountPoint string // where Linux last mounted it, if that is known
	unreplayed bool
}

// Incompatible features that a reader must know.
const (
	needsRecovery = 0x4
	knownIncompat = 0x2 | needsRecovery | metaBG | 0x40 | 0x80 | 0x100 | 0x200 | 0x400 | 0x2000 | 0x4000 | 0x10000 | 0x20000
	wide          = 0x80 // 64-bit: descriptors of a size of their own
	flagEncrypted = 0x800
	flagInline    = 0x10000000
	maxTreeDepth  = 5
)

// ErrFormat is the kind of errors about what the disk says.
var ErrFormat = errors.New("not a readable ext4 file system")

// OpenReader reads the superblock of a file system of at most size bytes.
func OpenReader(dev io.ReaderAt, size int64) (*Reader, error) {
	b := make([]byte, 1024)
	if _, err := dev.ReadAt(b, 1024); err != nil || le.Uint16(b[0x38:]) != superMagic {
		return nil, fmt.Errorf("%w: it has no superblock", ErrFormat)
	}
	incompat, shift := le.Uint32(b[0x60:]), le.Uint32(b[0x18:])
	if incompat&^knownIncompat != 0 || shift > 6 {
		return nil, fmt.Errorf("%w: features %#x, blocks of 1024<<%d bytes", ErrFormat, incompat&^knownIncompat, shift)
	}
	r := &Reader{dev: dev, size: size, block: 1024 << shift, inodeSize: 128, perGroup: le.Uint32(b[0x28:]), inodes: le.Uint32(b),
		descSize: descSize, Label: string(bytes.TrimRight(b[0x78:0x88], "\x00")), Mounted: le.Uint32(b[0x2C:]) != 0, unreplayed: incompat&needsRecovery != 0}
	r.FS, r.readAt = tree.FS{Format: "ext4", Root: r.Top}, tree.Bounded(dev, size, ErrFormat)
	copy(r.UUID[:], b[0x68:])
	r.MountPoint, _, _ = strings.Cut(string(b[0x88:0xC8]), "\x00")
	if le.Uint32(b[0x4C:]) > 0 {
		r.inodeSize = int64(le.Uint16(b[0x58:]))
	}
	if incompat&wide != 0 {
		r.descSize = int64(le.Uint16(b[0xFE:]))
	}
	blocks := uint64(le.Uint32(b[0x04:]))
	if incompat&wide != 0 {
		blocks |= uint64(le.Uint32(b[0x150:])) << 32
	}
	perGroup := uint64(le.Uint32(b[0x20:]))
	if r.inodeSize < 128 || r.inodeSize > 4096 || r.descSize < 32 || r.descSize > 1024 || r.perGroup == 0 || perGroup == 0 || blocks == 0 {
		return nil, fmt.Errorf("%w: inodes of %d bytes, %d in a group", ErrFormat, r.inodeSize, r.perGroup)
	}
	r.groups = (blocks + perGroup - 1) / perGroup
	r.descs = (int64(le.Uint32(b[0x14:])) + 1) * r.block
	r.meta = readMetaGroups(b)
	return r, nil
}

// Unreplayed reports that the journal holds changes that are not in place yet.
func (r *Reader) Unreplayed() bool { return r.unreplayed }

// diskInode is an inode as it lies on the disk.
type diskInode []byte

func (n diskInode) kind() Kind    { return Kind(le.Uint16(n) & 0xF000) }
func (n diskInode) flags() uint32 { return le.Uint32(n[0x20:]) }
func (n diskInode) size() int64   { return int64(le.Uint32(n[4:])) | int64(le.Uint32(n[0x6C:]))<<32 }
func (n diskInode) data() []byte  { return n[0x28:][:60] }

func (r *Reader) inode(number uint32) (diskInode, error) {
	group, index := uint64(number-1)/uint64(r.perGroup), int64((number-1)%r.perGroup)
	if number == 0 || number > r.inodes || group >= r.groups {
		return nil, fmt.Errorf("%w: inode %d", ErrFormat, number)
	}
	d := make([]byte, r.descSize)
	if err := r.readAt(d, r.descriptorAt(group)); err != nil {
		return nil, err
	}
	table := uint64(le.Uint32(d[8:]))
	if r.descSize >= 64 {
		table |= uint64(le.Uint32(d[0x28:])) << 32
	}
	n := make(diskInode, r.inodeSize)
	at, err := r.offset(table)
	if err != nil {
		return nil, err
	}
	if err := r.readAt(n, at+index*r.inodeSize); err != nil {
		return nil, err
	}
	if n.flags()&(flagEncrypted|flagInline) != 0 {
		return nil, fmt.Errorf("%w: inode %d is encrypted or inline", ErrFormat, number)
	}
	return n, nil
}

// offset is where a block begins.
func (r *Reader) offset(block uint64) (int64, error) {
	if block == 0 || block >= uint64(r.size/r.block) {
		return 0, fmt.Errorf("%w: block %d", ErrFormat, block)
	}
	return int64(block) * r.block, nil
}
