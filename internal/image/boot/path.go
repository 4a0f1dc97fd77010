// SPDX-License-Identifier: Apache-2.0

package boot

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"path"
	"slices"
	"strings"

	"tandem/internal/image/tree"
	"tandem/internal/image/xfs"
)

// Found is a file, or the names in a directory with one on each line.
type Found struct {
	Content   []byte
	Directory bool
	Trail     tree.Trail // also of a path that does not exist
}

// missingError is tree.ErrNotExist in other words.
type missingError string

func (e missingError) Error() string { return string(e) }
func (missingError) Unwrap() error   { return tree.ErrNotExist }

// ReadPath reads what a machine has at a path, from the disks of one that was not shut down. It follows the fstab. Without a
// root file system, it takes the first file system that has the path.
func ReadPath(devices []*io.SectionReader, name string, limit int64) (Found, error) {
	all := openDisks(devices)
	var seen []string
	var volumes []*volume
	for _, d := range all {
		if len(d.volumes)+len(d.others) > 0 {
			volumes, seen = append(volumes, d.volumes...), append(seen, d.seen())
		}
	}
	for _, v := range volumes {
		if err := v.replayJournal(); err != nil {
			return Found{}, err
		}
	}
	name = path.Join("/", name)
	v, inside, err := all.resolve(name, volumes)
	if err != nil {
		var searched []fileSystem
		for _, v := range volumes {
			searched = append(searched, v.fileSystem)
		}
		return Found{Trail: trailOn(name, searched...)}, fmt.Errorf("%w (the disks have: %s)", err, cmp.Or(strings.Join(seen, "; "), "nothing"))
	}
	trail := trailOn(inside, v.fileSystem)
	if names, err := v.ReadDir(inside); err == nil {
		return Found{[]byte(strings.Join(append(names, ""), "\n")), true, trail}, nil
	}
	content, err := v.ReadFile(inside, limit)
	if errors.Is(err, tree.ErrNotExist) {
		err = missingError(fmt.Sprintf("the guest's disks have no %s at that time: fetch %s to see what is there", name, path.Dir(name)))
	}
	return Found{Content: content, Trail: trail}, err
}

func (v *volume) replayJournal() (err error) {
	switch fs := v.fileSystem.(type) {
	case extFS:
		fs.Reader, err = fs.Replayed()
		v.fileSystem = fs
	case *xfs.Reader:
		v.fileSystem, err = fs.Replayed()
	}
	return err
}

// maxSteps bounds a trail.
const maxSteps = 256

// trailOn joins the trails of a path on some file systems. It is empty if one of them has none, as FAT does.
func trailOn(name string, list ...fileSystem) (all tree.Trail) {
	for _, fs := range list {
		var trail tree.Trail
		switch fs := fs.(type) {
		case either:
			trail = trailOn(name, fs[:]...)
		case interface{ Trail(string) tree.Trail }:
			trail = fs.Trail(name)
		}
		if all = append(all, trail...); len(trail) == 0 || len(all) > maxSteps {
			return nil
		}
	}
	return all
}

// resolve returns the volume of a path, and the path on that volume.
func (all diskSet) resolve(name string, volumes []*volume) (*volume, string, error) {
	root := all.root()
	if root == nil {
		i := slices.IndexFunc(volumes, func(v *volume) bool { _, err := v.ReadDir(name); return err == nil || v.exists(name) })
		if len(volumes) == 0 {
			return nil, "", errors.New("there is no file system that tandem can read")
		} else if i < 0 {
			return nil, "", missingError("no file system that tandem can read has " + name)
		}
		return volumes[i], name, nil
	}
	var best Mount
	for _, m := range all.mounts()[1:] {
		if m.Point = path.Clean(m.Point); strings.HasPrefix(name+"/", m.Point+"/") && len(m.Point) > len(best.Point) {
			best = m
		}
	}
	switch {
	case best.Point == "":
		v, inside := root.at(name)
		return v, inside, nil
	case best.volume == nil:
		return nil, "", fmt.Errorf("%s is on %.100q, which tandem cannot find or read", name, best.Device)
	}
	return best.volume, path.Join("/", best.subvolume, strings.TrimPrefix(name, best.Point)), nil
}
