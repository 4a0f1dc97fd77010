// SPDX-License-Identifier: Apache-2.0

package btrfs

import (
	"bytes"
	"compress/zlib"
	"errors"
	"fmt"
	"io"

	"github.com/klauspost/compress/zstd"

	"tandem/internal/image/tree"
)

// node is a file or directory of a subvolume.
type node struct {
	tree   uint64 // address of the subvolume's tree
	number uint64
	mode   uint32
	size   uint64
	item   []byte // of the inode
}

const (
	maxTarget = 4096
	maxPacked = 1 << 20 // an extent that is compressed has 128 KiB
)

// Default returns the paths that begin at the subvolume that is mounted if none is named, and whether that is not the top one.
func (r *Reader) Default() (tree.FS, bool) { return r.paths(r.standard), r.standard != topVolume }

// paths returns the files below a subvolume as GRUB sees them.
func (r *Reader) paths(subvolume uint64) tree.FS {
	grub := *r
	grub.followsAll = true
	return tree.FS{Format: "btrfs", Root: func() (tree.Node, error) { return grub.Subvolume(subvolume) }}
}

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
