// SPDX-License-Identifier: Apache-2.0

package importer

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path"
	"regexp"
	"slices"
	"strings"

	"tandem/internal/base/sandbox"
)

// After a snapshot, the file with the familiar name holds the disk as it was then, and the guest writes to an overlay.
// Nothing in the base says so. So the import looks at the other files in the directory.

// maxNeighbours bounds the files of a directory whose headers are read.
const maxNeighbours = 20_000

// snapshotsDir is the subdirectory in which VirtualBox keeps a machine's overlays.
const snapshotsDir = "Snapshots"

// These match the names that VMware and Hyper-V give to the files of a snapshot. The first group is from the base's name.
var (
	vmwareSnapshot   = regexp.MustCompile(`(?i)^(.*)-\d{6}\.vmdk$`)
	vmwareDelta      = regexp.MustCompile(`(?i)^(.*)-\d{6}-(?:delta|sesparse|s\d{3})\.vmdk$`)
	hyperVCheckpoint = regexp.MustCompile(`(?i)^(.*)_[0-9a-f]{8}(?:-[0-9a-f]{4}){3}-[0-9a-f]{12}\.a(vhdx?)$`)
)

// neighbour is a file of a disk in a directory.
type neighbour struct {
	path string
	lineage
	Extents []string // the file names of a VMDK descriptor's data
}

// neighbours are those of one directory.
type neighbours []*neighbour

// neighboursOf reads the headers of the files around one in a directory. It returns the file's own too.
func neighboursOf(ctx context.Context, s *source) (own *neighbour, all neighbours, _ error) {
	content, err := contentOf(s.File)
	if err != nil {
		return nil, nil, err
	}
	paths, files := []string{s.path}, []*io.SectionReader{content}
	if dir, ok := s.container.(directory); ok {
		for _, name := range dir.around(s.path) {
			full := dir.identify(name)
			if st, err := os.Stat(full); err == nil && st.Mode().IsRegular() {
				paths, files = append(paths, name), append(files, io.NewSectionReader(closedFile(full), 0, st.Size()))
			}
		}
	}
	found, err := readNeighbours.Run(ctx, struct{}{}, files...)
	if err != nil {
		return nil, nil, err
	}
	for i, name := range paths {
		n := found[i]
		if n.path = name; i == 0 {
			own = &n
		} else if n.belongsToOthers() {
			all = append(all, &n)
		}
	}
	for _, n := range all {
		if n.BaseName == "" && n.BaseID == "" && all.descriptorOf(n) == nil {
			n.guessBase()
		}
	}
	return own, all, nil
}

// around lists the other files in a file's directory, and those in its subdirectory for snapshots.
func (d directory) around(file string) (names []string) {
	for _, sub := range []string{path.Dir(file), path.Join(path.Dir(file), snapshotsDir)} {
		entries, _ := fs.ReadDir(os.DirFS(d.name), sub) // a directory that can't be listed shows no overlay
		for _, e := range entries[:min(len(entries), maxNeighbours)] {
			if name := path.Join(sub, e.Name()); name != file {
				names = append(names, name)
			}
		}
	}
	return names
}

// closedFile is the path of a file that is opened for each read, because a directory may have too many to keep open.
type closedFile string

func (name closedFile) ReadAt(b []byte, at int64) (int, error) {
	f, err := os.Open(string(name))
	if err != nil {
		return 0, err
	}
	defer f.Close()
	return f.ReadAt(b, at)
}

func (n *neighbour) belongsToOthers() bool {
	return n.BaseName+n.BaseID != "" || n.Extents != nil || vmwareDelta.MatchString(n.path) || hyperVCheckpoint.MatchString(n.path)
}

// readNeighbours answers by the index of each file, and without the paths.
var readNeighbours = sandbox.Define("neighbours", func(_ struct{}, files []*io.SectionReader) (map[int]neighbour, error) {
	found := map[int]neighbour{}
	for i, f := range files {
		found[i] = readNeighbour(f)
	}
	return found, nil
})

func readNeighbour(s *io.SectionReader) (n neighbour) {
	format := formatOf(readSome(s, 0, 512))
	var h header
	switch format {
	case "qcow2", "vmdk":
		h, _ = readHeader(s, format, readSome(s, 0, maxDescriptor)) // the import of that file would report the error
	case "raw":
		format = "vpc" // it may have a footer
	}
	n.lineage = lineageOf(s, format, h)
	for _, m := range vmdkExtent.FindAllSubmatch(h.descriptor, maxExtents) {
		n.Extents = append(n.Extents, baseName(h.decode(string(m[2]))))
	}
	return n
}

// guessBase takes the base from the file's name, if that is a snapshot's.
func (n *neighbour) guessBase() {
	if m := vmwareDelta.FindStringSubmatch(n.name()); m != nil {
		n.BaseName, n.Differencing = m[1]+".vmdk", true
	} else if m := hyperVCheckpoint.FindStringSubmatch(n.name()); m != nil {
		n.BaseName, n.Differencing = m[1]+"."+m[2], true
	}
}

func (n *neighbour) name() string { return path.Base(n.path) }

// descriptorOf returns the VMDK descriptor that has a file as an extent, or nil.
func (all neighbours) descriptorOf(extent *neighbour) *neighbour {
	if i := slices.IndexFunc(all, func(n *neighbour) bool { return slices.Contains(n.Extents, extent.name()) }); i >= 0 {
		return all[i]
	}
	return nil
}

// liesOn reports whether a file is an overlay on another.
func (n *neighbour) liesOn(base *neighbour) bool {
	if n.BaseID != "" && base.ID != "" {
		return n.BaseID == base.ID
	}
	return n.BaseName != "" && strings.EqualFold(baseName(n.BaseName), base.name())
}

// isSnapshotOf tells an overlay that continues its base's machine from a linked clone, which is another machine.
// Hypervisors name the first kind after its base, or keep it in a directory for snapshots.
func (n *neighbour) isSnapshotOf(base *neighbour) bool {
	stem := strings.TrimSuffix(base.name(), path.Ext(base.name()))
	rest, named := strings.CutPrefix(n.name(), stem)
	return n.Differencing || named && strings.IndexAny(rest, ".-_@") == 0 || vmwareSnapshot.MatchString(n.name()) || path.Base(path.Dir(n.path)) == snapshotsDir
}

// newest returns the ends of the chains of overlays that begin with the given ones.
func (all neighbours) newest(first neighbours) (ends neighbours) {
	queue := slices.Clone(first)
	for i := 0; i < min(len(queue), maxExtents); i++ {
		above := all.where(func(n *neighbour) bool { return n != queue[i] && n.liesOn(queue[i]) })
		if len(above) == 0 {
			ends = append(ends, queue[i])
		}
		queue = append(queue, above.where(func(n *neighbour) bool { return !slices.Contains(queue, n) })...)
	}
	if ends == nil { // the overlays form a loop
		return first
	}
	return ends
}

func (all neighbours) where(match func(*neighbour) bool) neighbours {
	return slices.DeleteFunc(slices.Clone(all), func(n *neighbour) bool { return !match(n) })
}

// String lists the first few files.
func (all neighbours) String() string {
	const most = 4
	var names []string
	for _, n := range all[:min(len(all), most)] {
		names = append(names, fmt.Sprintf("%.200q", n.path))
	}
	if len(all) > most {
		return fmt.Sprintf("%s and %d more", strings.Join(names, ", "), len(all)-most)
	}
	return strings.Join(names, " or ")
}

// checkNeighbours refuses a file that is only a part of a disk, and a disk that the user has named while a snapshot
// of it has newer data. Other overlays on the disk are listed. A description is trusted to name the current file.
func (in *importing) checkNeighbours(ctx context.Context, s *source, described bool) error {
	own, all, err := neighboursOf(ctx, s)
	if err != nil {
		return err
	}
	descriptor := all.descriptorOf(own)
	switch {
	case descriptor != nil && (descriptor.BaseName != "" || len(descriptor.Extents) > 1):
		return fmt.Errorf("it is only a part of a VMware disk: import %s instead", all.newest(neighbours{descriptor}))
	case descriptor == nil && own.BaseName == "" && vmwareDelta.MatchString(own.name()):
		return errExtent
	}
	base := cmp.Or(descriptor, own)
	overlays := all.where(func(n *neighbour) bool { return n.liesOn(base) || n.liesOn(own) })
	snapshots := all.newest(overlays.where(func(n *neighbour) bool { return n.isSnapshotOf(base) }))
	if len(snapshots) > 0 && !described && !in.IgnoreOverlays && !own.Differencing {
		advice := "import that file instead"
		if slices.ContainsFunc(snapshots, func(n *neighbour) bool { return n.Differencing }) {
			advice = mergeAdvice
		} else if len(snapshots) > 1 {
			advice = "import the machine's description, or the one of these that it names"
		}
		return fmt.Errorf("it holds the disk as it was at a snapshot, and the newer data is in %s: %s; --ignore-overlays imports the old state", snapshots, advice)
	}
	if len(overlays) > 0 {
		in.def.Omitted = append(in.def.Omitted, fmt.Sprintf("what was written to %s, which is an overlay on %.200q", all.newest(overlays), s.path))
	}
	return nil
}

var errExtent = errors.New("it holds only the changes since a VMware snapshot: copy all .vmdk files of the machine, and import its .vmx file")
