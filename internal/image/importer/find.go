// SPDX-License-Identifier: Apache-2.0

package importer

import (
	"context"
	"fmt"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"

	"tandem/internal/image/internal/fileio"
)

// The names in a description, in an archive or in a disk's header are hostile, and they are paths on the old host. They
// are looked up only inside one directory or archive. Two different names must never lead to the same file, or one
// disk would silently take the place of another.

// container is a directory or an archive with a machine's files. Paths in it are relative, with slashes.
type container interface {
	// identify returns a name for a regular file that is the same however the file is reached, or "" if there is none.
	identify(path string) string
	open(ctx context.Context, path string) (*os.File, error)
	// lacks returns the error for a disk that is not there.
	lacks(name string) error
}

// source is an open file of a machine.
type source struct {
	*os.File
	container container
	path      string // in the container
	oldName   string // on the old host
}

// directory is a container on this host.
type directory struct {
	name        string
	followLinks bool // symbolic links may lead out of it
}

func (d directory) identify(name string) string {
	stat := func(name string) (os.FileInfo, error) { return os.Stat(filepath.Join(d.name, name)) }
	if !d.followLinks {
		root, err := os.OpenRoot(d.name)
		if err != nil {
			return ""
		}
		defer root.Close()
		stat = root.Stat
	}
	if st, err := stat(name); err != nil || st.IsDir() || !st.Mode().IsRegular() && !d.followLinks {
		return ""
	}
	resolved, _ := filepath.EvalSymlinks(filepath.Join(d.name, name))
	return resolved
}

func (d directory) open(_ context.Context, name string) (*os.File, error) {
	f, err := os.Open(filepath.Join(d.name, name))
	return f, fileio.Why(err)
}

func (d directory) lacks(name string) error {
	return fmt.Errorf("there is no file %.200q in %s, and a description may not lead elsewhere: copy the disk there, or give each of the machine's disks with --disk", name, d.name)
}

// slashed returns a path from any operating system, or a volume such as local:100/disk, with slashes.
func slashed(name string) string {
	return path.Clean(strings.NewReplacer(`\`, "/", ":", "/").Replace(name))
}

// baseName returns the last element of such a path.
func baseName(name string) string { return path.Base(slashed(name)) }

// maxPathElements bounds the directories of an old path under which a file is looked for.
const maxPathElements = 16

// places returns where a file may be that a file in dir refers to: at its relative path, under its bare name, or in a
// subdirectory that is named after a part of its old path. If the bare name is ambiguous, it comes last.
func places(dir, name string, ambiguous bool) []string {
	parts := strings.Split(slashed(name), "/")
	parts = parts[max(0, len(parts)-maxPathElements):]
	base := parts[len(parts)-1]
	bare, below := []string{path.Join(dir, path.Base(name)), path.Join(dir, base), base}, []string(nil)
	for i := range len(parts) - 1 {
		below = append(below, path.Join(parts[i:]...))
	}
	for _, part := range slices.Backward(parts[:len(parts)-1]) {
		below = append(below, path.Join(part, base))
	}
	if ambiguous {
		bare, below = below, bare
	}
	if exact := strings.ReplaceAll(name, `\`, "/"); !path.IsAbs(exact) {
		bare = slices.Insert(bare, 0, path.Join(dir, exact))
	}
	return slices.DeleteFunc(slices.Concat(bare, below), func(p string) bool { return !filepath.IsLocal(p) })
}

// find opens the first of some places that has a file, which must not have been found under another old name. It
// returns nil if there is none.
func (in *importing) find(ctx context.Context, c container, places []string, oldName string) (*source, error) {
	for _, p := range places {
		id := c.identify(p)
		if id == "" {
			continue
		}
		if other, ok := in.oldNames[id]; ok && other != oldName {
			return nil, fmt.Errorf("the file %.200q could be either %.200q or %.200q: copy each into a subdirectory that is named like its old directory or storage", p, other, oldName)
		}
		in.oldNames[id] = oldName
		if d, is := c.(directory); is { // an archive is watched as a whole
			if err := in.watch(ctx, filepath.Join(d.name, p)); err != nil {
				return nil, fileio.Why(err)
			}
		}
		f, err := c.open(ctx, p)
		if err != nil {
			return nil, err
		}
		in.undo = append(in.undo, func() { f.Close() })
		return &source{f, c, p, oldName}, in.verify(ctx, p, f)
	}
	return nil, nil
}
