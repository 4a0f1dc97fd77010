// SPDX-License-Identifier: Apache-2.0

package importer

import (
	"bytes"
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"os"
	"path"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"tandem/internal/image/qcow2"
	"tandem/internal/image/vmdef"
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
	head := readSome(s, 0, maxDescriptor)
	l := &layer{Format: cmp.Or(format, formatOf(head))}
	h, err := readHeader(s, l.Format, head)
	if err != nil {
		return nil, err
	}
	if lineageOf(s, l.Format, h).differencing {
		return nil, errDifferencing
	}
	if h.descriptor != nil {
		l.File.Name, err = t.copyDescriptor(ctx, s, h)
	} else {
		l.File.Name, err = t.link(s)
	}
	if err != nil || h.base == "" {
		return l, err
	}
	if depth == maxLayers {
		return nil, fmt.Errorf("it has more than %d overlays on top of each other: %s", maxLayers, plainCopy)
	}
	oldName := slashed(h.decode(h.base))
	if !path.IsAbs(oldName) {
		oldName = path.Join(path.Dir(s.oldName), oldName)
	}
	base, err := t.need(ctx, s, h, h.base, oldName)
	if err != nil {
		return nil, err
	}
	t.Archive.Progress.Note(fmt.Sprintf("%.200q is an overlay on %.200q", s.path, base.path))
	l.Base, err = t.stack(ctx, base, h.baseFormat, depth+1)
	return l, err
}

// need opens a file that another refers to.
func (t *staging) need(ctx context.Context, s *source, h header, name, oldName string) (*source, error) {
	dir, decoded := path.Dir(s.path), h.decode(name)
	found, err := t.find(ctx, s.container, append(places(dir, decoded, true), places(dir, name, true)...), oldName)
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
func (t *staging) copyDescriptor(ctx context.Context, s *source, h header) (name string, err error) {
	text := vmdkExtent.ReplaceAllFunc(h.descriptor, func(line []byte) []byte {
		m, link := vmdkExtent.FindSubmatch(line), ""
		if err == nil {
			link, err = t.linkExtent(ctx, s, h, string(m[2]))
		}
		return slices.Concat(m[1], []byte(link))
	})
	name = t.newName()
	return name, cmp.Or(err, os.WriteFile(filepath.Join(t.dir, name), text, 0o600))
}

func (t *staging) linkExtent(ctx context.Context, s *source, h header, name string) (string, error) {
	if t.files > maxExtents {
		return "", fmt.Errorf("it consists of more than %d files: %s", maxExtents, plainCopy)
	}
	// Descriptors share bases, but never extents.
	extent, err := t.need(ctx, s, h, name, fmt.Sprintf("%s of %s", h.decode(name), s.oldName))
	if err != nil {
		return "", err
	}
	defer extent.Close()
	if onlyDescribes(readSome(extent, 0, 512)) {
		return "", fmt.Errorf("its extent %.200q refers to further files: %s", extent.path, plainCopy)
	}
	return t.link(extent)
}

// header is what a disk's file says about other files.
type header struct {
	base, baseFormat string
	descriptor       []byte // of a VMDK whose data is in other files
	text             []byte // that declares the encoding of the names
}

func (h header) decode(name string) string { return string(vmdef.Decode([]byte(name), h.text)) }

func readHeader(s *source, format string, head []byte) (header, error) {
	switch format {
	case "qcow2":
		name, baseFormat, err := qcow2.Backing(head)
		return header{base: name, baseFormat: baseFormat}, err
	case "vmdk":
		return readVMDK(s, head)
	case "raw", "vpc", "vhdx", "vdi", "parallels":
	default:
		return header{}, fmt.Errorf("it needs a disk in the format %.20q: %s", format, plainCopy)
	}
	return header{}, nil
}

func readVMDK(s *source, head []byte) (h header, err error) {
	const atDescriptor = 28
	switch h.text = head; {
	case bytes.HasPrefix(head, []byte("KDMV")) && len(head) >= atDescriptor+8:
		h.text = readSome(s, int64(binary.LittleEndian.Uint64(head[atDescriptor:])<<9), maxDescriptor)
	case bytes.HasPrefix(head, []byte("COWD")):
		h.text = readSome(s, 512, maxDescriptor)
	}
	h.text, _, _ = bytes.Cut(h.text, []byte{0})
	if vmdkKey.Match(h.text) {
		return h, errors.New("it is encrypted, and only VMware can read it: decrypt the machine there, and copy it again")
	}
	if onlyDescribes(head) || !bytes.HasPrefix(head, []byte("KDMV")) && !bytes.HasPrefix(head, []byte("COWD")) {
		if h.descriptor = h.text; !strings.HasPrefix(string(h.text), "#") { // qemu-img must not take the copy for anything else
			h.descriptor = append([]byte("#\n"), h.text...)
		}
	}
	if m := vmdkParent.FindSubmatch(h.text); m != nil {
		h.base, h.baseFormat = string(m[1]), "vmdk"
	}
	return h, nil
}

// onlyDescribes reports whether a file is a sparse VMDK without a capacity, whose data is where its descriptor says.
func onlyDescribes(head []byte) bool {
	const atCapacity = 12
	return bytes.HasPrefix(head, []byte("KDMV")) && len(head) >= atCapacity+8 && binary.LittleEndian.Uint64(head[atCapacity:]) == 0
}

// readSome returns as many bytes from an offset as a file has, up to a limit.
func readSome(s *source, at int64, limit int) []byte {
	b := make([]byte, limit)
	n, _ := s.ReadAt(b, at) // whoever reads the disk reports errors
	return b[:n]
}
