// SPDX-License-Identifier: Apache-2.0

package ext4

import (
	"archive/tar"
	"io"
	"strings"

	"tandem/internal/image/tree"
)

// XattrRecord begins the key of an extended attribute in a tar header.
const XattrRecord = "SCHILY.xattr."

// tarEscapes undoes what GNU tar does to the name of an attribute.
var tarEscapes = strings.NewReplacer("%3D", "=", "%25", "%")

// Extract makes what an entry of a tar archive describes, with its holes and extended attributes.
func (fs *FS) Extract(h *tar.Header, body io.Reader) (err error) {
	name, a := "/"+h.Name, Attr{Mode: uint16(h.Mode & 0o7777), UID: uint32(h.Uid), GID: uint32(h.Gid), Time: h.ModTime}
	sparse := h.Typeflag == tar.TypeGNUSparse
	var list []tree.Xattr
	for key, value := range h.PAXRecords {
		sparse = sparse || strings.HasPrefix(key, "GNU.sparse.")
		if key, ok := strings.CutPrefix(key, XattrRecord); ok && key != "security.selinux" { // a label belongs to its host's policy
			list = append(list, tree.Xattr{Name: tarEscapes.Replace(key), Value: []byte(value)})
		}
	}
	switch h.Typeflag {
	case tar.TypeXGlobalHeader:
		return nil
	case tar.TypeLink:
		return fs.Link(name, "/"+h.Linkname)
	case tar.TypeDir:
		err = fs.Mkdir(name, a)
	case tar.TypeSymlink:
		err = fs.Symlink(name, h.Linkname, a)
	case tar.TypeChar:
		err = fs.Mknod(name, Char, uint32(h.Devmajor), uint32(h.Devminor), a)
	case tar.TypeBlock:
		err = fs.Mknod(name, Block, uint32(h.Devmajor), uint32(h.Devminor), a)
	case tar.TypeFifo:
		err = fs.Mknod(name, FIFO, 0, 0, a)
	default:
		err = fs.create(name, &node{kind: Regular, attr: a, links: 1, size: h.Size, sparse: sparse}, body)
	}
	if err != nil || len(list) == 0 {
		return err
	}
	return fs.AddXattrs(name, list...)
}
