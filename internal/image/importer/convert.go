// SPDX-License-Identifier: Apache-2.0

package importer

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"

	"tandem/internal/base/sandbox"
	"tandem/internal/image"
	"tandem/internal/image/debian"
	"tandem/internal/image/qcow2"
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

// errBackup is a whole machine too.
var errBackup = errors.New("it is a Proxmox backup of a whole machine: import it by itself")

// formatOf returns qemu-img's name for the format of a file.
func formatOf(head []byte) string {
	if bytes.HasPrefix(head, []byte(qcow2.Magic)) {
		return "qcow2"
	}
	if other := otherDisk(head); other != nil {
		return cmp.Or(other.format, other.kind)
	}
	return "raw"
}

// otherDisk recognizes the formats that tandem does not read itself, and returns nil for others.
func otherDisk(head []byte) *formatError {
	for _, o := range otherDisks {
		if len(head) > o.at && bytes.HasPrefix(head[o.at:], []byte(o.magic)) {
			return &formatError{kind: o.kind, format: o.format}
		}
	}
	return nil
}

// plain opens a disk of any format that is known. What we don't read ourselves qemu-img makes into a raw disk. With
// overlay, the file must name a base.
func (in *importing) plain(ctx context.Context, s *source, overlay bool) (none storedDisk, _ error) {
	if err := checkIsDisk(s.path, readSome(s, 0, 512)); err != nil {
		return none, err
	}
	id, err := identify(ctx, s.File)
	other := &formatError{id.Name, id.Format, s.Name()}
	switch {
	case err != nil:
		return none, err
	case id.Kind == backupFile:
		return none, errBackup
	case id.Kind == tarFile:
		return none, errOVA
	case id.Kind != foreignFile && overlay:
		return none, errNoBase
	case id.Kind != foreignFile:
		return storedDisk{file: newRawDisk(s.File, id.Stored), isQcow2: id.Kind == qcow2File, size: id.Size}, nil
	case id.Format == "":
		return none, other
	}
	dir, err := in.temporary()
	if err != nil {
		return none, err
	}
	staged := &staging{importing: in, dir: dir}
	top, err := staged.stack(ctx, s, other.format, 0)
	switch {
	case err != nil:
		return none, err
	case overlay && top.Base == nil:
		return none, errNoBase
	case !converts():
		return none, other
	}
	return in.convert(ctx, top, other.kind, staged)
}

var errNoBase = errors.New("it is described as the changes to another disk, but its file names no base: export the machine without snapshots or linked clones")

// temporary makes a directory beside the image that lasts as long as the import. Prune finds it if the import is interrupted.
func (in *importing) temporary() (string, error) {
	beside := filepath.Dir(in.Dir)
	if err := os.MkdirAll(beside, 0o755); err != nil {
		return "", debian.BadDir(err)
	}
	tmp, err := os.MkdirTemp(beside, image.Leftover+"convert-")
	if err != nil {
		return "", debian.BadDir(err)
	}
	in.undo = append(in.undo, func() { _ = os.RemoveAll(tmp) })
	return tmp, nil
}

func converts() bool {
	_, err := exec.LookPath("qemu-img")
	return err == nil
}

// convert makes a raw disk of the files in a directory.
func (in *importing) convert(ctx context.Context, top *layer, kind string, staged *staging) (none storedDisk, _ error) {
	in.Archive.Progress.Note("converting with qemu-img: it is " + kind)
	name, _ := json.Marshal(top) // it has only strings
	c := sandbox.Program{Args: []string{"qemu-img", "convert", "-O", "raw", "json:" + string(name), "disk"}, Dir: staged.dir, Read: staged.linked}.Command(ctx)
	if out, err := c.CombinedOutput(); err != nil {
		if ctx.Err() != nil {
			return none, ctx.Err()
		}
		lines := strings.Split(strings.TrimSpace(strings.ReplaceAll(string(out), "json:"+string(name), "the disk")), "\n")
		return none, fmt.Errorf("it is %s that qemu-img can't read (%s): check that it is complete, or fetch or export it again", kind, lines[len(lines)-1])
	}
	raw, err := in.openFile(filepath.Join(staged.dir, "disk"))
	if err != nil {
		return none, err
	}
	return openRaw(raw)
}
