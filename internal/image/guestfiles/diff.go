// SPDX-License-Identifier: Apache-2.0

package guestfiles

import (
	"bytes"
	"cmp"
	"errors"
	"io/fs"
	"slices"
	"time"

	"tandem/client"
)

// Change is a path that differs between two moments.
type Change struct {
	Path    client.GuestName  `json:"path"`
	Kind    ChangeKind        `json:"change"`
	Aspects []Aspect          `json:"what,omitempty"` // of a changed file
	Before  *client.GuestFile `json:"before,omitempty"`
	After   *client.GuestFile `json:"after,omitempty"`
}

// ChangeKind says what has happened to a path.
type ChangeKind string

// The kinds.
const (
	Added   ChangeKind = "added"
	Changed ChangeKind = "changed"
	Deleted ChangeKind = "deleted"

	Unchanged ChangeKind = "unchanged"
)

// Aspect is something of a file that can differ.
type Aspect string

// The aspects. The time of a directory is none, because it follows from its names.
const (
	TypeAspect    Aspect = "type"
	ContentAspect Aspect = "content" // also the target of a link, and the number of a device
	ModeAspect    Aspect = "mode"
	OwnerAspect   Aspect = "owner" // or the group
	XattrsAspect  Aspect = "attributes"
	TimeAspect    Aspect = "time" // only if nothing else has changed
)

// Diff calls each for all that differs at and below a path, a directory before its files. See Client.Find for the path.
func Diff(before, after *Client, typed string, r *Report, each func(Change)) error {
	d := newDiffer(before, after, r, func(c Change, _, _ *File) {
		if c.Kind != Unchanged {
			each(c)
		}
	})
	var top pair
	var missing error
	for i, side := range d.sides {
		found, err := side.Find(typed)
		if errors.Is(err, fs.ErrNotExist) && missing == nil {
			missing = err
			continue
		} else if err != nil {
			return err
		}
		for _, text := range found.Warnings {
			r.Warn(text)
		}
		top[i] = placed{found.Path, &found.File}
	}
	return d.compare(top)
}

// Compare is Diff for files that were found already, one of which may be nil. It also calls each for the paths that are Unchanged.
func Compare(before, after *Client, path string, was, is *File, r *Report, each func(c Change, was, is *File)) error {
	return newDiffer(before, after, r, each).compare(pair{{path, was}, {path, is}})
}

func newDiffer(before, after *Client, r *Report, each func(c Change, was, is *File)) *differ {
	return &differ{sides: [2]*lister{newLister(before), newLister(after)}, Report: r, each: each}
}

type differ struct {
	sides [2]*lister
	*Report
	each func(c Change, was, is *File)
}

// placed is a file of one moment. It is nil if that has none there.
type placed struct {
	path string
	*File
}

// pair is a path before and after.
type pair [2]placed

func (d *differ) compare(p pair) (err error) {
	name := cmp.Or(p[0].path, p[1].path)
	for _, side := range p {
		if side.File != nil && side.Warning != "" {
			d.Warn(side.Warning)
		}
		if side.File != nil && side.Error != "" {
			d.fail(name, side.Error)
			return nil
		}
	}
	switch {
	case p[0].File == nil:
		d.each(Change{Path: client.GuestName(name), Kind: Added, After: &p[1].GuestFile}, nil, p[1].File)
	case p[1].File == nil:
		d.each(Change{Path: client.GuestName(name), Kind: Deleted, Before: &p[0].GuestFile}, p[0].File, nil)
	default:
		aspects, err := d.aspects(p)
		if err != nil {
			return d.survive(name, err)
		}
		kind := Unchanged
		if len(aspects) > 0 {
			kind = Changed
		}
		d.each(Change{client.GuestName(name), kind, aspects, &p[0].GuestFile, &p[1].GuestFile}, p[0].File, p[1].File)
	}
	var lists [2][]File
	for i, side := range p {
		if side.File == nil || side.Type != client.TypeDirectory {
			continue
		}
		if lists[i], err = d.sides[i].children(side.path, *side.File); err != nil {
			return d.survive(name, err)
		}
		defer d.sides[i].release(lists[i])
	}
	return d.merge(p, lists)
}

// merge compares the files of two directories, which are in order.
func (d *differ) merge(dirs pair, lists [2][]File) (err error) {
	for err == nil && len(lists[0])+len(lists[1]) > 0 {
		takes := [2]bool{len(lists[0]) > 0, len(lists[1]) > 0}
		if takes[0] && takes[1] {
			takes = [2]bool{lists[0][0].Name <= lists[1][0].Name, lists[1][0].Name <= lists[0][0].Name}
		}
		var next pair
		for i := range next {
			if takes[i] {
				next[i], lists[i] = placed{join(dirs[i].path, lists[i][0].Name), &lists[i][0]}, lists[i][1:]
			}
		}
		err = d.compare(next)
	}
	return err
}

func (d *differ) aspects(p pair) (list []Aspect, err error) {
	a, b := p[0].File, p[1].File
	if a.Type != b.Type {
		return []Aspect{TypeAspect}, nil
	}
	same := a.Target == b.Target && a.Major == b.Major && a.Minor == b.Minor
	if a.Type == client.TypeFile {
		if same, err = d.sameContent(p); err != nil {
			return nil, err
		}
	}
	add := func(aspect Aspect, differs bool) {
		if differs {
			list = append(list, aspect)
		}
	}
	add(ContentAspect, !same)
	add(ModeAspect, a.Mode != b.Mode)
	add(OwnerAspect, a.UID != b.UID || a.GID != b.GID)
	add(XattrsAspect, !sameXattrs(a.Xattrs, b.Xattrs))
	add(TimeAspect, len(list) == 0 && a.Type != client.TypeDirectory && !a.Modified.Equal(b.Modified))
	return list, nil
}

func sameXattrs(a, b []Xattr) bool {
	byName := func(x, y Xattr) int { return cmp.Compare(x.Name, y.Name) }
	slices.SortFunc(a, byName)
	slices.SortFunc(b, byName)
	return slices.EqualFunc(a, b, func(x, y Xattr) bool { return x.Name == y.Name && bytes.Equal(x.Value, y.Value) })
}

// settleTime is how long a file's inode on the disk may lag behind its data.
const settleTime = time.Minute

// sameContent reads the files only if their inodes don't settle the question. No program can set the time of a change back, as
// it can that of a modification.
func (d *differ) sameContent(p pair) (bool, error) {
	a, b := p[0].File, p[1].File
	switch untouched := a.Stamp != 0 && a.Stamp == b.Stamp && a.ID.Inode == b.ID.Inode; {
	case a.Size != b.Size:
		return false, nil
	case untouched && a.Changed.Before(d.sides[0].Time.Add(-settleTime)):
		return true, nil
	}
	var data []Range
	for i, side := range p {
		ranges, err := d.sides[i].Ranges(side.path, side.Size)
		if err != nil {
			return false, err
		}
		data = append(data, ranges...)
	}
	slices.SortFunc(data, func(x, y Range) int { return cmp.Compare(x.Offset, y.Offset) })
	at, step := int64(0), int64(pieceSize) // most files that differ do so early
	for _, part := range data {
		for at = max(at, part.Offset); at < part.Offset+part.Length; step = min(2*step, maxRead) {
			length := min(step, part.Offset+part.Length-at)
			if same, err := d.sameBytes(p, Range{at, length}); err != nil || !same {
				return false, err
			}
			at += length
		}
	}
	return true, nil
}

func (d *differ) sameBytes(p pair, part Range) (bool, error) {
	a, b := make([]byte, part.Length), make([]byte, part.Length)
	err := cmp.Or(d.sides[0].ReadAt(p[0].path, a, part.Offset), d.sides[1].ReadAt(p[1].path, b, part.Offset))
	return bytes.Equal(a, b), err
}
