// SPDX-License-Identifier: Apache-2.0

package xfs

import (
	"slices"

	"tandem/internal/image/tree"
)

// Extended attributes have a fork of their own, at the end of the inode. It holds them, or the extents of leaf blocks that do.

// Flags of an attribute.
const (
	attrLocal      = 0x01 // its value is in the leaf
	attrTrusted    = 0x02
	attrSecurity   = 0x04
	attrParent     = 0x08 // it is for the file system's own use
	attrIncomplete = 0x80
)

const (
	maxAttrFork  = 16 << 20
	remoteHeader = 56 // of each block of a value, in version 5
)

// attrFork returns that part of the inode, which is empty if it has none.
func (n inode) attrFork() []byte {
	return n[n.coreSize()+len(n.fork()):]
}

// attrInode returns an inode whose data is the attribute fork of n.
func (n inode) attrInode() inode {
	a := slices.Concat(n[:n.coreSize()], n.attrFork())
	a[5], a[82] = n[83], 0
	if n.has(largeCounts) {
		be.PutUint64(a[24:], uint64(be.Uint32(n[76:])))
	} else {
		be.PutUint32(a[76:], uint32(be.Uint16(n[80:])))
	}
	return a
}

// attributes collects those of one inode.
type attributes struct {
	list  []tree.Xattr
	bytes int
}

func (o *opened) Xattrs() ([]tree.Xattr, error) {
	var found attributes
	fork := o.inode.attrFork()
	switch {
	case len(fork) < 4:
		return nil, nil
	case o.inode[83] == formatLocal:
		err := found.addShort(fork)
		return found.list, err
	}
	list, err := o.r.extents(o.inode.attrInode())
	if err != nil || len(list) == 0 {
		return nil, err
	}
	blocks := list[len(list)-1].first + list[len(list)-1].count
	if blocks > maxAttrFork/uint64(o.r.block) {
		return nil, tree.ErrXattrs
	}
	all, err := o.r.fill(list, int64(blocks)*o.r.block)
	for at := int64(0); at < int64(len(all)) && err == nil; at += o.r.block {
		err = found.addLeaf(o.r, all[at:][:o.r.block], all)
	}
	return found.list, err
}

// addShort reads a size and a count, and for each attribute two lengths, its flags, its name and its value.
func (a *attributes) addShort(b []byte) (err error) {
	count := int(b[2])
	for b = b[4:]; count > 0 && err == nil; count-- {
		if len(b) < 3 || len(b) < 3+int(b[0])+int(b[1]) {
			return tree.ErrXattrs
		}
		name := b[3:][:b[0]]
		value := b[3+len(name):][:b[1]]
		err, b = a.add(b[2], name, value), b[3+len(name)+len(value):]
	}
	return err
}

// addLeaf reads a block of the fork, if it is a leaf.
func (a *attributes) addLeaf(r *Reader, b, fork []byte) error {
	magic, countAt, header := uint16(0xfbee), 12, 32
	if r.v5 {
		magic, countAt, header = 0x3bee, 56, 80
	}
	if be.Uint16(b[8:]) != magic || string(b[:4]) == "XARM" {
		return nil
	}
	count := int(be.Uint16(b[countAt:]))
	if header+8*count > len(b) {
		return tree.ErrXattrs
	}
	for entry := range slices.Chunk(b[header:][:8*count], 8) {
		record, flags := b[min(int(be.Uint16(entry[4:])), len(b)):], entry[6]
		var name, value []byte
		switch {
		case flags&attrIncomplete != 0:
			continue
		case flags&attrLocal != 0 && len(record) >= 3 && len(record) >= 3+int(record[2])+int(be.Uint16(record)):
			name = record[3:][:record[2]]
			value = record[3+len(name):][:be.Uint16(record)]
		case flags&attrLocal == 0 && len(record) >= 9 && len(record) >= 9+int(record[8]):
			size := int64(be.Uint32(record[4:]))
			name, value = record[9:][:record[8]], r.remoteValue(fork, int64(be.Uint32(record)), size)
			if int64(len(value)) != size {
				return tree.ErrXattrs
			}
		default:
			return tree.ErrXattrs
		}
		if err := a.add(flags, name, value); err != nil {
			return err
		}
	}
	return nil
}

// remoteValue returns as much of a value in blocks of its own as the fork has.
func (r *Reader) remoteValue(fork []byte, block, size int64) (value []byte) {
	for at := block * r.block; at < int64(len(fork)) && int64(len(value)) < size; at += r.block {
		part := fork[at:][:r.block]
		if r.v5 {
			part = part[remoteHeader:]
		}
		value = append(value, part[:min(int64(len(part)), size-int64(len(value)))]...)
	}
	return value
}

func (a *attributes) add(flags byte, name, value []byte) error {
	if a.bytes += 1 + len(name) + len(value); a.bytes > tree.MaxXattrs {
		return tree.ErrXattrs
	}
	x := tree.Xattr{Name: "user." + string(name), Value: value}
	switch {
	case flags&(attrParent|attrIncomplete) != 0:
		return nil
	case flags&attrSecurity != 0:
		x.Name = "security." + string(name)
	case flags&attrTrusted == 0:
	case string(name) == "SGI_ACL_FILE":
		x = tree.Xattr{Name: tree.AccessACL, Value: aclOf(value)}
	case string(name) == "SGI_ACL_DEFAULT":
		x = tree.Xattr{Name: tree.DefaultACL, Value: aclOf(value)}
	default:
		x.Name = "trusted." + string(name)
	}
	a.list = append(a.list, x)
	return nil
}

// aclOf converts a list as XFS stores it: a count, and for each entry a tag, an ID and the permissions.
func aclOf(b []byte) tree.ACL {
	acl := tree.NewACL()
	for b = b[min(4, len(b)):]; len(b) >= 12; b = b[12:] {
		acl = acl.With(uint16(be.Uint32(b)), be.Uint16(b[8:]), be.Uint32(b[4:]))
	}
	return acl
}
