// SPDX-License-Identifier: Apache-2.0

package xfs

import (
	"fmt"
	"math"
	"time"

	"tandem/internal/image/tree"
)

// Top returns the root directory.
func (r *Reader) Top() (tree.Node, error) { return r.open(r.root) }

// opened implements tree.Node.
type opened struct {
	r      *Reader
	number uint64
	inode  inode
}

func (r *Reader) open(number uint64) (tree.Node, error) {
	n, err := r.inode(number)
	if err != nil {
		return nil, err
	}
	return &opened{r, number, n}, nil
}

func (o *opened) Info() tree.Info {
	n := o.inode
	info := tree.Info{Inode: o.number, Mode: uint32(be.Uint16(n[2:])), UID: be.Uint32(n[8:]), GID: be.Uint32(n[12:]), Links: be.Uint32(n[16:]), Size: n.size(),
		Accessed: n.time(32), Modified: n.time(40), Changed: n.time(48), Stamp: tree.StampOf(n[48:64], n[92:96])} // time, size, generation
	if info.Kind() == tree.CharDevice || info.Kind() == tree.BlockDevice {
		device := be.Uint32(n.fork())
		info.Major, info.Minor = device>>18, device&(1<<18-1)
	}
	return info
}

// Bits of an inode's second flags.
const (
	bigTimes    = 1 << 3
	largeCounts = 1 << 4
)

func (n inode) has(flag uint64) bool { return n[4] == 3 && be.Uint64(n[120:])&flag != 0 }

// time reads seconds and nanoseconds, or a count of nanoseconds that begins at the earliest time of those.
func (n inode) time(at int) time.Time {
	if !n.has(bigTimes) {
		return time.Unix(int64(int32(be.Uint32(n[at:]))), int64(be.Uint32(n[at+4:])))
	}
	count := be.Uint64(n[at:])
	return time.Unix(int64(count/1e9)+math.MinInt32, int64(count%1e9))
}

func (o *opened) Entries() (list []tree.Entry, err error) {
	err = o.r.each(o.inode, func(name string, number uint64) bool {
		list = append(list, tree.Entry{Name: name, Open: func() (tree.Node, error) { return o.r.open(number) }})
		return len(list) <= tree.MaxEntries
	})
	return list, err
}

func (o *opened) Target() (string, error) {
	target, err := o.r.link(o.inode)
	return string(target), err
}

func (o *opened) Extents() ([]tree.Extent, error) {
	const realtime = 1
	if be.Uint16(o.inode[90:])&realtime != 0 {
		return nil, fmt.Errorf("%w: the file is on a real-time device", ErrFormat)
	}
	found, err := o.r.extents(o.inode)
	if err != nil {
		return nil, err
	}
	var list []tree.Extent
	for _, e := range found {
		if e.unwritten || e.first > math.MaxInt64/uint64(o.r.block) {
			continue
		}
		at, err := o.r.offset(e.start)
		if err != nil {
			return nil, err
		}
		list = append(list, tree.Extent{Offset: int64(e.first) * o.r.block, Length: int64(e.count) * o.r.block, Source: o.r.readAt, At: at})
	}
	return list, nil
}
