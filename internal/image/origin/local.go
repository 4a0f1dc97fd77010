// SPDX-License-Identifier: Apache-2.0

package origin

import (
	"archive/tar"
	"cmp"
	"context"
	"errors"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"

	"golang.org/x/sys/unix"

	"tandem/internal/base/sparse"
	"tandem/internal/base/steady"
	"tandem/internal/base/textfile"
	"tandem/internal/image/ext4"
	"tandem/internal/image/internal/fileio"
)

// localFiles needs no program of this host.
type localFiles struct{}

func (localFiles) Stat(_ context.Context, paths ...string) ([]Info, error) {
	list := make([]Info, len(paths))
	for i, path := range paths {
		st, err := os.Stat(path)
		if err == nil {
			path, err = filepath.EvalSymlinks(path)
			list[i] = Info{path, st.Mode().Type(), st.Size()}
		}
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			return nil, err
		}
	}
	return list, nil
}

func (localFiles) ReadFile(_ context.Context, path string) ([]byte, error) {
	text, err := textfile.Read(path, maxText)
	return text, fileio.Why(err)
}

// each calls fn for each file. first is the name that the file has had before, if it has several.
func (s Selection) each(ctx context.Context, fn func(path, first string, st fs.FileInfo) error) error {
	names := map[[2]uint64]string{}
	visit := func(path string, d fs.DirEntry, err error) error {
		st, gone := os.Lstat(path)
		if err = cmp.Or(ctx.Err(), err, gone); err == nil && !slices.Contains(s.Except, path) && d.Type() != fs.ModeSocket {
			sys := st.Sys().(*syscall.Stat_t)
			id := [2]uint64{sys.Dev, sys.Ino}
			if err = fn(path, names[id], st); sys.Nlink > 1 && !d.IsDir() {
				names[id] = cmp.Or(names[id], path)
			}
		}
		switch {
		case errors.Is(err, syscall.ENOENT) && !slices.Contains(s.Paths, path): // removed meanwhile
			return nil
		case err == nil && d.IsDir() && (s.Shallow || slices.Contains(s.Except, path)):
			return fs.SkipDir
		}
		return err
	}
	for _, top := range s.Paths {
		if err := filepath.WalkDir(top, visit); err != nil {
			return err
		}
	}
	return nil
}

func (localFiles) Measure(ctx context.Context, s Selection) (u Usage, err error) {
	err = s.each(ctx, func(path, first string, st fs.FileInfo) error {
		if u.Files++; first != "" || !st.Mode().IsRegular() {
			return nil
		}
		f, err := os.Open(path)
		if err != nil {
			return err
		}
		u.Bytes += dataBytes(f, st)
		return f.Close()
	})
	return u, err
}

// dataBytes returns the size of a file without its holes.
func dataBytes(f *os.File, st fs.FileInfo) (sum int64) {
	if fileio.DiskUse(st) >= st.Size() {
		return st.Size()
	}
	for start, end := range sparse.Ranges(f, uint64(st.Size())) {
		sum += int64(end - start)
	}
	return sum
}

func (localFiles) Walk(ctx context.Context, s Selection, fn func(*tar.Header, io.Reader) error) error {
	if s.Shallow {
		return s.stream(ctx, fn)
	}
	var stamps []steady.Stamp
	before, err := s.versions(ctx, func(path string) error {
		stamp, err := steady.Take(ctx, path)
		stamps = append(stamps, stamp)
		return err
	})
	if err != nil {
		return err
	}
	failure := s.stream(ctx, fn)
	after, err := s.versions(ctx, func(string) error { return nil })
	if err == nil {
		err = compareListings(before, after) // a change may be the cause of the failure
	}
	for i := 0; i < len(stamps) && err == nil && failure == nil; i++ {
		err = stamps[i].Check(ctx)
	}
	return cmp.Or(err, failure)
}

// versions lists the files, and calls regular for each that has content.
func (s Selection) versions(ctx context.Context, regular func(path string) error) (map[string]steady.Version, error) {
	list := map[string]steady.Version{}
	return list, s.each(ctx, func(path, first string, st fs.FileInfo) error {
		v := steady.VersionOf(st)
		if s.hasException(path) {
			v = steady.Version{Inode: v.Inode}
		}
		v.AwaitTick()
		if list[path] = v; first == "" && st.Mode().IsRegular() {
			return regular(path)
		}
		return nil
	})
}

func (s Selection) stream(ctx context.Context, fn func(*tar.Header, io.Reader) error) error {
	buffer := make([]byte, 64<<10) // Linux's limit for attributes
	err := s.each(ctx, func(path, first string, st fs.FileInfo) error {
		if first != "" {
			return fn(&tar.Header{Typeflag: tar.TypeLink, Name: path, Linkname: first}, nil)
		}
		h, err := header(path, st, buffer)
		if err != nil {
			return &fs.PathError{Op: "read the attributes of", Path: path, Err: err}
		}
		if !st.Mode().IsRegular() {
			return fn(h, nil)
		}
		f, err := os.OpenFile(path, os.O_RDONLY|unix.O_NOFOLLOW|unix.O_NONBLOCK, 0)
		if err != nil {
			return err
		}
		defer f.Close()
		defer context.AfterFunc(ctx, func() { f.Close() })()
		if dataBytes(f, st) < st.Size() {
			h.Typeflag = tar.TypeGNUSparse
		}
		return fn(h, io.NewSectionReader(f, 0, h.Size))
	})
	return cmp.Or(ctx.Err(), err)
}

func header(path string, st fs.FileInfo, buffer []byte) (*tar.Header, error) {
	target, _ := os.Readlink(path) // most files are no links
	h, err := tar.FileInfoHeader(st, target)
	if err != nil {
		return nil, err
	}
	h.Name, h.PAXRecords = path, map[string]string{}
	n, err := unix.Llistxattr(path, buffer)
	if errors.Is(err, unix.ENOTSUP) {
		return h, nil
	}
	for name := range strings.FieldsFuncSeq(string(buffer[:max(n, 0)]), func(r rune) bool { return r == 0 }) {
		if n, err = unix.Lgetxattr(path, name, buffer); err != nil {
			break
		}
		h.PAXRecords[ext4.XattrRecord+strings.ReplaceAll(name, "%", "%25")] = string(buffer[:n])
	}
	return h, err
}
