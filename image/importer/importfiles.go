// SPDX-License-Identifier: Apache-2.0

package importer

import (
	"archive/tar"
	"cmp"
	"compress/gzip"
	"context"
	"errors"
	"fmt"
	"io"
	"math"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"

	"tandem/image"
	"tandem/image/internal/fileio"
	"tandem/image/qcow2"
	"tandem/image/vmdef"
)

// What is imported is a bare disk, a machine's description with its disks beside it, or an OVA: a tar archive of
// both. The names in a description or an archive are hostile. A disk is looked up only inside the description's
// directory, and a member of an archive is unpacked only under a name of our own.

// importedDisk is a disk to import, with its name for people.
type importedDisk struct {
	disk
	name string
}

// devices returns the disks as package boot takes them.
func devices(disks []importedDisk) (list []*io.SectionReader) {
	for _, d := range disks {
		list = append(list, io.NewSectionReader(d, 0, d.Size()))
	}
	return list
}

// importing holds the files that an import has open.
type importing struct {
	*ImportOptions
	def   vmdef.Machine // empty for a bare disk
	disks []importedDisk
	undo  []func()

	checksums checksums // nil without a manifest
}

func (in *importing) close() {
	for _, undo := range slices.Backward(in.undo) {
		undo()
	}
}

// open reads the file to import, and opens all disks of its machine. The one that boots comes first.
func (in *importing) open(ctx context.Context) error {
	f, err := in.openFile(in.File)
	if err != nil {
		return fmt.Errorf("disk %s: %w: give a raw disk or qcow2 file, or a machine's description", in.File, fileio.Why(err))
	}
	head := make([]byte, 64<<10)
	n, _ := f.ReadAt(head, 0) // openDisk reports what is wrong with the file
	var find func(vmdef.Disk) (*os.File, error)
	switch _, err = openDisk(f); {
	case errors.Is(err, errOVA):
		find, err = in.readOVA(ctx, f)
	case vmdef.Is(head[:n]):
		find, err = in.findBeside, cmp.Or(in.readDescription(io.NewSectionReader(f, 0, math.MaxInt64)), in.readChecksumsBeside())
	default:
		return in.openGiven(ctx, append([]string{in.File}, in.Disks...))
	}
	if err == nil && len(in.Disks) > 0 {
		err = in.openGiven(ctx, in.Disks)
	} else if err == nil {
		err = in.openDescribed(ctx, find)
	}
	if err != nil {
		return fmt.Errorf("%s: %w", in.File, err)
	}
	in.bootDiskFirst()
	return nil
}

func (in *importing) openFile(name string) (*os.File, error) {
	f, err := os.Open(name)
	if err == nil {
		in.undo = append(in.undo, func() { f.Close() })
	}
	return f, err
}

func (in *importing) readDescription(r io.Reader) error {
	b, err := io.ReadAll(io.LimitReader(r, vmdef.MaxSize+1))
	if err != nil {
		return fileio.Why(err)
	}
	def, err := vmdef.Parse(b)
	if err != nil {
		return fmt.Errorf("%w: correct the description, or import the machine's disks without it", err)
	}
	in.def = *def
	return nil
}

// readChecksumsBeside reads the manifest of an OVF file that is not in an archive.
func (in *importing) readChecksumsBeside() error {
	ext := filepath.Ext(in.File)
	if !strings.EqualFold(ext, ".ovf") {
		return nil
	}
	if f, err := in.findBeside(vmdef.Disk{Name: strings.TrimSuffix(filepath.Base(in.File), ext) + ".mf"}); err == nil {
		return in.readChecksums(f)
	}
	return nil
}

func checkDiskCount(n int) error {
	switch {
	case n == 0:
		return errors.New("it describes no disk: give the machine's disks with --disk")
	case n > image.MaxDisks:
		return fmt.Errorf("%d disks are too many, because a VM has at most %d: choose some of them with --disk", n, image.MaxDisks)
	}
	return nil
}

// openGiven opens the disks that the user has named. They replace those of a description.
func (in *importing) openGiven(ctx context.Context, names []string) error {
	if err := checkDiskCount(len(names)); err != nil {
		return err
	}
	if n := len(in.def.Disks); n > len(names) {
		in.def.Omitted = append(in.def.Omitted, fmt.Sprintf("%d of its %d disks, because --disk replaces them all", n-len(names), n))
	}
	in.def.Disks = []vmdef.Disk{{Boot: true}}
	for _, name := range names {
		f, err := in.openFile(name)
		if err == nil {
			err = in.add(ctx, f, filepath.Base(name))
		}
		if err != nil {
			return fmt.Errorf("disk %s: %w", name, fileio.Why(err))
		}
	}
	return nil
}

func (in *importing) openDescribed(ctx context.Context, find func(vmdef.Disk) (*os.File, error)) error {
	if err := checkDiskCount(len(in.def.Disks)); err != nil {
		return err
	}
	for _, d := range in.def.Disks {
		if err := in.addDescribed(ctx, d, find); err != nil {
			return fmt.Errorf("disk %.200q: %w", d.Name, err)
		}
	}
	return nil
}

func (in *importing) addDescribed(ctx context.Context, d vmdef.Disk, find func(vmdef.Disk) (*os.File, error)) error {
	if d.Name == "" {
		in.disks = append(in.disks, importedDisk{blankDisk(d.Size), "a blank disk"})
		return checkDiskSize(d.Size)
	}
	f, err := find(d)
	if err == nil {
		err = in.verify(ctx, d.Name, f)
	}
	if err == nil && d.Gzip {
		f, err = in.gunzip(ctx, f, d.Size)
	}
	if err != nil {
		return err
	}
	name := fmt.Sprintf("%.200q", baseName(d.Name))
	if d.Raw && path.Ext(f.Name()) != ".qcow2" { // its guest may have written any format's header
		size, err := f.Seek(0, io.SeekEnd)
		in.disks = append(in.disks, importedDisk{newRawDisk(f, size), name})
		return cmp.Or(err, checkDiskSize(size))
	}
	if err := checkNeighbours(f.Name(), 0, true); err != nil {
		return err
	}
	return in.add(ctx, f, name)
}

// add adds a disk of any format.
func (in *importing) add(ctx context.Context, f *os.File, name string) error {
	d, done, err := in.plain(ctx, f)
	if err == nil {
		in.disks, in.undo = append(in.disks, importedDisk{d, name}), append(in.undo, done)
	}
	return err
}

// baseName returns the last element of a path from any operating system.
func baseName(name string) string { return path.Base(strings.ReplaceAll(name, `\`, "/")) }

// findBeside opens a disk in the description's directory: under its relative path, under its file name, or
// under that name with the extension that a volume gets when it is copied to a file.
func (in *importing) findBeside(d vmdef.Disk) (*os.File, error) {
	dir, base := filepath.Dir(in.File), baseName(d.Name)
	root, err := os.OpenRoot(dir)
	if err != nil {
		return nil, fileio.Why(err)
	}
	defer root.Close()
	for _, name := range []string{strings.ReplaceAll(d.Name, `\`, "/"), base, base + ".raw", base + ".qcow2"} {
		if st, err := root.Stat(name); err == nil && st.Mode().IsRegular() && filepath.IsLocal(name) && path.Clean(name) == name {
			return in.openFile(filepath.Join(dir, name))
		}
	}
	return nil, fmt.Errorf("there is no file %.200q in %s, and a description may not lead elsewhere: copy the disk there, or give each of the machine's disks with --disk", base, dir)
}

// maxMembers bounds the files in an OVA.
const maxMembers = 1000

// readOVA reads an archive's descriptor, and returns a function that unpacks a disk. If the archive has no
// descriptor that lists disks, its machine has all files that are named like disks.
func (in *importing) readOVA(ctx context.Context, f *os.File) (func(vmdef.Disk) (*os.File, error), error) {
	members, names, err := tarMembers(f)
	if err != nil {
		return nil, err
	}
	for _, file := range []struct {
		ext  string
		read func(io.Reader) error
	}{{".ovf", in.readDescription}, {".mf", in.readChecksums}} {
		if i := slices.IndexFunc(names, func(n string) bool { return strings.EqualFold(path.Ext(n), file.ext) }); i >= 0 {
			if err := file.read(members[names[i]]); err != nil {
				return nil, fmt.Errorf("%.200q: %w", names[i], err)
			}
		}
	}
	if len(in.def.Disks) == 0 {
		for _, name := range slices.DeleteFunc(names, func(n string) bool { return !vmdef.IsDiskName(n) }) {
			in.def.Disks = append(in.def.Disks, vmdef.Disk{Name: name})
		}
	}
	if len(in.def.Disks) == 0 {
		return nil, errOVA
	}
	return func(d vmdef.Disk) (*os.File, error) {
		m := cmp.Or(members[path.Clean(d.Name)], members[baseName(d.Name)])
		if m == nil {
			return nil, errors.New("the archive does not have this file: export the machine again")
		}
		return in.unpack(ctx, io.NewSectionReader(m, 0, m.Size()), m.Size())
	}, nil
}

// tarMembers returns the regular files of an archive, by their paths and by their file names, and lists the paths.
func tarMembers(f *os.File) (members map[string]*io.SectionReader, names []string, err error) {
	st, err := f.Stat()
	if err != nil {
		return nil, nil, fileio.Why(err)
	}
	all := io.NewSectionReader(f, 0, st.Size())
	members = map[string]*io.SectionReader{}
	for t, count := tar.NewReader(all), 0; count <= maxMembers; count++ {
		h, err := t.Next()
		if err == io.EOF {
			return members, names, nil
		}
		if err != nil {
			return nil, nil, fmt.Errorf("it is a damaged tar archive (%w): fetch it again", err)
		}
		if h.Typeflag == tar.TypeGNUSparse || h.PAXRecords["GNU.sparse.major"]+h.PAXRecords["GNU.sparse.size"] != "" {
			return nil, nil, errors.New("it is a tar archive with sparse files, which an OVA may not have: unpack it with tar -xf, and import the description or the disk in it")
		}
		if name := path.Clean(h.Name); h.Typeflag == tar.TypeReg && !strings.HasPrefix(path.Base(name), "._") { // macOS adds those
			at, _ := all.Seek(0, io.SeekCurrent)
			members[name], names = io.NewSectionReader(f, at, h.Size), append(names, name)
			members[path.Base(name)] = cmp.Or(members[path.Base(name)], members[name])
		}
	}
	return nil, nil, fmt.Errorf("it is a tar archive with more than %d files, and so no OVA: unpack it with tar -xf, and import the disk in it", maxMembers)
}

// gunzip unpacks a disk's file, which may be a little larger than the disk's capacity.
func (in *importing) gunzip(ctx context.Context, f *os.File, capacity int64) (*os.File, error) {
	z, err := gzip.NewReader(f)
	if err != nil {
		return nil, fmt.Errorf("it is described as compressed, but gzip can't read it (%w): export the machine again", err)
	}
	capacity = min(cmp.Or(capacity, qcow2.MaxSize), qcow2.MaxSize)
	return in.unpack(ctx, z, capacity+capacity/8+16<<20)
}

// unpack writes at most limit bytes to a temporary file that has a directory to itself.
func (in *importing) unpack(ctx context.Context, r io.Reader, limit int64) (*os.File, error) {
	dir, err := in.scratch()
	if err != nil {
		return nil, err
	}
	in.undo = append(in.undo, func() { _ = os.RemoveAll(dir) }) // prune finds it otherwise
	name := filepath.Join(dir, "unpacked")
	err = fileio.WriteTo(name, func(w io.Writer) error {
		for size := int64(0); size <= limit; {
			n, err := io.CopyN(w, r, 4<<20)
			if size += n; err == io.EOF && size <= limit {
				return nil
			} else if err := cmp.Or(ctx.Err(), err); err != nil && err != io.EOF {
				return fmt.Errorf("unpack it: %w", fileio.Why(err))
			}
		}
		return errors.New("it unpacks to more than the disk's capacity: export the machine again")
	})
	if err != nil {
		return nil, err
	}
	return in.openFile(name)
}

// bootDiskFirst moves the disk that boots to the front, where tandem looks for it. If the description does not
// say which one that is, it is the first with a boot loader, a kernel or a partition for firmware.
func (in *importing) bootDiskFirst() {
	i := slices.IndexFunc(in.def.Disks, func(d vmdef.Disk) bool { return d.Boot })
	if i < 0 && len(in.disks) > 1 {
		i = slices.IndexFunc(in.disks, func(d importedDisk) bool {
			kernel, _ := inspect(d, image.RISCV64)
			return examinePC(d, "").err == nil || kernel != nil || bootable(d)
		})
	}
	if i > 0 {
		d := in.disks[i]
		in.Hardware.BootDisk = i
		in.disks = slices.Insert(slices.Delete(in.disks, i, i+1), 0, d)
		in.Archive.Progress.Note(fmt.Sprintf("the machine boots from its disk number %d, %s, which becomes the first", i+1, d.name))
	}
}
