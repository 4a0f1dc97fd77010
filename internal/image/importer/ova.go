// SPDX-License-Identifier: Apache-2.0

package importer

import (
	"archive/tar"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path"
	"slices"
	"strconv"
	"strings"

	"tandem/internal/base/sandbox"
	"tandem/internal/image/vmdef"
)

// maxMembers bounds the files in an OVA.
const maxMembers = 1000

// openOVA reads an archive's descriptor, and unpacks its disks. If the archive has no
// descriptor that lists disks, its machine has all files that are named like disks.
func (in *importing) openOVA(ctx context.Context, f *os.File) error {
	members, names, err := tarMembers(ctx, f)
	if err != nil {
		return err
	}
	for _, file := range []struct {
		ext  string
		read func(context.Context, io.Reader) error
	}{{".ovf", in.readDescription}, {".mf", in.readChecksums}} {
		if i := slices.IndexFunc(names, func(n string) bool { return strings.EqualFold(path.Ext(n), file.ext) }); i >= 0 {
			if err := file.read(ctx, members[names[i]]); err != nil {
				return fmt.Errorf("%.200q: %w", names[i], err)
			}
		}
	}
	if len(in.def.Disks) == 0 {
		for _, name := range slices.DeleteFunc(names, func(n string) bool { return !vmdef.IsDiskName(n) }) {
			in.def.Disks = append(in.def.Disks, vmdef.Disk{Name: name})
		}
	}
	if len(in.def.Disks) == 0 {
		return errOVA
	}
	return in.openDescribed(ctx, archive{in, members})
}

// archive is the container of an OVA's files.
type archive struct {
	in      *importing
	members map[string]*io.SectionReader
}

func (a archive) identify(name string) string {
	if a.members[name] == nil {
		return ""
	}
	_, offset, _ := a.members[name].Outer()
	return strconv.FormatInt(offset, 10)
}

func (a archive) open(ctx context.Context, name string) (*os.File, error) {
	f, err := a.in.temporaryFile()
	if err != nil {
		return nil, err
	}
	return f, cmp.Or(copyData(ctx, f, a.members[name]), f.Truncate(a.members[name].Size()))
}

func (archive) lacks(string) error {
	return errors.New("the archive does not have this file: export the machine again")
}

// tarMembers returns the regular files of an archive, by their paths and by their file names, and lists the paths.
func tarMembers(ctx context.Context, f *os.File) (members map[string]*io.SectionReader, names []string, _ error) {
	all, err := contentOf(f)
	if err != nil {
		return members, names, err
	}
	list, err := listTar.Run(ctx, struct{}{}, all)
	members = map[string]*io.SectionReader{}
	for _, m := range list {
		name := string(m.Path)
		members[name], names = io.NewSectionReader(f, m.Offset, min(m.Size, all.Size())), append(names, name)
		members[path.Base(name)] = cmp.Or(members[path.Base(name)], members[name])
	}
	return members, names, err
}

type tarMember struct {
	Path         []byte // need not be UTF-8
	Offset, Size int64
}

var listTar = sandbox.Define("tar", func(_ struct{}, files []*io.SectionReader) (list []tarMember, _ error) {
	all := files[0]
	for t, count := tar.NewReader(all), 0; count <= maxMembers; count++ {
		h, err := t.Next()
		if err == io.EOF {
			return list, nil
		}
		if err != nil {
			return nil, fmt.Errorf("it is a damaged tar archive (%w): fetch it again", err)
		}
		if h.Typeflag == tar.TypeGNUSparse || h.PAXRecords["GNU.sparse.major"]+h.PAXRecords["GNU.sparse.size"] != "" {
			return nil, errors.New("it is a tar archive with sparse files, which an OVA may not have: unpack it with tar -xf, and import the description or the disk in it")
		}
		if name := path.Clean(h.Name); h.Typeflag == tar.TypeReg && !strings.HasPrefix(path.Base(name), "._") { // macOS adds those
			at, _ := all.Seek(0, io.SeekCurrent)
			list = append(list, tarMember{[]byte(name), at, h.Size})
		}
	}
	return nil, fmt.Errorf("it is a tar archive with more than %d files, and so no OVA: unpack it with tar -xf, and import the disk in it", maxMembers)
})
