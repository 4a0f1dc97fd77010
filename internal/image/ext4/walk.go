// SPDX-License-Identifier: Apache-2.0

package ext4

import (
	"fmt"
	"maps"
	"path"
	"slices"
	"time"

	"tandem/internal/image/tree"
)

// File is a name in a file system, as Walk tells of it.
type File struct {
	Name   string // an absolute path
	Kind   Kind
	Attr   Attr
	Inode  uint32 // the same for all names of one file
	Size   int64
	Links  int
	Rdev   [2]uint32 // of a device: major, minor
	Target string    // of a symbolic link

	inode diskInode
}

const maxFiles = 16 << 20

// Walk tells of all names below the root, a folder before what is in it, in the order of
// their names.
func (r *Reader) Walk(fn func(File) error) error {
	seen, count := map[uint32]bool{rootInode: true}, 0
	var walk func(dir string, n diskInode) error
	walk = func(dir string, n diskInode) error {
		list := map[string]uint32{}
		if err := r.each(n, func(d DirEntry, inode uint32) bool { list[d.Name] = inode; return true }); err != nil {
			return fmt.Errorf("ext4: list %s: %w", dir, err)
		}
		for _, name := range slices.Sorted(maps.Keys(list)) {
			f, err := r.file(path.Join(dir, name), list[name])
			if count++; count > maxFiles {
				err = fmt.Errorf("%w: more than %d names", ErrFormat, maxFiles)
			}
			if err == nil {
				err = fn(f)
			}
			if err == nil && f.Kind == Dir {
				if seen[f.Inode] {
					return fmt.Errorf("%w: the directory %s contains itself", ErrFormat, f.Name)
				}
				seen[f.Inode] = true
				err = walk(f.Name, f.inode)
			}
			if err != nil {
				return err
			}
		}
		return nil
	}
	root, err := r.inode(rootInode)
	if err != nil {
		return err
	}
	return walk("/", root)
}

func (r *Reader) file(name string, number uint32) (f File, err error) {
	n, err := r.inode(number)
	if err != nil {
		return f, fmt.Errorf("ext4: %s: %w", name, err)
	}
	f = File{Name: name, Kind: n.kind(), Inode: number, Size: n.size(), Links: int(le.Uint16(n[0x1A:])), inode: n, Attr: Attr{
		Mode: le.Uint16(n) & 0o7777, Time: time.Unix(int64(int32(le.Uint32(n[0x10:]))), 0).UTC(),
		UID: uint32(le.Uint16(n[2:])) | uint32(le.Uint16(n[0x78:]))<<16, GID: uint32(le.Uint16(n[0x18:])) | uint32(le.Uint16(n[0x7A:]))<<16}}
	switch f.Kind {
	case Symlink:
		f.Target, err = r.target(n)
	case Char, Block:
		f.Rdev[0], f.Rdev[1] = n.device()
	}
	return f, err
}

// Xattrs returns the extended attributes of a file that Walk has found.
func (r *Reader) Xattrs(f File) ([]tree.Xattr, error) {
	return (&opened{r, f.Inode, f.inode}).Xattrs()
}

// Content returns the bytes of a regular file that Walk has found, of at most limit.
func (r *Reader) Content(f File, limit int64) ([]byte, error) {
	b, err := r.content(f.inode, limit)
	if err != nil {
		return nil, fmt.Errorf("ext4: read %s: %w", f.Name, err)
	}
	return b, nil
}
