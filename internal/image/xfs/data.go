// SPDX-License-Identifier: Apache-2.0

package xfs

import (
	"cmp"
	"fmt"
	"slices"

	"tandem/internal/image/tree"
)

// How an inode holds its data.
const (
	formatLocal   = 1
	formatExtents = 2
	formatTree    = 3
)

const (
	extentSize   = 16
	maxExtents   = tree.MaxExtents
	maxDepth     = 8
	maxDirectory = tree.MaxDirectory
	maxTarget    = 1024
	linkHeader   = 56      // of a block with a link's target, "XSLM"
	leafOffset   = 1 << 35 // of a directory: what follows only helps to find names
)

// extent is a run of blocks of a file.
type extent struct {
	first, start, count uint64 // in the file, on the disk; blocks
	unwritten           bool
}

// readExtent unpacks 1, 54, 52 and 21 bits.
func readExtent(b []byte) extent {
	high, low := be.Uint64(b), be.Uint64(b[8:])
	return extent{first: high << 1 >> 10, start: high&(1<<9-1)<<43 | low>>21, count: low & (1<<21 - 1), unwritten: high>>63 != 0}
}

// extents lists those of an inode, in the file's order.
func (r *Reader) extents(n inode) (list []extent, err error) {
	fork := n.fork()
	switch n.format() {
	case formatExtents:
		count := n.extentCount()
		if count > uint64(len(fork)/extentSize) {
			return nil, fmt.Errorf("%w: %d extents in an inode", ErrFormat, count)
		}
		list = appendExtents(nil, fork, int(count))
	case formatTree:
		if len(fork) < 4 {
			return nil, errTree
		}
		list, err = r.branches(fork[4:], int(be.Uint16(fork[2:])), int(be.Uint16(fork)), nil)
	default:
		return nil, fmt.Errorf("%w: data of kind %d", ErrFormat, n.format())
	}
	slices.SortFunc(list, func(a, b extent) int { return cmp.Compare(a.first, b.first) })
	return list, err
}

func appendExtents(list []extent, b []byte, count int) []extent {
	for i := range count {
		list = append(list, readExtent(b[i*extentSize:]))
	}
	return list
}

// branches collects the extents below a node of the tree, at some level above the leaves:
// its keys, then as much room for pointers.
func (r *Reader) branches(node []byte, count, level int, list []extent) ([]extent, error) {
	room := len(node) / 16
	if level < 1 || level > maxDepth || count > room {
		return nil, errTree
	}
	for i := range count {
		at, err := r.offset(be.Uint64(node[8*room+8*i:]))
		if err != nil {
			return nil, err
		}
		b := make([]byte, r.block)
		if err := r.readAt(b, at); err != nil {
			return nil, err
		}
		header := map[string]int{"BMAP": 24, "BMA3": 72}[string(b[:4])]
		if header == 0 || int(be.Uint16(b[4:])) != level-1 {
			return nil, errTree
		}
		below, records := int(be.Uint16(b[6:])), b[header:]
		switch {
		case level > 1:
			if list, err = r.branches(records, below, level-1, list); err != nil {
				return nil, err
			}
		case below > len(records)/extentSize:
			return nil, errTree
		default:
			list = appendExtents(list, records, below)
		}
		if len(list) > maxExtents {
			return nil, fmt.Errorf("%w: a file has more than %d extents", ErrFormat, maxExtents)
		}
	}
	return list, nil
}

var errTree = fmt.Errorf("%w: a damaged extent tree", ErrFormat)

// link reads the target of a symbolic link.
func (r *Reader) link(n inode) ([]byte, error) {
	size := n.size()
	if size < 0 || size > maxTarget {
		return nil, fmt.Errorf("it has %d bytes, more than %d: %w", uint64(size), maxTarget, tree.ErrName)
	}
	if n.format() == formatLocal {
		fork := n.fork()
		if size > int64(len(fork)) {
			return nil, fmt.Errorf("%w: %d bytes in an inode", ErrFormat, size)
		}
		return fork[:size], nil
	}
	list, err := r.extents(n)
	if err != nil {
		return nil, err
	}
	if r.v5 && len(list) == 1 {
		return r.target(list[0], size)
	}
	return r.fill(list, size)
}

// fill reads the first size bytes that extents describe; what none has is zero.
func (r *Reader) fill(list []extent, size int64) ([]byte, error) {
	b := make([]byte, size)
	for _, e := range list {
		if e.first >= uint64((size+r.block-1)/r.block) {
			break
		}
		if e.unwritten {
			continue
		}
		at, err := r.offset(e.start)
		if err != nil {
			return nil, err
		}
		part := b[int64(e.first)*r.block:]
		part = part[:min(int64(len(part)), int64(e.count)*r.block)]
		if err := r.readAt(part, at); err != nil {
			return nil, err
		}
	}
	return b, nil
}

// target reads a link whose text has a block of its own, behind a header.
func (r *Reader) target(e extent, size int64) ([]byte, error) {
	b := make([]byte, linkHeader+size)
	at, err := r.offset(e.start)
	if err == nil {
		err = r.readAt(b, at)
	}
	if err != nil || string(b[:4]) != "XSLM" {
		return nil, fmt.Errorf("%w: a damaged symbolic link", ErrFormat)
	}
	return b[linkHeader:], nil
}
