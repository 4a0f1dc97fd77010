// SPDX-License-Identifier: Apache-2.0

package xfs

import "fmt"

// each calls fn for the names of a directory until it says false.
func (r *Reader) each(n inode, fn func(name string, inode uint64) bool) error {
	if n.format() == formatLocal {
		return r.short(n.fork(), fn)
	}
	list, err := r.extents(n)
	if err != nil {
		return err
	}
	end := uint64(0) // of the blocks with names
	for _, e := range list {
		if e.first < leafOffset/uint64(r.block) {
			end = e.first + e.count
		}
	}
	if end > maxDirectory/uint64(r.block) {
		return fmt.Errorf("%w: a directory of %d blocks", ErrFormat, end)
	}
	b, err := r.fill(list, int64(end)*r.block)
	for ; err == nil && int64(len(b)) >= r.dirBlock; b = b[r.dirBlock:] {
		var more bool
		if more, err = r.names(b[:r.dirBlock], fn); !more {
			return err
		}
	}
	return err
}

// short reads a directory that lies in its inode: counts, the parent, and for each name its
// length, an offset, itself, a type, and an inode's number of 4 or 8 bytes.
func (r *Reader) short(b []byte, fn func(string, uint64) bool) error {
	bad := fmt.Errorf("%w: a damaged directory", ErrFormat)
	if len(b) < 10 {
		return bad
	}
	count, wide := int(b[0]), 4
	if b[1] != 0 {
		wide = 8
	}
	b = b[2+wide:]
	typed := 0
	if r.ftypes {
		typed = 1
	}
	for range count {
		if len(b) < 3 || len(b) < 3+int(b[0])+typed+wide {
			return bad
		}
		name := string(b[3 : 3+int(b[0])])
		b = b[3+len(name)+typed:]
		number := uint64(be.Uint32(b))
		if wide == 8 {
			number = be.Uint64(b)
		}
		b = b[wide:]
		if !fn(name, number) {
			return nil
		}
	}
	return nil
}

// names reads one block of a directory: an inode's number, a length, a name, a type, all in
// multiples of 8 bytes; free room begins with 0xffff and its length.
func (r *Reader) names(b []byte, fn func(string, uint64) bool) (more bool, err error) {
	bad := fmt.Errorf("%w: a damaged directory", ErrFormat)
	header, typed, magic := 16, 0, string(b[:4])
	if r.v5 {
		header = 64
	}
	if r.ftypes {
		typed = 1
	}
	switch magic {
	case "XD2D", "XDD3":
	case "XD2B", "XDB3": // alone, with an index at its end
		index := int64(be.Uint32(b[len(b)-8:]))*8 + 8
		if index > int64(len(b)-header) {
			return false, bad
		}
		b = b[:int64(len(b))-index]
	case "\x00\x00\x00\x00": // a hole
		return true, nil
	default:
		return false, bad
	}
	for b = b[header:]; len(b) >= 16; {
		size := int(be.Uint16(b[2:]))
		if be.Uint16(b) != 0xffff {
			length := int(b[8])
			if size = (8 + 1 + length + typed + 2 + 7) &^ 7; size > len(b) {
				return false, bad
			}
			if name := string(b[9 : 9+length]); name != "." && name != ".." && !fn(name, be.Uint64(b)) {
				return false, nil
			}
		}
		if size < 8 || size > len(b) {
			return false, bad
		}
		b = b[size:]
	}
	return true, nil
}
