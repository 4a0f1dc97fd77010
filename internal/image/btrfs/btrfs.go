// SPDX-License-Identifier: Apache-2.0

// Package btrfs reads Btrfs file systems of one device that others made.
//
//	superblock ─► chunk tree: where logical addresses are on the disk
//	     └─► root tree ─► a tree for each subvolume: inodes, names, extents of files
//
// Paths begin at the top subvolume; others are directories in it. A file system may be hostile: each read is
// bounded by the caller's limit, each walk by a count. Checksums are not verified, and a log that was not
// replayed is ignored.
//
// Format: btrfs.readthedocs.io, "On-disk format".
package btrfs

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"slices"

	"tandem/internal/image/tree"
)

var le = binary.LittleEndian

// ErrFormat is the kind of errors about what the disk says.
var ErrFormat = errors.New("not a readable Btrfs file system")

// Reader is an open file system.
type Reader struct {
	tree.FS
	dev   io.ReaderAt
	size  int64
	UUID  [16]byte
	Label string

	node   int64 // bytes of a tree's node
	chunks []chunk
	roots  uint64 // address of the root tree

	standard   uint64 // the subvolume that is mounted if none is named
	followsAll bool   // a snapshot shows the subvolumes of its original, as in GRUB
}

// chunk says where a run of logical addresses lies.
type chunk struct{ logical, length, physical uint64 }

// Kinds of items.
const (
	inodeItem  = 1
	dirItem    = 84
	dirIndex   = 96
	extentData = 108
	rootItem   = 132
	chunkItem  = 228
)

const (
	superAt     = 64 << 10
	topVolume   = 5
	rootDir     = 6 // in the root tree: names the default subvolume
	firstInode  = 256
	maxChunks   = 1 << 16
	maxLevels   = 8
	maxNodes    = 1 << 16 // looked at by one walk
	striped     = 1<<3 | 1<<6 | 1<<7 | 1<<8
	headerSize  = 101
	itemSize    = 25
	pointerSize = 33
)

// Open reads the superblock and the chunks of a file system of at most size bytes.
func Open(dev io.ReaderAt, size int64) (*Reader, error) {
	b := make([]byte, 4096)
	if _, err := dev.ReadAt(b, superAt); err != nil || string(b[0x40:0x48]) != "_BHRfS_M" {
		return nil, fmt.Errorf("%w: it has no superblock", ErrFormat)
	}
	label, _, _ := bytes.Cut(b[0x12b:0x22b], []byte{0})
	r := &Reader{dev: dev, size: size, Label: string(label), node: int64(le.Uint32(b[0x94:])), roots: le.Uint64(b[0x50:])}
	copy(r.UUID[:], b[0x20:])
	devices, system := le.Uint64(b[0x88:]), int(le.Uint32(b[0xa0:]))
	if r.node < 4096 || r.node > 64<<10 || devices != 1 || system > 2048 {
		return nil, fmt.Errorf("%w: %d devices, nodes of %d bytes", ErrFormat, devices, r.node)
	}
	for array := b[0x32b:][:system]; len(array) >= 17+80; {
		n, err := r.chunk(le.Uint64(array[9:]), array[17:])
		if err != nil {
			return nil, err
		}
		array = array[17+n:]
	}
	err := r.walk(le.Uint64(b[0x58:]), key{}, func(k key, data []byte) (bool, error) {
		if k.kind != chunkItem {
			return true, nil
		}
		_, err := r.chunk(k.offset, data)
		return true, err
	})
	if err != nil {
		return nil, err
	}
	r.FS, r.standard = r.paths(topVolume), topVolume
	return r, r.findDefault()
}

// chunk notes one: its length, its kind, and its stripes, of which the first will do.
func (r *Reader) chunk(logical uint64, b []byte) (size int, err error) {
	if len(b) < 80 || len(r.chunks) >= maxChunks {
		return 0, fmt.Errorf("%w: a damaged chunk", ErrFormat)
	}
	stripes := int(le.Uint16(b[44:]))
	if size = 48 + 32*stripes; stripes == 0 || size > len(b) || le.Uint64(b[24:])&striped != 0 {
		return 0, fmt.Errorf("%w: a chunk on several devices", ErrFormat)
	}
	r.chunks = append(r.chunks, chunk{logical, le.Uint64(b), le.Uint64(b[56:])})
	return size, nil
}

// findDefault finds the subvolume that is mounted if none is named.
func (r *Reader) findDefault() error {
	return r.walk(r.roots, key{rootDir, dirItem, 0}, func(k key, data []byte) (bool, error) {
		if k.object != rootDir || k.kind != dirItem {
			return false, nil
		}
		names(data, func(name string, to key) {
			if name == "default" {
				r.standard = to.object
			}
		})
		return true, nil
	})
}

// readAt reads from a logical address.
func (r *Reader) readAt(b []byte, logical uint64) error {
	for len(b) > 0 {
		i := slices.IndexFunc(r.chunks, func(c chunk) bool { return logical >= c.logical && logical-c.logical < c.length })
		if i < 0 {
			return fmt.Errorf("%w: address %#x", ErrFormat, logical)
		}
		in := logical - r.chunks[i].logical
		part := b[:min(uint64(len(b)), r.chunks[i].length-in)]
		at := r.chunks[i].physical + in
		if at > uint64(r.size) || uint64(len(part)) > uint64(r.size)-at {
			return fmt.Errorf("%w: a read at offset %d is outside its %d bytes", ErrFormat, at, r.size)
		}
		if _, err := r.dev.ReadAt(part, int64(at)); err != nil {
			return err
		}
		b, logical = b[len(part):], logical+uint64(len(part))
	}
	return nil
}

// key orders all items of a tree.
type key struct {
	object uint64
	kind   uint8
	offset uint64
}

func readKey(b []byte) key { return key{le.Uint64(b), b[8], le.Uint64(b[9:])} }

func (k key) less(o key) bool {
	switch {
	case k.object != o.object:
		return k.object < o.object
	case k.kind != o.kind:
		return k.kind < o.kind
	}
	return k.offset < o.offset
}

// walk calls fn for the items of a tree from a key on, until it says false.
func (r *Reader) walk(root uint64, from key, fn func(k key, data []byte) (bool, error)) error {
	left := maxNodes
	var visit func(at uint64, level int) (bool, error)
	visit = func(at uint64, level int) (bool, error) {
		b := make([]byte, r.node)
		if err := r.readAt(b, at); err != nil {
			return false, err
		}
		count, height := int(le.Uint32(b[96:])), int(b[100])
		if level >= 0 && height != level || height >= maxLevels || count < 0 || count > (len(b)-headerSize)/itemSize {
			return false, fmt.Errorf("%w: a damaged tree", ErrFormat)
		}
		if left--; left < 0 {
			return false, fmt.Errorf("%w: a tree is too deep or too large", ErrFormat)
		}
		for i := range count {
			if height > 0 {
				if headerSize+(i+1)*pointerSize > len(b) {
					return false, fmt.Errorf("%w: a damaged tree", ErrFormat)
				}
				p := b[headerSize+i*pointerSize:]
				if i+1 < count && headerSize+(i+2)*pointerSize <= len(b) && !from.less(readKey(p[pointerSize:])) {
					continue // all of it is before the key
				}
				if more, err := visit(le.Uint64(p[17:]), height-1); !more || err != nil {
					return false, err
				}
				continue
			}
			item := b[headerSize+i*itemSize:]
			k, start, size := readKey(item), uint64(le.Uint32(item[17:])), uint64(le.Uint32(item[21:]))
			if k.less(from) {
				continue
			}
			if start+size > uint64(len(b)-headerSize) {
				return false, fmt.Errorf("%w: a damaged item", ErrFormat)
			}
			if more, err := fn(k, b[headerSize+start:][:size]); !more || err != nil {
				return false, err
			}
		}
		return true, nil
	}
	_, err := visit(root, -1)
	return err
}

// find returns the first item of an object's kind.
func (r *Reader) find(root, object uint64, kind uint8) (found []byte, err error) {
	err = r.walk(root, key{object, kind, 0}, func(k key, data []byte) (bool, error) {
		if k.object == object && k.kind == kind {
			found = data
		}
		return false, nil
	})
	return found, err
}

// names reads the entries of a directory that share an item: where each leads, and its name.
func names(b []byte, fn func(name string, to key)) {
	for len(b) >= 30 {
		data, length := int(le.Uint16(b[25:])), int(le.Uint16(b[27:]))
		if 30+length+data > len(b) {
			return
		}
		fn(string(b[30:30+length]), readKey(b))
		b = b[30+length+data:]
	}
}

// subvolume returns the address of a subvolume's tree, and its top directory.
func (r *Reader) subvolume(id uint64) (node, error) {
	b, err := r.find(r.roots, id, rootItem)
	if err != nil {
		return node{}, err
	}
	if len(b) < 184 {
		return node{}, fmt.Errorf("subvolume %d: %w", id, tree.ErrNotExist)
	}
	return r.inode(le.Uint64(b[176:]), firstInode)
}
