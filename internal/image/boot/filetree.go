// SPDX-License-Identifier: Apache-2.0

package boot

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"maps"
	"path"
	"slices"
	"strings"

	"tandem/internal/image/btrfs"
	"tandem/internal/image/ext4"
	"tandem/internal/image/tree"
	"tandem/internal/image/xfs"
)

// FileTree is the files of a machine that was not shut down, at the paths that its programs used. One goroutine can use it at a time.
type FileTree struct {
	volumes []*guestVolume
	roots   []File            // several only if no disk has a system, and then a path is on the first that has it
	mounts  map[string]File   // by their Path
	notes   map[string]string // likewise
	others  []string          // what the disks have beside the volumes

	listings map[listingKey][]tree.Entry
	listed   int // names in those
}

// guestVolume is a file system with the changes of its journal.
type guestVolume struct {
	*volume
	disk   int    // its slot
	title  string // what people type for it
	broken error  // why its journal can't be read
	named  bool   // the fstab has it
}

// File is a file of any kind in a FileTree.
type File struct {
	tree.Node
	Path  string   // without symbolic links
	Mount int      // differs for each mount
	Notes []string // why it, or a directory above it, may not be what the guest saw
	Err   error    // why it can't be read

	volume  *guestVolume
	offDisk bool // it stands in for a file system that is on no disk
}

// OpenFileTree reads the file systems of some disks, by slot, and follows the fstab. If a volume is named, the tree has only that one.
func OpenFileTree(devices []*io.SectionReader, volume string) (*FileTree, error) {
	all := openDisks(devices)
	t := &FileTree{mounts: map[string]File{}, notes: map[string]string{}, listings: map[listingKey][]tree.Entry{}}
	for slot, d := range all {
		for _, v := range d.volumes {
			t.volumes = append(t.volumes, &guestVolume{volume: v, disk: slot, title: titleOf(slot, v.names), broken: v.replayJournal()})
		}
		for _, other := range d.others {
			if slot == len(devices) || devices[slot].Size() > 0 {
				t.others = append(t.others, strings.Replace(other, "hd0", fmt.Sprint("disk", slot), 1))
			}
		}
	}
	if volume != "" {
		return t, t.showOnly(volume)
	}
	if root := all.root(); root != nil {
		return t, t.mountAll(root)
	}
	if len(t.volumes) == 0 {
		return nil, fmt.Errorf("there is no file system that tandem can read (%s)", t.describe())
	}
	for _, v := range t.volumes {
		t.roots = append(t.roots, t.top(v, nil))
	}
	if len(t.volumes) > 1 {
		t.roots[0].Notes = []string{fmt.Sprintf("no disk has an fstab, so this is %s; choose another with --volume (%s)", t.volumes[0].title, t.describe())}
	}
	return t, nil
}

func titleOf(slot int, names []string) string {
	if logical, is := strings.CutPrefix(names[0], "lvm/"); is {
		return logical
	}
	return fmt.Sprint("disk", slot, strings.Replace(strings.TrimPrefix(names[len(names)-1], "hd0"), ",", "p", 1))
}

func (v *volume) replayJournal() error {
	switch fs := v.fileSystem.(type) {
	case *ext4.Reader:
		replayed, err := fs.Replayed()
		if err != nil {
			return err
		}
		v.fileSystem = replayed
	case *xfs.Reader:
		replayed, err := fs.Replayed()
		if err != nil {
			return err
		}
		v.fileSystem = replayed
	}
	return nil
}

// btrfs returns the reader of a Btrfs, or nil.
func (v *volume) btrfs() *btrfs.Reader {
	fs := v.fileSystem
	if both, is := fs.(either); is {
		fs = both[0]
	}
	r, _ := fs.(*btrfs.Reader)
	return r
}

// describe says what the disks have.
func (t *FileTree) describe() string {
	var list []string
	for _, v := range t.volumes {
		list = append(list, v.title+": "+v.format)
	}
	return "the disks have " + cmp.Or(strings.Join(append(list, t.others...), "; "), "nothing")
}

func (t *FileTree) showOnly(name string) error {
	i := slices.IndexFunc(t.volumes, func(v *guestVolume) bool {
		return v.title == name || v.label == name || strings.EqualFold(v.uuid, name)
	})
	if i < 0 {
		return fmt.Errorf("there is no volume %.80q (%s)", name, t.describe())
	}
	t.roots = []File{t.top(t.volumes[i], options{"subvol=/"})}
	return nil
}

// Root returns the top directory.
func (t *FileTree) Root() File { return t.roots[0] }

// Lookup finds what a path leads to. Unless follow is set, that may be a symbolic link.
func (t *FileTree) Lookup(name string, follow bool) (f File, err error) {
	for _, root := range t.roots {
		if f, err = t.lookupFrom(root, name, follow); !errors.Is(err, tree.ErrNotExist) {
			return f, cmp.Or(err, f.Err)
		}
	}
	return f, t.missing(name)
}

func (t *FileTree) lookupFrom(root File, name string, follow bool) (File, error) {
	dir, last := path.Split(name)
	if follow || last == "" || last == "." || last == ".." {
		return tree.Lookup(walker{t, root}, name)
	}
	parent, err := tree.Lookup(walker{t, root}, dir)
	if err != nil {
		return File{}, err
	}
	return t.child(parent, last)
}

// missingError is tree.ErrNotExist in other words.
type missingError string

func (e missingError) Error() string { return string(e) }
func (missingError) Unwrap() error   { return tree.ErrNotExist }

func (t *FileTree) missing(name string) error {
	name = path.Join("/", name)
	text := fmt.Sprintf("the guest's disks have no %s at that time: tandem archive ls shows what is in %s", name, path.Dir(name))
	for _, v := range t.volumes {
		if len(t.mounts) > 0 && !v.named {
			text += "; " + v.unnamed()
		}
	}
	return missingError(text)
}

// walker implements tree.Source.
type walker struct {
	t    *FileTree
	root File
}

func (w walker) Root() (File, error)                       { return w.root, nil }
func (w walker) Child(dir File, name string) (File, error) { return w.t.child(dir, name) }

func (t *FileTree) child(dir File, name string) (File, error) {
	if mounted, is := t.mounts[path.Join(dir.Path, name)]; is {
		return t.below(dir, mounted), nil
	}
	list, err := t.entries(dir)
	if err != nil {
		return File{}, err
	}
	switch e, found := tree.Find(list, name, dir.volume != nil && dir.volume.format == "FAT"); {
	case found:
		return t.open(dir, e)
	case dir.offDisk:
		return File{}, errors.New(t.notes[dir.Path])
	}
	return File{}, cmp.Or(dir.Err, tree.ErrNotExist)
}

func (t *FileTree) open(dir File, e tree.Entry) (File, error) {
	node, err := e.Open()
	if err != nil {
		return File{}, err
	}
	return t.below(dir, File{Node: node, Path: path.Join(dir.Path, e.Name), Mount: dir.Mount, Err: dir.Err, volume: dir.volume}), nil
}

// below gives a file its own note, and those of its directory.
func (t *FileTree) below(dir, f File) File {
	if f.Notes = dir.Notes; t.notes[f.Path] != "" {
		f.Notes = append(slices.Clip(f.Notes), t.notes[f.Path])
	}
	return f
}

// Children calls each for the names of a directory, in order. A File that can't be opened has only its Err.
func (t *FileTree) Children(dir File, each func(name string, f File)) error {
	list, err := t.entries(dir)
	if err != nil {
		return err
	}
	for _, point := range slices.Sorted(maps.Keys(t.mounts)) { // the guest has made those that its disk lacks
		name := path.Base(point)
		i, found := slices.BinarySearchFunc(list, name, func(e tree.Entry, name string) int { return strings.Compare(e.Name, name) })
		if path.Dir(point) == dir.Path && point != "/" && !found {
			list = slices.Insert(slices.Clip(list), i, tree.Entry{Name: name})
		}
	}
	for _, e := range list {
		f, mounted := t.mounts[strings.TrimSuffix(dir.Path, "/")+"/"+e.Name]
		if mounted {
			f = t.below(dir, f)
		} else if f, err = t.open(dir, e); err != nil {
			f.Err = err
		}
		each(e.Name, f)
	}
	return nil
}

type listingKey struct {
	volume           *guestVolume
	subvolume, inode uint64
}

// maxListed is how many names of directories are kept, beside those of the last one.
const maxListed = 1 << 20

// entries lists a directory in order, without regard to mounts.
func (t *FileTree) entries(dir File) ([]tree.Entry, error) {
	info := dir.Info()
	if info.Kind() != tree.Directory {
		return nil, tree.ErrNotDir
	}
	key := listingKey{dir.volume, info.Subvolume, info.Inode}
	if list, known := t.listings[key]; known {
		return list, nil
	}
	list, err := tree.List(dir)
	if err != nil {
		return nil, err
	}
	if t.listed > maxListed {
		t.listings, t.listed = map[listingKey][]tree.Entry{}, 0
	}
	t.listings[key], t.listed = list, t.listed+min(len(list), maxListed/2)+1
	return list, nil
}
