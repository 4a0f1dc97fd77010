// SPDX-License-Identifier: Apache-2.0

package importer

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"path"
	"path/filepath"
	"regexp"
	"strconv"
)

// A disk may consist of several files: an overlay has a base, and a VMDK descriptor has extents. qemu-img would follow
// their names anywhere on this host. So it is given a directory with links to the files that we have found, copies of the
// descriptors that name those links, and the whole chain of bases with their formats.

// layer is a disk with its base, in the form of QEMU's json: file names.
type layer struct {
	Format string `json:"driver"`
	File   struct {
		Name string `json:"filename"`
	} `json:"file"`
	Base *layer `json:"backing"` // null keeps QEMU from looking for one
}

const (
	maxLayers  = 32
	maxExtents = 8192 // of all layers; 16 TiB in files of 2 GiB

	// maxDescriptor is how much of a VMDK's descriptor qemu-img reads, in bytes.
	maxDescriptor = 1 << 20
)

// These find every name that qemu-img would take from a descriptor, which is lenient about the spaces.
var (
	vmdkExtent = regexp.MustCompile(`((?:RW|RDONLY|NOACCESS)[\s\v+\d][^"=]*")([^"\r\n]*)`)
	vmdkParent = regexp.MustCompile(`parentFileNameHint(?:\s*=\s*"|(?s:..))([^"]*)`)
	vmdkKey    = regexp.MustCompile(`(?im)^\s*(encryption\.keySafe|ddb\.KMFilters)\s*=`)
)

const plainCopy = "make a plain copy on the old host: qemu-img convert -O raw FILE DISK"

// staging fills the directory for qemu-img.
type staging struct {
	*importing
	dir    string
	files  int
	linked []string // the files outside the directory
}

// stack prepares a file and its bases. An empty format is found out from the file's first bytes.
func (t *staging) stack(ctx context.Context, s *source, format string, depth int) (*layer, error) {
	content, err := contentOf(s.File)
	if err != nil {
		return nil, err
	}
	h, err := readReferences.Run(ctx, format, content)
	if err != nil {
		return nil, err
	}
	l := &layer{Format: h.Format}
	if h.Descriptor != nil {
		l.File.Name, err = t.copyDescriptor(ctx, s, h)
	} else {
		l.File.Name, err = t.link(s)
	}
	if err != nil || h.Base.Decoded == "" {
		return l, err
	}
	if depth == maxLayers {
		return nil, fmt.Errorf("it has more than %d overlays on top of each other: %s", maxLayers, plainCopy)
	}
	oldName := slashed(h.Base.Decoded)
	if !path.IsAbs(oldName) {
		oldName = path.Join(path.Dir(s.oldName), oldName)
	}
	base, err := t.need(ctx, s, h.Base, oldName)
	if err != nil {
		return nil, err
	}
	t.Archive.Progress.Note(fmt.Sprintf("%.200q is an overlay on %.200q", s.path, base.path))
	l.Base, err = t.stack(ctx, base, h.BaseFormat, depth+1)
	return l, err
}

// need opens a file that another refers to.
func (t *staging) need(ctx context.Context, s *source, name oldPath, oldName string) (*source, error) {
	dir, decoded := path.Dir(s.path), name.Decoded
	found, err := t.find(ctx, s.container, append(places(dir, decoded, true), places(dir, string(name.Stored), true)...), oldName)
	if found == nil && err == nil {
		err = fmt.Errorf("it needs %.200q, which is not in the same directory: copy that file there, or %s", decoded, plainCopy)
	}
	return found, err
}

func (t *staging) newName() string {
	t.files++
	return strconv.Itoa(t.files)
}

func (t *staging) link(s *source) (string, error) {
	name := t.newName()
	target, err := filepath.Abs(s.Name())
	t.linked = append(t.linked, target)
	return name, cmp.Or(err, os.Symlink(target, filepath.Join(t.dir, name)))
}

// copyDescriptor writes a VMDK descriptor in which links take the place of the extents.
func (t *staging) copyDescriptor(ctx context.Context, s *source, h references) (string, error) {
	var text []byte
	for _, piece := range h.Descriptor {
		if text = append(text, piece.Text...); piece.Extent != nil {
			link, err := t.linkExtent(ctx, s, *piece.Extent)
			if err != nil {
				return "", err
			}
			text = append(text, link...)
		}
	}
	name := t.newName()
	return name, os.WriteFile(filepath.Join(t.dir, name), text, 0o600)
}

func (t *staging) linkExtent(ctx context.Context, s *source, name oldPath) (string, error) {
	if t.files > maxExtents {
		return "", fmt.Errorf("it consists of more than %d files: %s", maxExtents, plainCopy)
	}
	// Descriptors share bases, but never extents.
	extent, err := t.need(ctx, s, name, fmt.Sprintf("%s of %s", name.Decoded, s.oldName))
	if err != nil {
		return "", err
	}
	defer extent.Close()
	if onlyDescribes(readSome(extent, 0, 512)) {
		return "", fmt.Errorf("its extent %.200q refers to further files: %s", extent.path, plainCopy)
	}
	return t.link(extent)
}
