// SPDX-License-Identifier: Apache-2.0

package ext4

import (
	"cmp"
	"errors"
	"maps"
	"math/bits"
	"slices"
	"strings"

	"tandem/internal/image/tree"
)

// ErrXattr says that a file lacks some of the extended attributes that it was given. It has the others.
var ErrXattr = errors.New("ext4 has no room or no form for an extended attribute")

const (
	inodeXattrs = 128 + 32 + 4 // where the entries begin in an inode
	blockXattrs = 32           // and in a block
)

// xattrs are a file's extended attributes.
type xattrs struct {
	values       map[string][]byte
	inode, block []byte // as they are stored; an unused place is nil
}

type attribute struct {
	namespace byte
	name      string
	value     []byte
}

// AddXattrs gives a name extended attributes, or new values for them. A symbolic link is not followed.
func (fs *FS) AddXattrs(name string, list ...tree.Xattr) error {
	n, err := fs.lookup(name, false)
	if err != nil {
		return fs.wrap("change", name, err)
	}
	values := map[string][]byte{}
	if n.xattrs != nil {
		maps.Copy(values, n.xattrs.values) // a fork may share them
	}
	for _, x := range list {
		values[x.Name] = x.Value
	}
	var inode, block []attribute
	inodeRoom, blockRoom := inodeSize-inodeXattrs-4, blockSize-blockXattrs-4
	// In this order, capabilities and ACLs get their room before the users' attributes.
	for _, key := range slices.Sorted(maps.Keys(values)) {
		a, ok := attributeOf(tree.Xattr{Name: key, Value: values[key]})
		switch size := attributeHeader + pad4(len(a.name)) + pad4(len(a.value)); {
		case ok && size <= inodeRoom:
			inode, inodeRoom = append(inode, a), inodeRoom-size
		case ok && size <= blockRoom:
			block, blockRoom = append(block, a), blockRoom-size
		default:
			delete(values, key)
			err = ErrXattr
		}
	}
	n.xattrs = &xattrs{values, packAttributes(inode, 0, inodeSize-inodeXattrs), packAttributes(block, blockXattrs, blockSize)}
	return fs.wrap("change", name, err)
}

func pad4(n int) int { return (n + 3) &^ 3 }

func attributeOf(x tree.Xattr) (attribute, bool) {
	for index, prefix := range namespaces {
		rest, ok := strings.CutPrefix(x.Name, prefix)
		switch {
		case !ok:
		case prefix == tree.AccessACL || prefix == tree.DefaultACL:
			return attribute{index, "", storedACL(x.Value)}, rest == "" && len(x.Value)%8 == 4
		default:
			return attribute{index, rest, x.Value}, rest != "" && len(x.Name) <= maxName && !strings.Contains(rest, "\x00")
		}
	}
	return attribute{}, false
}

// storedACL is the inverse of aclOf.
func storedACL(acl tree.ACL) []byte {
	b := []byte{1, 0, 0, 0}
	for acl = acl[min(4, len(acl)):]; len(acl) >= 8; acl = acl[8:] {
		if b = append(b, acl[:4]...); tree.NamesID(le.Uint16(acl)) {
			b = append(b, acl[4:8]...)
		}
	}
	return b
}

// packAttributes fills an area: the entries from an offset on, in the order that Linux searches in, and their values from its end.
func packAttributes(list []attribute, at, end int) []byte {
	if len(list) == 0 {
		return nil
	}
	slices.SortFunc(list, func(a, b attribute) int {
		return cmp.Or(cmp.Compare(a.namespace, b.namespace), cmp.Compare(len(a.name), len(b.name)), cmp.Compare(a.name, b.name))
	})
	area := make([]byte, end)
	for _, a := range list {
		end -= pad4(len(a.value))
		entry, value := area[at:], area[end:][:pad4(len(a.value))]
		copy(value, a.value)
		entry[0], entry[1] = byte(len(a.name)), a.namespace
		if len(value) > 0 {
			le.PutUint16(entry[2:], uint16(end))
		}
		le.PutUint32(entry[8:], uint32(len(a.value)))
		le.PutUint32(entry[12:], attributeHash(a.name, value))
		at += attributeHeader + pad4(copy(entry[attributeHeader:], a.name))
	}
	return area
}

func attributeHash(name string, value []byte) (hash uint32) {
	for _, c := range []byte(name) {
		hash = bits.RotateLeft32(hash, 5) ^ uint32(c)
	}
	for word := range slices.Chunk(value, 4) {
		hash = bits.RotateLeft32(hash, 16) ^ le.Uint32(word)
	}
	return hash
}

func (fs *FS) writeXattrs(x *xattrs, inode []byte) error {
	if x == nil {
		return nil
	}
	le.PutUint32(inode[inodeXattrs-4:], attributesMagic)
	copy(inode[inodeXattrs:], x.inode)
	if x.block == nil {
		return nil
	}
	le.PutUint32(x.block[0:], attributesMagic)
	le.PutUint32(x.block[4:], 1) // references
	le.PutUint32(x.block[8:], 1) // blocks
	e, err := fs.addBlock(x.block)
	le.PutUint32(inode[0x68:], uint32(e.start))
	return err
}
