// SPDX-License-Identifier: Apache-2.0

package importer

import (
	"bufio"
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

	"tandem/internal/base/sandbox"
	"tandem/internal/base/steady"
	"tandem/internal/image"
	"tandem/internal/image/internal/fileio"
	"tandem/internal/image/qcow2"
	"tandem/internal/image/vmdef"
)

// What is imported is a bare disk, a machine's description with its disks beside it, a Proxmox backup, or an OVA: a tar
// archive of a description and disks. A member of an archive is unpacked only under a name of our own.

// importedDisk is a disk that the sandbox examines, with its name for people.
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
	disks []storedDisk
	undo  []func()

	stamps map[string]steady.Stamp // of the user's files, by name

	checksums checksums         // nil without a manifest
	oldNames  map[string]string // under which the files were found, by what container.identify returns
}

func (in *importing) close() {
	for _, undo := range slices.Backward(in.undo) {
		undo()
	}
}

// open reads the file to import, and opens all disks of its machine. The one that boots comes first.
func (in *importing) open(ctx context.Context) error {
	f, err := in.openSource(ctx, in.File)
	if err != nil {
		return fmt.Errorf("disk %s: %w: give a raw disk or qcow2 file, or a machine's description", in.File, fileio.Why(err))
	}
	id, _ := identify(ctx, f) // openGiven reports what is wrong with the file
	switch {
	case id.Kind == backupFile:
		err = in.openBackup(ctx, f)
	case id.Kind == tarFile:
		err = in.openOVA(ctx, f)
	case id.Describes:
		if err = cmp.Or(in.readDescription(ctx, whole(f)), in.readChecksumsBeside(ctx)); err == nil {
			err = in.openDescribed(ctx, directory{name: filepath.Dir(in.File)})
		}
	case in.Machine != "":
		err = errors.New("it is a disk, and has no machines to choose from: leave out --vm")
	default:
		return in.openGiven(ctx, append([]string{in.File}, in.Disks...))
	}
	if err != nil {
		return fmt.Errorf("%s: %w", in.File, err)
	}
	in.bootDiskFirst(ctx)
	return nil
}

// whole reads a file from its beginning.
func whole(f io.ReaderAt) io.Reader { return io.NewSectionReader(f, 0, math.MaxInt64) }

// openSource opens a file of the user's, which must not change until the import is complete.
func (in *importing) openSource(ctx context.Context, name string) (*os.File, error) {
	if err := in.watch(ctx, name); err != nil {
		return nil, err
	}
	return in.openFile(name)
}

func (in *importing) watch(ctx context.Context, name string) (err error) {
	if _, known := in.stamps[name]; !known {
		in.stamps[name], err = steady.Take(ctx, name)
	}
	return err
}

// checkSteady refuses a copy that may be torn.
func (in *importing) checkSteady(ctx context.Context) error {
	for _, s := range in.stamps {
		if err := s.Check(ctx); errors.Is(err, steady.ErrChanged) {
			return fmt.Errorf("%w: shut its machine down, or wait until the file is complete, and import it again", err)
		} else if err != nil {
			return err
		}
	}
	return nil
}

func (in *importing) openFile(name string) (*os.File, error) {
	f, err := os.Open(name)
	if err == nil {
		in.undo = append(in.undo, func() { f.Close() })
	}
	return f, err
}

func (in *importing) readDescription(ctx context.Context, r io.Reader) error {
	b, err := io.ReadAll(io.LimitReader(r, vmdef.MaxSize+1))
	if err != nil {
		return fileio.Why(err)
	}
	in.def, err = parseDescription.Run(ctx, description{b, in.Machine})
	return err
}

type description struct {
	Text   []byte
	Choice string
}

var parseDescription = sandbox.Define("description", func(d description, _ []*io.SectionReader) (none vmdef.Machine, _ error) {
	def, err := vmdef.Parse(d.Text, d.Choice)
	if errors.As(err, new(*vmdef.ChoiceError)) {
		return none, fmt.Errorf("%w: choose one with --vm", err)
	}
	if err != nil {
		return none, fmt.Errorf("%w: correct the description, or import the machine's disks without it", err)
	}
	return *def, nil
})

// readChecksumsBeside reads the manifest of an OVF file that is not in an archive.
func (in *importing) readChecksumsBeside(ctx context.Context) error {
	ext := filepath.Ext(in.File)
	if !strings.EqualFold(ext, ".ovf") {
		return nil
	}
	name := strings.TrimSuffix(filepath.Base(in.File), ext) + ".mf"
	s, err := in.find(ctx, directory{name: filepath.Dir(in.File)}, []string{name}, name)
	if s == nil {
		return err
	}
	return in.readChecksums(ctx, s)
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
	var bus vmdef.Bus
	if len(in.def.Disks) > 0 {
		bus = in.def.Disks[0].Bus
	}
	in.def.Disks, in.checksums = nil, nil
	for i, name := range names {
		in.def.Disks = append(in.def.Disks, vmdef.Disk{Bus: bus, Boot: i == 0})
		if err := in.addGiven(ctx, name); err != nil {
			return fmt.Errorf("disk %s: %w", name, fileio.Why(err))
		}
	}
	return nil
}

func (in *importing) addGiven(ctx context.Context, name string) error {
	full, err := filepath.Abs(name)
	if err != nil {
		return err
	}
	dir, base := directory{filepath.Dir(full), true}, filepath.Base(full)
	f, err := in.openSource(ctx, name)
	if err != nil {
		return err
	}
	in.oldNames[dir.identify(base)] = full
	s := &source{f, dir, base, full}
	if err := in.checkNeighbours(ctx, s, false); err != nil {
		return err
	}
	d, err := in.plain(ctx, s, false)
	d.name = base
	in.disks = append(in.disks, d)
	return err
}

// openDescribed opens the disks of a description, unless the user has named others.
func (in *importing) openDescribed(ctx context.Context, c container) error {
	if len(in.Disks) > 0 {
		return in.openGiven(ctx, in.Disks)
	}
	if err := checkDiskCount(len(in.def.Disks)); err != nil {
		return err
	}
	for _, d := range in.def.Disks {
		if err := in.addDescribed(ctx, c, d); err != nil {
			return fmt.Errorf("disk %.200q: %w", d.Name, err)
		}
	}
	return nil
}

func (in *importing) addDescribed(ctx context.Context, c container, d vmdef.Disk) error {
	if d.Name == "" {
		in.disks = append(in.disks, storedRaw(blankDisk(d.Size), "a blank disk"))
		return checkDiskSize(d.Size)
	}
	ambiguous := slices.ContainsFunc(in.def.Disks, func(e vmdef.Disk) bool { return e.Name != d.Name && baseName(e.Name) == baseName(d.Name) })
	var names []string
	for _, p := range places(".", d.Name, ambiguous) {
		names = append(names, p, p+".raw", p+".qcow2") // a volume may get an extension when it is copied to a file
	}
	s, err := in.find(ctx, c, names, slashed(d.Name))
	if s == nil && err == nil {
		err = c.lacks(baseName(d.Name))
	}
	if err == nil {
		err = in.checkNeighbours(ctx, s, true)
	}
	if err == nil && d.Gzip {
		s.File, err = in.gunzip(ctx, s.File, d.Size)
	}
	if err != nil {
		return err
	}
	var found storedDisk
	if d.Raw && !d.Overlay && path.Ext(s.path) != ".qcow2" {
		found, err = openRaw(s.File)
	} else {
		found, err = in.plain(ctx, s, d.Overlay)
	}
	found.name = fmt.Sprintf("%.200q", s.path)
	in.disks = append(in.disks, found)
	return err
}

// gunzip unpacks a disk's file, which may be a little larger than the disk's capacity.
func (in *importing) gunzip(ctx context.Context, f *os.File, capacity int64) (*os.File, error) {
	from, err := contentOf(f)
	if err != nil {
		return nil, err
	}
	to, err := in.temporaryFile()
	if err != nil {
		return nil, err
	}
	capacity = min(cmp.Or(capacity, qcow2.MaxSize), qcow2.MaxSize)
	limit := capacity + capacity/8 + 16<<20
	return to, gunzipFile.Run(ctx, limit, from, sandbox.Target{File: to, Size: limit + 1})
}

var gunzipFile = sandbox.DefineCopy("gunzip", func(limit int64, from *io.SectionReader, to []io.WriterAt) error {
	z, err := gzip.NewReader(bufio.NewReaderSize(from, 1<<20))
	if err != nil {
		return fmt.Errorf("it is described as compressed, but gzip can't read it (%w): export the machine again", err)
	}
	switch _, err := io.CopyN(io.NewOffsetWriter(to[0], 0), z, limit+1); err {
	case io.EOF:
		return nil
	case nil:
		return errors.New("it unpacks to more than the disk's capacity: export the machine again")
	default:
		return fmt.Errorf("unpack it: %w", err)
	}
})

// temporaryFile makes a file that has a directory to itself.
func (in *importing) temporaryFile() (*os.File, error) {
	dir, err := in.temporary()
	if err != nil {
		return nil, err
	}
	f, err := os.Create(filepath.Join(dir, "unpacked"))
	if err == nil {
		in.undo = append(in.undo, func() { f.Close() })
	}
	return f, err
}

// bootDiskFirst moves the disk that boots to the front, where tandem looks for it. If the description does not
// say which one that is, it is the first with a boot loader, a kernel or a partition for firmware.
func (in *importing) bootDiskFirst(ctx context.Context) {
	i := slices.IndexFunc(in.def.Disks, func(d vmdef.Disk) bool { return d.Boot })
	if i < 0 && len(in.disks) > 1 {
		i = slices.IndexFunc(in.disks, func(d storedDisk) bool {
			boots, _ := canBoot.Run(ctx, d.isQcow2, d.content()) // examine reports a sandbox that fails
			return boots
		})
	}
	if i > 0 {
		d := in.disks[i]
		in.Hardware.BootDisk = i
		described := in.def.Disks[i]
		in.def.Disks = slices.Insert(slices.Delete(in.def.Disks, i, i+1), 0, described)
		in.disks = slices.Insert(slices.Delete(in.disks, i, i+1), 0, d)
		in.Archive.Progress.Note(fmt.Sprintf("the machine boots from its disk number %d, %s, which becomes the first", i+1, d.name))
	}
}
