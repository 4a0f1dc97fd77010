// SPDX-License-Identifier: Apache-2.0

package btrfs

import (
	"bytes"
	"compress/zlib"
	"errors"
	"fmt"
	"io"
	"slices"

	"github.com/klauspost/compress/zstd"

	"tandem/internal/image/tree"
)

// node is a file or folder of a subvolume.
type node struct {
	tree   uint64 // address of the subvolume's tree
	number uint64
	mode   uint32
	size   uint64
	item   []byte // of the inode
}

// Kinds of files, as in all Unixes.
const (
	kindMask = 0xF000
	folder   = 0x4000
	regular  = 0x8000
	link     = 0xA000
)

const (
	maxTarget = 4096
	maxNames  = 1 << 18
	maxPacked = 1 << 20 // an extent that is compressed has 128 KiB
)

// Default is the same file system with paths that begin at the subvolume that is mounted if
// none is named; nil if that is the top one.
func (r *Reader) Default() *Reader {
	if r.standard == topVolume {
		return nil
	}
	d := *r
	d.top = r.standard
	return &d
}

// Root is the folder where paths begin.
func (r *Reader) Root() (node, error) { return r.subvolume(r.top) }

func (r *Reader) inode(at, number uint64) (node, error) {
	b, err := r.find(at, number, inodeItem)
	if err != nil {
		return node{}, err
	}
	if len(b) < 148 {
		return node{}, fmt.Errorf("%w: no inode %d", ErrFormat, number)
	}
	return node{at, number, le.Uint32(b[52:]), le.Uint64(b[16:]), bytes.Clone(b)}, nil
}

// Child finds a name in a folder.
func (r *Reader) Child(dir node, name string) (n node, err error) {
	to := key{}
	if err := r.each(dir, func(found string, k key) bool {
		if found == name {
			to = k
		}
		return to.object == 0
	}); err != nil {
		return n, err
	}
	switch {
	case to.object == 0:
		return n, tree.ErrNotExist
	case to.kind == rootItem:
		return r.subvolume(to.object)
	}
	return r.inode(dir.tree, to.object)
}

// each calls fn for the names of a folder until it says false.
func (r *Reader) each(n node, fn func(string, key) bool) error {
	if n.mode&kindMask != folder {
		return tree.ErrNotDir
	}
	return r.walk(n.tree, key{n.number, dirIndex, 0}, func(k key, data []byte) (bool, error) {
		if k.object != n.number || k.kind != dirIndex {
			return false, nil
		}
		more := true
		names(data, func(name string, to key) bool {
			more = fn(name, to)
			return more
		})
		return more, nil
	})
}

// Link tells a symbolic link's target.
func (r *Reader) Link(n node) (string, bool, error) {
	if n.mode&kindMask != link {
		return "", false, nil
	}
	b, err := r.content(n, maxTarget)
	return string(b), true, err
}

// ReadFile returns the content of a regular file of at most limit bytes.
func (r *Reader) ReadFile(name string, limit int64) ([]byte, error) {
	n, err := tree.Lookup(r, name)
	if err == nil && n.mode&kindMask != regular {
		err = tree.ErrName
	}
	var b []byte
	if err == nil {
		b, err = r.content(n, limit)
	}
	if err != nil {
		return nil, fmt.Errorf("btrfs: read %s: %w", name, err)
	}
	return b, nil
}

// ReadDir lists the names in a folder, sorted.
func (r *Reader) ReadDir(name string) ([]string, error) {
	n, err := tree.Lookup(r, name)
	var list []string
	if err == nil {
		err = r.each(n, func(name string, _ key) bool {
			list = append(list, name)
			return len(list) < maxNames
		})
	}
	if err != nil {
		return nil, fmt.Errorf("btrfs: list %s: %w", name, err)
	}
	slices.Sort(list)
	return list, nil
}

// content reads all bytes of a file or symbolic link; what no extent has is zero.
func (r *Reader) content(n node, limit int64) ([]byte, error) {
	if n.size > uint64(limit) {
		return nil, fmt.Errorf("it has %d bytes, more than %d: %w", n.size, limit, tree.ErrName)
	}
	out := make([]byte, n.size)
	err := r.walk(n.tree, key{n.number, extentData, 0}, func(k key, data []byte) (bool, error) {
		if k.object != n.number || k.kind != extentData || k.offset >= n.size {
			return false, nil
		}
		return true, r.extent(out[k.offset:], data)
	})
	return out, err
}

// extent reads one extent of a file. Data that are not in the item itself have an address, and of what
// is there, unpacked, the file has a part.
func (r *Reader) extent(out, b []byte) error {
	const inline, reserved = 0, 2
	if len(b) < 21 {
		return fmt.Errorf("%w: a damaged extent", ErrFormat)
	}
	unpacked, compression, kind := le.Uint64(b[8:]), b[16], b[20]
	if kind == inline {
		part, err := unpack(compression, b[21:], unpacked)
		copy(out, part)
		return err
	}
	if len(b) < 53 {
		return fmt.Errorf("%w: a damaged extent", ErrFormat)
	}
	at, size, offset, length := le.Uint64(b[21:]), le.Uint64(b[29:]), le.Uint64(b[37:]), le.Uint64(b[45:])
	out = out[:min(uint64(len(out)), length)]
	switch {
	case kind == reserved || at == 0:
		return nil
	case compression == 0:
		return r.readAt(out, at+offset)
	case size > maxPacked:
		return fmt.Errorf("%w: a compressed extent of %d bytes", ErrFormat, size)
	}
	packed := make([]byte, size)
	if err := r.readAt(packed, at); err != nil {
		return err
	}
	part, err := unpack(compression, packed, unpacked)
	if err == nil {
		copy(out, part[min(offset, uint64(len(part))):])
	}
	return err
}

// unpack returns the size bytes that were compressed.
func unpack(compression uint8, b []byte, size uint64) (out []byte, err error) {
	if size > maxPacked {
		return nil, fmt.Errorf("%w: a compressed extent of %d bytes", ErrFormat, size)
	}
	var in io.Reader
	switch compression {
	case 0:
		return b, nil
	case 1:
		if in, err = zlib.NewReader(bytes.NewReader(b)); err != nil {
			return nil, err
		}
	case 2:
		return unpackLZO(b, size)
	case 3:
		z, err := zstd.NewReader(bytes.NewReader(b), zstd.WithDecoderConcurrency(1), zstd.WithDecoderMaxMemory(16<<20))
		if err != nil {
			return nil, err
		}
		defer z.Close()
		in = z
	default:
		return nil, fmt.Errorf("%w: compression %d is not zlib, LZO or zstd", ErrFormat, compression)
	}
	out = make([]byte, size)
	n, err := io.ReadFull(in, out)
	if errors.Is(err, io.ErrUnexpectedEOF) || errors.Is(err, zstd.ErrMagicMismatch) && n > 0 {
		err = nil // what is packed ends before its last block, with zeros behind it
	}
	return out[:n], err
}
