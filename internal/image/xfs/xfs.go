// SPDX-License-Identifier: Apache-2.0

// Package xfs reads XFS file systems, versions 4 and 5, that others made.
//
//	inode number ─► allocation group, block, place ─► inode ─► its data, as one of
//	    bytes in the inode │ a list of extents │ a tree of extents
//
// A file system may be hostile: each read is bounded by the caller's limit, each walk by a
// count. Checksums are not verified, and the log is ignored except by Reader.Replayed.
//
// Format: "XFS Algorithms & Data Structures", 3rd edition. All numbers are big-endian.
package xfs

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"io"

	"tandem/internal/image/tree"
)

var be = binary.BigEndian

// ErrFormat is the kind of errors about what the disk says.
var ErrFormat = errors.New("not a readable XFS file system")

// Reader is an open file system.
type Reader struct {
	tree.FS
	dev    io.ReaderAt
	readAt tree.ReadFunc
	size   int64
	UUID   [16]byte
	Label  string

	block      int64 // bytes
	dirBlock   int64 // bytes
	inodeSize  int64
	groups     uint32
	perGroup   uint32 // blocks
	groupBits  uint   // of a block's number within its group
	inodeBits  uint   // of an inode's number within its block
	root       uint64
	v5, ftypes bool
}

// Features of version 5 that a reader must know: names with types, sparse inodes, another
// UUID for metadata, times after 2038, large counts of extents, and three that change nothing here.
const (
	featureTypes  = 1 << 0
	featureRepair = 1 << 4
	knownFeatures = 1<<9 - 1 - featureRepair
	v4Types       = 1 << 9  // features2
	v4More        = 1 << 15 // features2 counts
)

// Open reads the superblock of a file system of at most size bytes.
func Open(dev io.ReaderAt, size int64) (*Reader, error) {
	b := make([]byte, 512)
	if _, err := dev.ReadAt(b, 0); err != nil || string(b[:4]) != "XFSB" {
		return nil, fmt.Errorf("%w: it has no superblock", ErrFormat)
	}
	version := be.Uint16(b[100:])
	r := &Reader{dev: dev, size: size, Label: string(bytes.TrimRight(b[108:120], "\x00")), block: int64(be.Uint32(b[4:])), inodeSize: int64(be.Uint16(b[104:])),
		perGroup: be.Uint32(b[84:]), groups: be.Uint32(b[88:]), groupBits: uint(b[124]), inodeBits: uint(b[123]), root: be.Uint64(b[56:]),
		v5: version&15 == 5, ftypes: version&v4More != 0 && be.Uint32(b[200:])&v4Types != 0}
	r.FS, r.readAt = tree.FS{Format: "xfs", Root: r.Top}, tree.Bounded(dev, size, ErrFormat)
	copy(r.UUID[:], b[32:])
	if features := be.Uint32(b[216:]); r.v5 {
		if features&^knownFeatures != 0 {
			return nil, fmt.Errorf("%w: features %#x", ErrFormat, features&^knownFeatures)
		}
		r.ftypes = features&featureTypes != 0
	}
	r.dirBlock = r.block << min(b[192], 16)
	if v := version & 15; v != 4 && v != 5 || r.block < 512 || r.block > 64<<10 || r.block != 1<<b[120] || r.dirBlock > 64<<10 || r.inodeSize < 256 ||
		r.inodeSize > 2048 || r.inodeSize<<r.inodeBits != r.block || r.groupBits > 31 || r.perGroup == 0 || uint64(r.perGroup) > 1<<r.groupBits || r.groups == 0 {
		return nil, fmt.Errorf("%w: version %d, blocks of %d bytes, inodes of %d", ErrFormat, v, r.block, r.inodeSize)
	}
	return r, nil
}

// inode is one as it lies on the disk.
type inode []byte

func (n inode) format() uint8 { return n[5] }
func (n inode) size() int64   { return int64(be.Uint64(n[56:])) }

func (n inode) coreSize() int {
	if n[4] == 3 {
		return 176
	}
	return 100
}

// fork is the part of the inode that holds its data or says where they are.
func (n inode) fork() []byte {
	start, end := n.coreSize(), len(n)
	if at := start + 8*int(n[82]); n[82] != 0 && at < end {
		end = at
	}
	return n[start:end]
}

// extentCount is the number of extents that are listed in the inode.
func (n inode) extentCount() uint64 {
	if n.has(largeCounts) {
		return be.Uint64(n[24:])
	}
	return uint64(be.Uint32(n[76:]))
}

func (r *Reader) inode(number uint64) (inode, error) {
	place := number & (1<<r.inodeBits - 1)
	at, err := r.offset(number >> r.inodeBits)
	if err != nil {
		return nil, fmt.Errorf("inode %d: %w", number, err)
	}
	n := make(inode, r.inodeSize)
	if err := r.readAt(n, at+int64(place)*r.inodeSize); err != nil {
		return nil, err
	}
	if string(n[:2]) != "IN" {
		return nil, fmt.Errorf("%w: no inode %d", ErrFormat, number)
	}
	return n, nil
}

// offset is where a block begins, whose number has its group in the upper bits.
func (r *Reader) offset(block uint64) (int64, error) {
	group, in := block>>r.groupBits, block&(1<<r.groupBits-1)
	if group >= uint64(r.groups) || in >= uint64(r.perGroup) {
		return 0, fmt.Errorf("%w: block %d", ErrFormat, block)
	}
	return int64(group*uint64(r.perGroup)+in) * r.block, nil
}
