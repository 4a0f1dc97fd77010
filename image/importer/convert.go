// SPDX-License-Identifier: Apache-2.0

package importer

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"tandem/image"
	"tandem/image/debian"
	"tandem/image/qcow2"
)

// otherDisks are formats of other programs, each known by some bytes at a place, with
// qemu-img's name of those that it may read for us.
var otherDisks = []struct {
	at                  int
	magic, kind, format string
}{
	{0, "KDMV", "a VMDK disk", "vmdk"}, {0, "COWD", "a VMDK disk", "vmdk"},
	{0, "# Disk DescriptorFile", "a VMDK descriptor, whose data is in other files", "vmdk"},
	{0, "vhdxfile", "a VHDX disk", "vhdx"}, {0, "conectix", "a VHD disk", "vpc"}, {64, "\x7f\x10\xda\xbe", "a VDI disk", "vdi"}, {0, "QED\x00", "a QED disk", ""},
	{0, "WithoutFreeSpace", "a Parallels disk", "parallels"}, {0, "WithouFreSpacExt", "a Parallels disk", "parallels"},
}

// formatError says that a disk must be converted before it can be read.
type formatError struct {
	kind, format, file string
}

func (e *formatError) Error() string {
	return fmt.Sprintf("it is %s: install qemu-img (qemu-utils on Debian) and import it again, or convert it first, with qemu-img convert -O qcow2 %s disk.qcow2", e.kind, filepath.Base(e.file))
}

// errOVA is a whole machine in a tar archive.
var errOVA = errors.New("it is a tar archive, but not an OVA with a disk: unpack it with tar -xf, and import the disk in it")

// plain opens a disk of any format that is known. What we don't read ourselves qemu-img makes
// into a raw disk, in a folder that done removes.
func (o *ImportOptions) plain(ctx context.Context, f *os.File) (d disk, done func(), err error) {
	d, err = openDisk(f)
	var other *formatError
	switch {
	case errors.Is(err, qcow2.ErrBacking):
		if other = (&formatError{"a qcow2 disk with a backing file", "qcow2", f.Name()}); !converts() {
			return nil, nil, other
		}
	case errors.As(err, &other) && other.format != "" && converts():
	default:
		return d, func() {}, err
	}
	tmp, err := o.scratch()
	if err != nil {
		return nil, nil, err
	}
	raw, err := o.convert(ctx, other, tmp)
	if err != nil {
		return nil, nil, errors.Join(err, os.RemoveAll(tmp))
	}
	done = func() { _ = errors.Join(raw.Close(), os.RemoveAll(tmp)) }
	if d, err = openDisk(raw); err != nil {
		done()
	}
	return d, done, err
}

// scratch makes a temporary directory beside the image. Prune finds it if the import is interrupted.
func (o *ImportOptions) scratch() (string, error) {
	beside := filepath.Dir(o.Dir)
	if err := os.MkdirAll(beside, 0o755); err != nil {
		return "", debian.BadDir(err)
	}
	tmp, err := os.MkdirTemp(beside, image.Leftover+"convert-")
	if err != nil {
		return "", debian.BadDir(err)
	}
	return tmp, nil
}

func converts() bool {
	_, err := exec.LookPath("qemu-img")
	return err == nil
}

// convert makes a raw disk of a file.
func (o *ImportOptions) convert(ctx context.Context, from *formatError, tmp string) (*os.File, error) {
	if err := checkNeighbours(from.file, 0, false); err != nil {
		return nil, err
	}
	o.Archive.Progress.Note("converting with qemu-img: it is " + from.kind)
	raw := filepath.Join(tmp, "disk")
	source, err := filepath.Abs(from.file) // no name is an option or a URL then
	if err != nil {
		return nil, err
	}
	out, err := exec.CommandContext(ctx, "qemu-img", "convert", "-f", from.format, "-O", "raw", source, raw).CombinedOutput()
	if err != nil {
		if ctx.Err() != nil {
			return nil, ctx.Err()
		}
		lines := strings.Split(strings.TrimSpace(string(out)), "\n")
		return nil, fmt.Errorf("it is %s that qemu-img can't read (%s): check that it is complete, or fetch or export it again", from.kind, lines[len(lines)-1])
	}
	return os.Open(raw)
}

const maxNeighbours = 16 // disks that build on each other

// maxDescriptor is how much of a VMDK's descriptor qemu-img reads, in bytes.
const maxDescriptor = 1 << 20

// These find every name that qemu-img would take from a descriptor, which is lenient about the spaces.
var (
	vmdkExtent = regexp.MustCompile(`(?:RW|RDONLY|NOACCESS)[\s\v+\d][^"=]*"([^"\r\n]*)`)
	vmdkParent = regexp.MustCompile(`parentFileNameHint(?:\s*=\s*"|(?s:..))([^"]*)`)
	vmdkText   = regexp.MustCompile(`^\s*(?:#|version=)`)
)

// checkNeighbours sees that a disk takes what it lacks from files of its own folder. One that strangers
// made could otherwise bring any file of this host into the guest. With strict, these files must be regular ones.
func checkNeighbours(file string, depth int, strict bool) error {
	names, err := neighbours(file)
	if err != nil {
		return err
	}
	for _, name := range names {
		dir, base := filepath.Split(name)
		next := filepath.Join(filepath.Dir(file), base)
		st, err := os.Lstat(next)
		if dir != "" && (filepath.Clean(dir) != filepath.Clean(filepath.Dir(file)) || slices.Contains(strings.Split(dir, "/"), "..")) ||
			strings.Contains(base, ":") || depth > maxNeighbours || strict && err == nil && !st.Mode().IsRegular() {
			return fmt.Errorf("it needs %.200q, which is not in the same directory: if you trust the disk, make a plain copy: qemu-img convert -O raw FILE DISK", name)
		}
		if next != filepath.Clean(file) {
			if err := checkNeighbours(next, depth+1, strict); err != nil {
				return err
			}
		}
	}
	return nil
}

// neighbours returns the names of the other files that a disk refers to.
func neighbours(file string) (names []string, err error) {
	f, err := os.Open(file)
	if err != nil {
		return nil, fmt.Errorf("it needs another file: %w", err)
	}
	defer f.Close()
	read := func(at int64, size int) []byte {
		b := make([]byte, size)
		n, _ := f.ReadAt(b, at) // a short one is as good
		return b[:n]
	}
	find := func(text []byte, patterns ...*regexp.Regexp) {
		text, _, _ = bytes.Cut(text, []byte{0})
		for _, p := range patterns {
			for _, m := range p.FindAllSubmatch(text, -1) {
				if len(m[1]) > 0 {
					names = append(names, string(m[1]))
				}
			}
		}
	}
	switch head := read(0, maxDescriptor); {
	case bytes.HasPrefix(head, []byte(qcow2.Magic)) && len(head) > 104:
		const otherData = 1 << 2
		if binary.BigEndian.Uint32(head[4:]) > 2 && binary.BigEndian.Uint64(head[72:])&otherData != 0 {
			return nil, errors.New("its data is in another file: make a plain copy: qemu-img convert -O raw FILE DISK")
		}
		at, size := binary.BigEndian.Uint64(head[8:]), uint64(binary.BigEndian.Uint32(head[16:]))
		if n := uint64(len(head)); at != 0 && at < n && size < n-at {
			names = append(names, string(head[at:at+size]))
		} else if at != 0 {
			return nil, errors.New("its header is damaged: fetch it again")
		}
	case bytes.HasPrefix(head, []byte("KDMV")) && len(head) > 44:
		descriptor := read(int64(binary.LittleEndian.Uint64(head[28:])<<9), maxDescriptor)
		if capacity := binary.LittleEndian.Uint64(head[12:]); capacity == 0 { // then its data is elsewhere
			find(descriptor, vmdkExtent)
		}
		find(descriptor, vmdkParent)
		find(read(512, maxDescriptor), vmdkParent) // where qemu-img looks, whatever the header says
	case bytes.HasPrefix(head, []byte("COWD")):
		find(read(512, maxDescriptor), vmdkParent)
	case bytes.HasPrefix(head, []byte("QED\x00")):
		return nil, errors.New("it is or needs a QED disk: make a plain copy: qemu-img convert -O raw FILE DISK")
	case vmdkText.Match(head):
		find(head, vmdkExtent, vmdkParent)
	}
	slices.Sort(names)
	return slices.Compact(names), nil
}
