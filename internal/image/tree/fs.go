// SPDX-License-Identifier: Apache-2.0

package tree

import (
	"fmt"
	"io"
	"path"
	"slices"
	"strings"
)

// FS reads the files of a file system by their paths. It follows symbolic links inside the file system.
type FS struct {
	Format   string // for errors
	Root     func() (Node, error)
	FoldCase bool // names match in any case
}

// Lookup returns what a path leads to.
func (fs FS) Lookup(name string) (Node, error) { return Lookup(nodes{fs}, name) }

// Exists reports whether a path leads to a file.
func (fs FS) Exists(name string) bool {
	_, err := fs.Lookup(name)
	return err == nil
}

// ReadFile returns the content of a regular file of at most limit bytes.
func (fs FS) ReadFile(name string, limit int64) (b []byte, err error) {
	n, err := fs.Lookup(name)
	if err == nil {
		b, err = ReadFile(n, limit)
	}
	if err != nil {
		return nil, fmt.Errorf("%s: read %s: %w", fs.Format, name, err)
	}
	return b, nil
}

// ReadDir returns the sorted names in a directory.
func (fs FS) ReadDir(name string) (names []string, err error) {
	var list []Entry
	n, err := fs.Lookup(name)
	if err == nil {
		list, err = List(n)
	}
	if err != nil {
		return nil, fmt.Errorf("%s: list %s: %w", fs.Format, name, err)
	}
	for _, e := range list {
		names = append(names, e.Name)
	}
	return names, nil
}

const maxFiles = 16 << 20

// Walk calls fn for all files below the root in the order of their names, and for a directory before its files.
func (fs FS) Walk(fn func(name string, n Node) error) error {
	seen, count := map[[2]uint64]bool{}, 0
	var walk func(dir string, n Node) error
	walk = func(dir string, n Node) error {
		id := [2]uint64{n.Info().Subvolume, n.Info().Inode}
		if seen[id] {
			return fmt.Errorf("%s: the directory %s contains itself", fs.Format, dir)
		}
		seen[id] = true
		list, err := List(n)
		if err != nil {
			return fmt.Errorf("%s: list %s: %w", fs.Format, dir, err)
		}
		if count += len(list); count > maxFiles {
			return fmt.Errorf("%s: the file system has more than %d names", fs.Format, maxFiles)
		}
		for _, e := range list {
			name := path.Join(dir, e.Name)
			child, err := e.Open()
			if err != nil {
				return fmt.Errorf("%s: open %s: %w", fs.Format, name, err)
			}
			if err = fn(name, child); err == nil && child.Info().Kind() == Directory {
				err = walk(name, child)
			}
			if err != nil {
				return err
			}
		}
		return nil
	}
	root, err := fs.Root()
	if err != nil {
		return err
	}
	return walk("/", root)
}

// nodes implements Source.
type nodes struct{ fs FS }

func (s nodes) Root() (Node, error) { return s.fs.Root() }

func (s nodes) Child(dir Node, name string) (Node, error) {
	list, err := List(dir)
	if err != nil {
		return nil, err
	}
	if e, found := Find(list, name, s.fs.FoldCase); found {
		return e.Open()
	}
	return nil, ErrNotExist
}

// List returns the entries of a directory, sorted by name.
func List(dir Node) ([]Entry, error) {
	if dir.Info().Kind() != Directory {
		return nil, ErrNotDir
	}
	list, err := dir.Entries()
	if err != nil {
		return nil, err
	}
	if len(list) > MaxEntries {
		return nil, ErrEntries
	}
	slices.SortStableFunc(list, func(a, b Entry) int { return strings.Compare(a.Name, b.Name) })
	return list, nil
}

// Find searches a sorted list for a name. With foldCase, a name in another case is the second choice.
func Find(list []Entry, name string, foldCase bool) (Entry, bool) {
	i, found := slices.BinarySearchFunc(list, name, func(e Entry, name string) int { return strings.Compare(e.Name, name) })
	if !found && foldCase {
		i = slices.IndexFunc(list, func(e Entry) bool { return strings.EqualFold(e.Name, name) })
		found = i >= 0
	}
	if !found {
		return Entry{}, false
	}
	return list[i], true
}

// ReadFile returns the content of a regular file of at most limit bytes.
func ReadFile(n Node, limit int64) ([]byte, error) {
	if n.Info().Kind() != Regular {
		return nil, fmt.Errorf("it is not a regular file: %w", ErrName)
	}
	return ReadAll(n, limit)
}

// ReadAll returns the bytes in the extents of a file of any kind, if they are at most limit.
func ReadAll(n Node, limit int64) ([]byte, error) {
	if size := n.Info().Size; size < 0 || size > limit {
		return nil, fmt.Errorf("it has %d bytes, more than %d: %w", uint64(size), limit, ErrName)
	}
	content, err := ContentOf(n)
	if err != nil {
		return nil, err
	}
	b := make([]byte, content.Size)
	_, err = content.ReadAt(b, 0)
	return b, err
}

// Bounded returns a function that reads from the first size bytes of a device. A read outside them fails with errFormat.
func Bounded(dev io.ReaderAt, size int64, errFormat error) ReadFunc {
	return func(b []byte, at int64) error {
		if at < 0 || at > size-int64(len(b)) {
			return fmt.Errorf("%w: a read at offset %d is outside its %d bytes", errFormat, at, size)
		}
		_, err := dev.ReadAt(b, at)
		return err
	}
}
