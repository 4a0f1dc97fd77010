// SPDX-License-Identifier: Apache-2.0

package btrfs

import (
	"fmt"
	"math"
	"time"

	"tandem/internal/image/tree"
)

const (
	xattrItem = 24
	rootRef   = 156
)

// TopID is the ID of the subvolume that holds all others.
const TopID = topVolume

// Top returns the root directory of the subvolume that is mounted if none is named.
func (r *Reader) Top() (tree.Node, error) { return r.Subvolume(r.standard) }

// Subvolume returns the root directory of a subvolume.
func (r *Reader) Subvolume(id uint64) (tree.Node, error) {
	n, err := r.subvolume(id)
	if err != nil {
		return nil, err
	}
	return &opened{r, id, n}, nil
}

// opened implements tree.Node.
type opened struct {
	r         *Reader
	subvolume uint64
	node
}

func (o *opened) Info() tree.Info {
	b := o.item
	at := func(offset int) time.Time {
		return time.Unix(int64(le.Uint64(b[offset:])), int64(le.Uint32(b[offset+8:])))
	}
	info := tree.Info{Subvolume: o.subvolume, Inode: o.number, Mode: o.mode, Links: le.Uint32(b[40:]), UID: le.Uint32(b[44:]), GID: le.Uint32(b[48:]),
		Size: int64(o.size), Accessed: at(112), Changed: at(124), Modified: at(136), Stamp: tree.StampOf(b[:8], b[124:136])} // generation, time of change
	if info.Kind() == tree.CharDevice || info.Kind() == tree.BlockDevice {
		device := le.Uint32(b[56:])
		info.Major, info.Minor = device>>20, device&(1<<20-1)
	}
	return info
}

func (o *opened) Entries() (list []tree.Entry, err error) {
	err = o.items(dirIndex, func(_ uint64, data []byte) error {
		names(data, func(name string, to key) {
			list = append(list, tree.Entry{Name: name, Open: func() (tree.Node, error) { return o.child(to) }})
		})
		if len(list) > tree.MaxEntries {
			return tree.ErrEntries
		}
		return nil
	})
	return list, err
}

// child opens what a name leads to. A snapshot has the names of its original's subvolumes, and Linux shows those as empty.
func (o *opened) child(to key) (tree.Node, error) {
	if to.kind != rootItem {
		n, err := o.r.inode(o.tree, to.object)
		if err != nil {
			return nil, err
		}
		return &opened{o.r, o.subvolume, n}, nil
	}
	reference, isOurs := key{o.subvolume, rootRef, to.object}, false
	err := o.r.walk(o.r.roots, reference, func(k key, _ []byte) (bool, error) {
		isOurs = k == reference
		return false, nil
	})
	if err != nil || !isOurs && !o.r.followsAll {
		return tree.EmptyDirectory{}, err
	}
	return o.r.Subvolume(to.object)
}

func (o *opened) Target() (string, error) {
	target, err := tree.ReadAll(o, maxTarget)
	return string(target), err
}

// items calls each for the inode's items of one kind.
func (o *opened) items(kind uint8, each func(offset uint64, data []byte) error) error {
	return o.r.walk(o.tree, key{o.number, kind, 0}, func(k key, data []byte) (bool, error) {
		if k.object != o.number || k.kind != kind {
			return false, nil
		}
		return true, each(k.offset, data)
	})
}

func (o *opened) Extents() (list []tree.Extent, err error) {
	const inline, reserved = 0, 2
	plain := tree.ReadFunc(func(b []byte, at int64) error { return o.r.readAt(b, uint64(at)) })
	err = o.items(extentData, func(offset uint64, b []byte) error {
		if len(b) < 21 || b[20] != inline && len(b) < 53 || offset > math.MaxInt64 {
			return fmt.Errorf("%w: a damaged extent", ErrFormat)
		}
		e := tree.Extent{Offset: int64(offset)}
		switch compressed := b[16] != 0; {
		case len(list) >= tree.MaxExtents:
			return tree.ErrExtents
		case b[20] == inline:
			e.Length, e.Source = int64(le.Uint64(b[8:])), o.r.unpacker(b)
		case b[20] == reserved || le.Uint64(b[21:]) == 0:
			return nil
		case compressed:
			e.Length, e.Source = int64(le.Uint64(b[45:])), o.r.unpacker(b)
		default:
			e.Length, e.Source, e.At = int64(le.Uint64(b[45:])), plain, int64(le.Uint64(b[21:])+le.Uint64(b[37:]))
		}
		list = append(list, e)
		return nil
	})
	return list, err
}

// unpacker reads an extent that can only be read from its beginning.
func (r *Reader) unpacker(item []byte) tree.ReadFunc {
	kept := string(item) // so that the whole node of the tree is not kept
	return func(b []byte, at int64) error {
		if at+int64(len(b)) > maxPacked {
			return fmt.Errorf("%w: a compressed extent is too long", ErrFormat)
		}
		all := make([]byte, at+int64(len(b)))
		err := r.extent(all, []byte(kept))
		copy(b, all[at:])
		return err
	}
}

func (o *opened) Xattrs() (list []tree.Xattr, err error) {
	total := 0
	err = o.items(xattrItem, func(_ uint64, b []byte) error {
		for total += len(b); len(b) >= 30; {
			value, name := int(le.Uint16(b[25:])), int(le.Uint16(b[27:]))
			if 30+name+value > len(b) || total > tree.MaxXattrs {
				return tree.ErrXattrs
			}
			list = append(list, tree.Xattr{Name: string(b[30:][:name]), Value: b[30+name:][:value]})
			b = b[30+name+value:]
		}
		return nil
	})
	return list, err
}
