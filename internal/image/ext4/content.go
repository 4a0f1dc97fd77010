// SPDX-License-Identifier: Apache-2.0

package ext4

import (
	"bytes"
	"io"
	"slices"
)

const maxFileSize = (1<<32 - 1) * blockSize

var zeroBlock [blockSize]byte

// write allocates blocks for size bytes and fills them from r. The tail of the
// last block is zeroed: the block may have belonged to a replaced file.
func (fs *FS) write(n *node, size int64, r io.Reader) error {
	if size > maxFileSize {
		return ErrNoSpace
	}
	if fs.buffer == nil {
		fs.buffer = make([]byte, 256*blockSize)
	}
	for at := int64(0); at < size; {
		got, err := io.ReadFull(r, fs.buffer[:min(size-at, int64(len(fs.buffer)))])
		if err != nil {
			return err
		}
		b := fs.buffer[:(got+blockSize-1)&^(blockSize-1)]
		clear(b[got:])
		if err := fs.writeBlocks(n, uint64(at/blockSize), b); err != nil {
			return err
		}
		at += int64(got)
	}
	return nil
}

func (fs *FS) writeBlocks(n *node, logical uint64, b []byte) error {
	for len(b) > 0 {
		count := uint64(0)
		for block := range slices.Chunk(b, blockSize) {
			if n.sparse && bytes.Equal(block, zeroBlock[:]) {
				break
			}
			count++
		}
		if count == 0 {
			b, logical = b[blockSize:], logical+1
			continue
		}
		e, ok := fs.blocks.take(count)
		if !ok {
			return ErrNoSpace
		}
		n.addPiece(piece{e, logical})
		if err := fs.put(e.start, b[:e.count*blockSize]); err != nil {
			return err
		}
		b, logical = b[e.count*blockSize:], logical+e.count
	}
	return nil
}

func (n *node) addPiece(e piece) {
	if last := len(n.data) - 1; last >= 0 {
		p := &n.data[last]
		if p.start+p.count == e.start && p.logical+p.count == e.logical && p.count+e.count <= maxExtentLen {
			p.count += e.count
			return
		}
	}
	n.data = append(n.data, e)
}

// extentTree is the index of a file whose pieces don't fit in its inode.
type extentTree struct {
	top    []piece // the blocks of the level below the inode
	depth  int
	blocks uint64 // of all levels
}

// writeTree writes a file's extent tree, from the leaves up.
func (fs *FS) writeTree(n *node) error {
	if len(n.data) <= treeRoot {
		return nil
	}
	t := &extentTree{top: n.data}
	for ; len(t.top) > treeRoot; t.depth++ {
		var above []piece
		for part := range slices.Chunk(t.top, treeLeaf) {
			b := make([]byte, blockSize)
			putExtents(b, part, t.depth)
			e, err := fs.addBlock(b)
			if err != nil {
				return err
			}
			above = append(above, piece{e, part[0].logical})
		}
		t.top, t.blocks = above, t.blocks+uint64(len(above))
	}
	n.tree = t
	return nil
}

func (fs *FS) addBlock(b []byte) (extent, error) {
	e, ok := fs.blocks.take(1)
	if !ok {
		return e, ErrNoSpace
	}
	return e, fs.put(e.start, b)
}

// putExtents fills a node of an extent tree. Within MaxSize, a block's number has 32 bits.
func putExtents(b []byte, list []piece, depth int) {
	le.PutUint16(b[0:], extentMagic)
	le.PutUint16(b[2:], uint16(len(list)))
	le.PutUint16(b[4:], uint16(len(b)/12-1))
	le.PutUint16(b[6:], uint16(depth))
	for i, e := range list {
		p := b[12+12*i:]
		le.PutUint32(p[0:], uint32(e.logical))
		if depth > 0 {
			le.PutUint32(p[4:], uint32(e.start))
			continue
		}
		le.PutUint16(p[4:], uint16(e.count)) // 32768 is the largest initialized length
		le.PutUint32(p[8:], uint32(e.start))
	}
}
