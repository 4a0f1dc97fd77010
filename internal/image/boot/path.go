// SPDX-License-Identifier: Apache-2.0

package boot

import (
	"errors"
	"io"
	"slices"

	"tandem/internal/image/tree"
)

// Found is a file, or the names in a directory with one on each line.
type Found struct {
	Content   []byte
	Directory bool
	Trail     tree.Trail // also of a path that does not exist
}

// ReadPath reads what the FileTree of some disks has at a path.
func ReadPath(devices []*io.SectionReader, name string, limit int64) (found Found, err error) {
	t, err := OpenFileTree(devices, "")
	if err != nil {
		return found, err
	}
	found.Trail = t.trail(name)
	f, err := t.Lookup(name, true)
	switch {
	case err != nil:
	case f.Info().Kind() == tree.Directory:
		found.Directory = true
		list, err := t.entries(f)
		for _, e := range list {
			found.Content = append(append(found.Content, e.Name...), '\n')
		}
		return found, err
	default:
		found.Content, err = tree.ReadFile(f, limit)
	}
	return found, err
}

// maxSteps bounds a trail.
const maxSteps = 256

// trail returns the steps by which a path is followed. It is empty if a file system on the way records no changes, as FAT does.
func (t *FileTree) trail(name string) (all tree.Trail) {
	for _, root := range t.roots {
		trail := tree.Trace(walker{t, root}, name)
		all = append(all, trail...)
		if len(trail) == 0 || len(all) > maxSteps || slices.ContainsFunc(trail, func(s tree.Step) bool { return s.Dir == 0 }) {
			return nil
		}
		if _, err := t.lookupFrom(root, name, true); !errors.Is(err, tree.ErrNotExist) {
			break
		}
	}
	return all
}
