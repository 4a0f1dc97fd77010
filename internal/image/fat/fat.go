// SPDX-License-Identifier: Apache-2.0

// Package fat reads FAT file systems, as firmware boots from them: FAT12, FAT16 and FAT32,
// with long names. One may be hostile: each read is bounded by the caller's limit, each
// chain of clusters by what it may hold.
//
// Format: Microsoft's "FAT32 File System Specification", 1.03.
package fat

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"strings"
	"unicode/utf16"

	"tandem/internal/image/tree"
)

var le = binary.LittleEndian

// ErrFormat is the kind of errors about what the disk says.
var ErrFormat = errors.New("not a readable FAT file system")

// Reader is an open file system.
type Reader struct {
	tree.FS
	readAt  tree.ReadFunc
	ID      uint32 // volume ID
	Label   string
	cluster int64 // bytes
	table   int64 // where the first FAT begins
	data    int64 // where cluster 2 begins
	count   uint32
	bits    int // of an entry of the FAT: 12, 16 or 32
	root    entry
}

const (
	maxDirectory = 4 << 20 // 65536 entries, and their long names
	maxSector    = 4096
)

// Open reads the boot sector of a file system of at most size bytes.
func Open(dev io.ReaderAt, size int64) (*Reader, error) {
	b := make([]byte, 512)
	if _, err := dev.ReadAt(b, 0); err != nil || b[510] != 0x55 || b[511] != 0xaa {
		return nil, fmt.Errorf("%w: it has no boot sector", ErrFormat)
	}
	sector, perCluster, tables := int64(le.Uint16(b[11:])), int64(b[13]), int64(b[16])
	roots, tableSize, sectors := int64(le.Uint16(b[17:])), int64(le.Uint16(b[22:])), int64(le.Uint16(b[19:]))
	about := b[36:] // of the volume
	if tableSize == 0 {
		tableSize, about = int64(le.Uint32(b[36:])), b[64:]
	}
	if sectors == 0 {
		sectors = int64(le.Uint32(b[32:]))
	}
	if sector < 512 || sector > maxSector || sector&(sector-1) != 0 || perCluster == 0 || perCluster&(perCluster-1) != 0 || tables == 0 || tableSize == 0 {
		return nil, fmt.Errorf("%w: sectors of %d bytes", ErrFormat, sector)
	}
	r := &Reader{readAt: tree.Bounded(dev, size, ErrFormat), cluster: sector * perCluster, table: int64(le.Uint16(b[14:])) * sector, root: entry{isDir: true}}
	r.FS = tree.FS{Format: "fat", Root: r.Top, FoldCase: true}
	rootAt := r.table + tables*tableSize*sector
	r.data = rootAt + (roots*32+sector-1)/sector*sector
	clusters := (sectors*sector - r.data) / r.cluster
	if clusters < 1 || r.data > size {
		return nil, fmt.Errorf("%w: no room for data", ErrFormat)
	}
	r.count = uint32(clusters) + 2
	switch { // the specification's way to tell them
	case clusters < 4085:
		r.bits = 12
	case clusters < 65525:
		r.bits = 16
	default:
		r.bits = 32
	}
	if r.bits == 32 {
		r.root.first = le.Uint32(b[44:])
	} else {
		r.root.at, r.root.size = rootAt, roots*32
	}
	if about[2] == 0x29 {
		r.ID, r.Label = le.Uint32(about[3:]), strings.TrimSpace(string(about[7:18]))
	}
	return r, nil
}

// entry is a file or directory.
type entry struct {
	name  string
	isDir bool
	first uint32 // cluster; 0 for none
	size  int64  // of a file
	at    int64  // of a root directory that has no clusters

	modified int64 // in Unix seconds
	readOnly bool
}

// directory reads the bytes of a directory, which ends where its chain of clusters does.
func (r *Reader) directory(e entry) (b []byte, err error) {
	if e.at != 0 {
		b = make([]byte, e.size)
		return b, r.readAt(b, e.at)
	}
	cluster := make([]byte, r.cluster)
	for c := e.first; err == nil && len(b) < maxDirectory && c >= 2 && c < r.count; c, err = r.next(c) {
		if err := r.readAt(cluster, r.data+int64(c-2)*r.cluster); err != nil {
			return nil, err
		}
		b = append(b, cluster...)
	}
	return b, err
}

// next is the cluster that follows one; one that is out of range ends a chain.
func (r *Reader) next(c uint32) (uint32, error) {
	b := make([]byte, 4)
	if err := r.readAt(b[:max(2, r.bits/8)], r.table+int64(c)*int64(r.bits)/8); err != nil {
		return 0, err
	}
	n := le.Uint32(b)
	switch {
	case r.bits == 32:
		n &= 1<<28 - 1
	case r.bits == 12 && c%2 == 1:
		n >>= 4
	case r.bits == 12:
		n &= 1<<12 - 1
	}
	return n, nil
}

// Attributes of an entry, and what marks one as free.
const (
	isVolume    = 0x08
	isDirectory = 0x10
	isLong      = 0x0f
	free        = 0xe5
	lastPart    = 0x40
)

// entries reads a isDir: parts of a long name, the last first, go before the entry.
func (r *Reader) entries(dir entry) (list []entry, err error) {
	b, err := r.directory(dir)
	if err != nil {
		return nil, err
	}
	var long []uint16
	for ; len(b) >= 32 && b[0] != 0; b = b[32:] {
		if b[11]&0x3f == isLong && b[0] != free {
			if b[0]&lastPart != 0 {
				long = nil
			}
			long = append(longPart(b), long...)
			continue
		}
		name := long
		if long = nil; b[0] == free || b[11]&isVolume != 0 || b[0] == '.' {
			continue
		}
		e := entry{name: shortName(b), isDir: b[11]&isDirectory != 0, first: uint32(le.Uint16(b[26:])), size: int64(le.Uint32(b[28:]))}
		e.modified, e.readOnly = modifiedOf(b), b[11]&isReadOnly != 0
		if r.bits == 32 {
			e.first |= uint32(le.Uint16(b[20:])) << 16
		}
		if len(name) > 0 {
			e.name = string(utf16.Decode(name))
		}
		list = append(list, e)
	}
	return list, nil
}

// longPart is 13 characters of a name.
func longPart(b []byte) (part []uint16) {
	for _, field := range [][]byte{b[1:11], b[14:26], b[28:32]} {
		for ; len(field) > 0; field = field[2:] {
			c := le.Uint16(field)
			if c == 0 || c == 0xffff {
				return part
			}
			part = append(part, c)
		}
	}
	return part
}

// shortName writes 8 and 3 characters as people do. Windows notes in two bits that the
// letters were small.
func shortName(b []byte) string {
	stem, suffix := string(bytes.TrimRight(b[:8], " ")), string(bytes.TrimRight(b[8:11], " "))
	if b[12]&0x08 != 0 {
		stem = strings.ToLower(stem)
	}
	if b[12]&0x10 != 0 {
		suffix = strings.ToLower(suffix)
	}
	if suffix == "" {
		return stem
	}
	return stem + "." + suffix
}
