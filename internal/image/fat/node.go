// SPDX-License-Identifier: Apache-2.0

package fat

import (
	"fmt"
	"time"

	"tandem/internal/image/tree"
)

const isReadOnly = 0x01

// Top returns the root directory.
func (r *Reader) Top() (tree.Node, error) { return &opened{r, r.root}, nil }

// opened implements tree.Node. FAT has no owners and modes, so a file has those that Linux gives it by default.
type opened struct {
	r *Reader
	entry
}

func (o *opened) Info() tree.Info {
	modified := time.Unix(o.modified, 0)
	info := tree.Info{Mode: uint32(tree.Regular) | 0o755, Links: 1, Size: o.size, Accessed: modified, Modified: modified, Changed: modified}
	if o.isDir {
		info.Mode, info.Inode, info.Size = uint32(tree.Directory)|0o755, uint64(o.first)+1, 0
	} else if o.readOnly {
		info.Mode &^= 0o222
	}
	return info
}

// modifiedOf reads the date and the time of an entry. They have no zone, and are taken for UTC.
func modifiedOf(b []byte) int64 {
	clock, date := int(le.Uint16(b[22:])), int(le.Uint16(b[24:]))
	return time.Date(1980+date>>9, time.Month(max(date>>5&15, 1)), max(date&31, 1), clock>>11, clock>>5&63, clock&31*2, 0, time.UTC).Unix()
}

func (o *opened) Entries() (list []tree.Entry, err error) {
	entries, err := o.r.entries(o.entry)
	for _, e := range entries {
		list = append(list, tree.Entry{Name: e.name, Open: func() (tree.Node, error) { return &opened{o.r, e}, nil }})
	}
	return list, err
}

func (o *opened) Extents() (list []tree.Extent, err error) {
	r := o.r
	for offset, c := int64(0), o.first; offset < o.size && err == nil; offset += r.cluster {
		if c < 2 || c >= r.count {
			return nil, fmt.Errorf("%w: a file is truncated", ErrFormat)
		}
		if list, err = tree.Append(list, tree.Extent{Offset: offset, Length: r.cluster, Source: r.readAt, At: r.data + int64(c-2)*r.cluster}); err == nil {
			c, err = r.next(c)
		}
	}
	return list, err
}

func (*opened) Target() (string, error)       { return "", nil }
func (*opened) Xattrs() ([]tree.Xattr, error) { return nil, nil }
