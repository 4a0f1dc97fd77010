// SPDX-License-Identifier: Apache-2.0

package image

import (
	"archive/tar"
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"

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
var errOVA = errors.New("it is a tar archive, but not an OVA with a VMDK disk: unpack it with tar -xf, and import the disk in it")

// plain opens a disk of any format that is known. What we don't read ourselves qemu-img makes
// into a raw disk, in a folder that done removes.
func (o *ImportOptions) plain(ctx context.Context, f *os.File) (d disk, done func(), err error) {
	d, err = openDisk(f)
	var other *formatError
	switch {
	case errors.Is(err, errOVA):
	case errors.Is(err, qcow2.ErrBacking):
		if other = (&formatError{"a qcow2 disk with a backing file", "qcow2", f.Name()}); !converts() {
			return nil, nil, other
		}
	case errors.As(err, &other) && other.format != "" && converts():
	default:
		return d, func() {}, err
	}
	beside := filepath.Dir(o.Dir)
	if err := os.MkdirAll(beside, 0o755); err != nil {
		return nil, nil, badDir(err)
	}
	tmp, err := os.MkdirTemp(beside, leftover+"convert-") // prune finds it if we are interrupted
	if err != nil {
		return nil, nil, badDir(err)
	}
	raw, err := o.convert(ctx, f, other, tmp)
	if err != nil {
		return nil, nil, errors.Join(err, os.RemoveAll(tmp))
	}
	done = func() { _ = errors.Join(raw.Close(), os.RemoveAll(tmp)) }
	if d, err = openDisk(raw); err != nil {
		done()
	}
	return d, done, err
}

func converts() bool {
	_, err := exec.LookPath("qemu-img")
	return err == nil
}

// convert makes a raw disk of a file, or of the first disk in an archive.
func (o *ImportOptions) convert(ctx context.Context, f *os.File, from *formatError, tmp string) (*os.File, error) {
	if from == nil {
		name, err := unpackOVA(f, tmp)
		if err != nil {
			return nil, err
		}
		if from = (&formatError{"an OVA with a VMDK disk", "vmdk", name}); !converts() {
			return nil, errors.New("it is an OVA with a VMDK disk: install qemu-img (qemu-utils on Debian) and import it again")
		}
	}
	if err := plainNeighbours(from.file, 0); err != nil {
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

// unpackOVA takes the first disk out of an archive.
func unpackOVA(f *os.File, tmp string) (string, error) {
	if _, err := f.Seek(0, io.SeekStart); err != nil {
		return "", err
	}
	for t := tar.NewReader(f); ; {
		h, err := t.Next()
		if err == io.EOF {
			return "", errOVA
		}
		if err != nil {
			return "", fmt.Errorf("it is a damaged tar archive (%w): fetch it again", err)
		}
		if h.Typeflag == tar.TypeReg && strings.HasSuffix(strings.ToLower(h.Name), ".vmdk") {
			name := filepath.Join(tmp, "ova.vmdk")
			return name, writeTo(name, func(w io.Writer) error { _, err := io.Copy(w, t); return err })
		}
	}
}

const maxNeighbours = 16 // disks that build on each other

var (
	vmdkExtent = regexp.MustCompile(`(?m)^\s*(?:RW|RDONLY|NOACCESS)\s+\d+\s+\w+\s+"([^"]*)"`)
	vmdkParent = regexp.MustCompile(`(?m)^\s*parentFileNameHint\s*=\s*"([^"]*)"`)
)

// plainNeighbours sees that a disk takes what it lacks from files of its own folder. One that strangers
// made could otherwise bring any file of this host into the guest.
func plainNeighbours(file string, depth int) error {
	f, err := os.Open(file)
	if err != nil {
		return fmt.Errorf("it needs another file: %w", err)
	}
	defer f.Close()
	head := make([]byte, 64<<10)
	n, _ := f.ReadAt(head, 0) // a short one is as good
	var names []string
	patterns := []*regexp.Regexp{vmdkExtent, vmdkParent}
	switch head = head[:n]; {
	case bytes.HasPrefix(head, []byte(qcow2.Magic)) && n > 104:
		const otherData = 1 << 2
		if binary.BigEndian.Uint32(head[4:]) > 2 && binary.BigEndian.Uint64(head[72:])&otherData != 0 {
			return errors.New("its data is in another file: make a plain copy: qemu-img convert -O raw FILE DISK")
		}
		at, size := binary.BigEndian.Uint64(head[8:]), uint64(binary.BigEndian.Uint32(head[16:]))
		if at != 0 && at < uint64(n) && size < uint64(n)-at {
			names = append(names, string(head[at:at+size]))
		} else if at != 0 {
			return errors.New("its header is damaged: fetch it again")
		}
	case bytes.HasPrefix(head, []byte("KDMV")) && n > 44: // has its data itself, and its description somewhere
		text := make([]byte, 64<<10)
		n, _ := f.ReadAt(text, int64(binary.LittleEndian.Uint64(head[28:])&(1<<40-1))*512)
		head, patterns = text[:n], patterns[1:]
	}
	if bytes.HasPrefix(bytes.TrimSpace(head), []byte("# Disk DescriptorFile")) {
		for _, p := range patterns {
			for _, m := range p.FindAllSubmatch(head, -1) {
				names = append(names, string(m[1]))
			}
		}
	}
	for _, name := range names {
		dir, base := filepath.Split(name)
		if dir != "" && filepath.Clean(dir) != filepath.Clean(filepath.Dir(file)) || strings.Contains(base, ":") || depth > maxNeighbours {
			return fmt.Errorf("it needs %s, which is not in the same directory: if you trust the disk, make a plain copy: qemu-img convert -O raw FILE DISK", name)
		}
		if next := filepath.Join(filepath.Dir(file), base); next != filepath.Clean(file) {
			if err := plainNeighbours(next, depth+1); err != nil {
				return err
			}
		}
	}
	return nil
}
