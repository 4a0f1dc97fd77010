// SPDX-License-Identifier: Apache-2.0

package ext4

import "tandem/internal/image/tree"

// Extended attributes lie after the fields of an inode, and in one further block.
// Source: Linux, Documentation/filesystems/ext4/attributes.rst.
const (
	attributesMagic = 0xEA020000
	attributeHeader = 16
	maxAttribute    = 64 << 10
)

// namespaces are the beginnings of names, by their index. The others are for the file system's own use.
var namespaces = map[byte]string{1: "user.", 2: tree.AccessACL, 3: tree.DefaultACL, 4: "trusted.", 6: "security."}

func (o *opened) Xattrs() (list []tree.Xattr, err error) {
	if rest := o.inode[o.inode.fieldsEnd():]; len(rest) > 4 && le.Uint32(rest) == attributesMagic {
		if list, err = o.r.attributes(rest[4:], rest[4:]); err != nil {
			return nil, err
		}
	}
	block := uint64(le.Uint32(o.inode[0x68:])) | uint64(le.Uint16(o.inode[0x76:]))<<32
	if block == 0 {
		return list, nil
	}
	b, err := o.r.readBlock(block)
	if err != nil {
		return nil, err
	}
	if le.Uint32(b) != attributesMagic {
		return nil, tree.ErrXattrs
	}
	more, err := o.r.attributes(b[32:], b)
	return append(list, more...), err
}

// attributes reads a list of entries, whose values lie in an area or in inodes of their own.
func (r *Reader) attributes(entries, area []byte) (list []tree.Xattr, err error) {
	for total := 0; len(entries) >= attributeHeader && le.Uint32(entries) != 0; {
		end, offset, inode, size := attributeHeader+int(entries[0]), int(le.Uint16(entries[2:])), le.Uint32(entries[4:]), int(le.Uint32(entries[8:]))
		if total += end + size; end > len(entries) || total > tree.MaxXattrs || inode == 0 && offset+size > len(area) {
			return nil, tree.ErrXattrs
		}
		prefix, shown := namespaces[entries[1]]
		x := tree.Xattr{Name: prefix + string(entries[attributeHeader:end])}
		if inode == 0 {
			x.Value = area[offset:][:size]
		} else if x.Value, err = r.largeValue(inode); err != nil {
			return nil, err
		}
		if x.Name == tree.AccessACL || x.Name == tree.DefaultACL {
			x.Value = aclOf(x.Value)
		}
		if total += len(x.Value) - size; shown {
			list = append(list, x)
		}
		entries = entries[min((end+3)&^3, len(entries)):]
	}
	return list, nil
}

func (r *Reader) largeValue(inode uint32) ([]byte, error) {
	n, err := r.open(inode)
	if err != nil {
		return nil, err
	}
	return tree.ReadAll(n, maxAttribute)
}

// aclOf converts a list as ext4 stores it: a version, and entries that have an ID only if they need one.
func aclOf(b []byte) tree.ACL {
	acl := tree.NewACL()
	for b = b[min(4, len(b)):]; len(b) >= 4; {
		tag, permissions, id := le.Uint16(b), le.Uint16(b[2:]), uint32(0)
		if b = b[4:]; tree.NamesID(tag) && len(b) >= 4 {
			id, b = le.Uint32(b), b[4:]
		}
		acl = acl.With(tag, permissions, id)
	}
	return acl
}
