// SPDX-License-Identifier: Apache-2.0

package ext4

import (
	"fmt"
	"time"

	"tandem/internal/image/tree"
)

// Top returns the root directory.
func (r *Reader) Top() (tree.Node, error) { return r.open(rootInode) }

// opened implements tree.Node.
type opened struct {
	r      *Reader
	number uint32
	inode  diskInode
}

func (r *Reader) open(number uint32) (tree.Node, error) {
	n, err := r.inode(number)
	if err != nil {
		return nil, err
	}
	return &opened{r, number, n}, nil
}

func (o *opened) Info() tree.Info {
	n := o.inode
	info := tree.Info{Inode: uint64(o.number), Mode: uint32(le.Uint16(n)), Links: uint32(le.Uint16(n[0x1A:])), Size: n.size(),
		UID:      uint32(le.Uint16(n[0x02:])) | uint32(le.Uint16(n[0x78:]))<<16,
		GID:      uint32(le.Uint16(n[0x18:])) | uint32(le.Uint16(n[0x7A:]))<<16,
		Accessed: n.time(0x08, 0x8C), Changed: n.time(0x0C, 0x84), Modified: n.time(0x10, 0x88)}
	nanoseconds := le.AppendUint32(nil, uint32(info.Changed.Nanosecond()))
	info.Stamp = tree.StampOf(n[0x0C:0x14], n[0x24:0x28], n[0x64:0x68], nanoseconds) // times, version, generation
	if n.kind() == Char || n.kind() == Block {
		info.Major, info.Minor = n.device()
	}
	return info
}

// fieldsEnd returns where the fields of an inode end. Its extended attributes follow.
func (n diskInode) fieldsEnd() int {
	if len(n) < 0x82 {
		return len(n)
	}
	return min(0x80+int(le.Uint16(n[0x80:])), len(n))
}

// time joins the seconds with the field of a large inode that has two more bits of them, and the nanoseconds.
func (n diskInode) time(seconds, extra int) time.Time {
	var more int64
	if extra+4 <= n.fieldsEnd() {
		more = int64(le.Uint32(n[extra:]))
	}
	return time.Unix(int64(int32(le.Uint32(n[seconds:])))+more&3<<32, more>>2)
}

func (n diskInode) device() (major, minor uint32) {
	if old := le.Uint32(n.data()); old != 0 {
		return old >> 8 & 0xff, old & 0xff
	}
	wide := le.Uint32(n.data()[4:])
	return wide >> 8 & 0xfff, wide&0xff | wide>>12&0xfff00
}

// Entries reads an indexed directory like a plain one, because the index hides in empty entries.
func (o *opened) Entries() (list []tree.Entry, err error) {
	b, err := tree.ReadAll(o, tree.MaxDirectory)
	for ; err == nil && len(b) >= 8 && len(list) <= tree.MaxEntries; b = b[le.Uint16(b[4:]):] {
		number, size, length := le.Uint32(b), int(le.Uint16(b[4:])), int(b[6])
		if size < 8 || size > len(b) || 8+length > size {
			return nil, fmt.Errorf("%w: a damaged directory", ErrFormat)
		}
		if name := string(b[8:][:length]); number != 0 && name != "." && name != ".." {
			list = append(list, tree.Entry{Name: name, Open: func() (tree.Node, error) { return o.r.open(number) }})
		}
	}
	return list, err
}

func (o *opened) Target() (string, error) {
	if size := o.inode.size(); size >= 0 && size < fastSymlink {
		return string(o.inode.data()[:size]), nil
	}
	b, err := tree.ReadAll(o, 4096)
	return string(b), err
}

func (o *opened) Extents() ([]tree.Extent, error) {
	end := uint64(o.inode.size())/uint64(o.r.block) + 1
	m := &blockMap{Reader: o.r, end: end, left: int(min(maxTreeDepth*end, maxMapBlocks))}
	if o.inode.flags()&flagExtents != 0 {
		err := m.addTree(o.inode.data(), maxTreeDepth)
		return m.list, err
	}
	fan, logical, span := uint64(m.block/4), uint64(0), uint64(1)
	for i := range 15 {
		level := max(i-11, 0)
		if level > 0 {
			span *= fan
		}
		if err := m.addTable(uint64(le.Uint32(o.inode.data()[4*i:])), logical, span); err != nil {
			return nil, err
		}
		logical += span
	}
	return m.list, nil
}

// maxMapBlocks bounds the blocks that say where one file's data is. That is enough for the largest file of ext3.
const maxMapBlocks = 1 << 20

// blockMap collects the extents of a file.
type blockMap struct {
	*Reader
	list []tree.Extent
	end  uint64 // the file has no block from this one on
	left int    // how many more blocks of the map may be read, so that a small file can't cause much work
}

func (m *blockMap) add(logical, block, count uint64) error {
	at, err := m.offset(block)
	if err == nil {
		m.list, err = tree.Append(m.list, tree.Extent{Offset: int64(logical) * m.block, Length: int64(count) * m.block, Source: m.readAt, At: at})
	}
	return err
}

func (m *blockMap) read(block uint64) ([]byte, error) {
	if m.left--; m.left < 0 {
		return nil, tree.ErrExtents
	}
	return m.readBlock(block)
}

func (r *Reader) readBlock(block uint64) ([]byte, error) {
	at, err := r.offset(block)
	if err != nil {
		return nil, err
	}
	b := make([]byte, r.block)
	return b, r.readAt(b, at)
}

// addTree adds what is below a node of an extent tree.
func (m *blockMap) addTree(node []byte, maxDepth int) (err error) {
	entries, depth := int(le.Uint16(node[2:])), int(le.Uint16(node[6:]))
	if le.Uint16(node) != extentMagic || 12+12*entries > len(node) || depth > maxDepth {
		return fmt.Errorf("%w: a damaged extent tree", ErrFormat)
	}
	for i := 0; i < entries && err == nil; i++ {
		e := node[12+12*i:]
		if uint64(le.Uint32(e)) >= m.end {
			break
		}
		if depth > 0 {
			var child []byte
			if child, err = m.read(uint64(le.Uint32(e[4:])) | uint64(le.Uint16(e[8:]))<<32); err == nil {
				err = m.addTree(child, depth-1)
			}
		} else if length := uint64(le.Uint16(e[4:])); length <= maxExtentLen { // a longer one is allocated, but not written
			err = m.add(uint64(le.Uint32(e)), uint64(le.Uint32(e[8:]))|uint64(le.Uint16(e[6:]))<<32, length)
		}
	}
	return err
}

// addTable adds a block of ext2's map that stands for span blocks of the file.
func (m *blockMap) addTable(block, logical, span uint64) error {
	switch {
	case block == 0 || logical >= m.end:
		return nil
	case span == 1:
		return m.add(logical, block, 1)
	}
	table, err := m.read(block)
	span /= uint64(m.block / 4)
	for i := 0; i < len(table)/4 && err == nil; i++ {
		err = m.addTable(uint64(le.Uint32(table[4*i:])), logical+uint64(i)*span, span)
	}
	return err
}
