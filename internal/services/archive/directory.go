// SPDX-License-Identifier: Apache-2.0

package archive

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"tandem/internal/base/atomicfile"
	"tandem/internal/services/filedisk"
)

// directory is a Bucket in a file system.
type directory struct {
	root     string
	asOf     time.Time // later files are not listed, if it is set
	up, down pace
}

func (d directory) path(name string) string { return filepath.Join(d.root, name) }

func (d directory) Put(ctx context.Context, name string, data []byte) error {
	// A mount that is missing must not be replaced by a directory on the host's own disk.
	if _, err := os.Stat(d.path(configName)); err != nil && name != configName {
		return fmt.Errorf("%s has no archive on this host: check that it is mounted", d.root)
	}
	path := d.path(name)
	if _, err := os.Lstat(path); err == nil {
		return os.NewSyscallError("write to "+d.root, unix.Access(filepath.Dir(path), unix.W_OK))
	}
	if err := cmp.Or(d.up.wait(ctx, len(data)), makeDirectory(filepath.Dir(path)), d.checkRoom(len(data))); err != nil {
		return err
	}
	return atomicfile.Write(path, 0o600, data)
}

// checkRoom leaves the reserve of the file system alone, because that may be the host's own.
func (d directory) checkRoom(bytes int) error {
	root, err := os.Open(d.root)
	if err != nil {
		return err
	}
	defer root.Close()
	return filedisk.CheckGrowth(root, uint64(bytes))
}

// makeDirectory is os.MkdirAll, and durable.
func makeDirectory(path string) error {
	if _, err := os.Stat(path); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	if err := makeDirectory(filepath.Dir(path)); err != nil {
		return err
	}
	if err := os.Mkdir(path, 0o700); err != nil && !errors.Is(err, fs.ErrExist) {
		return err
	}
	return atomicfile.SyncDir(filepath.Dir(path))
}

func (d directory) Get(ctx context.Context, name string, offset, length int64) ([]byte, error) {
	f, err := os.OpenFile(d.path(name), os.O_RDONLY|syscall.O_NONBLOCK, 0) // a pipe would make it wait
	if errors.Is(err, fs.ErrNotExist) {
		return nil, ErrMissing
	} else if err != nil {
		return nil, err
	}
	defer f.Close()
	info, err := f.Stat()
	if err != nil {
		return nil, err
	}
	if length == 0 {
		length = info.Size()
	}
	if !info.Mode().IsRegular() || length > maxObject || offset+length > info.Size() {
		return nil, ErrSize
	}
	b := make([]byte, length)
	_, err = io.ReadFull(io.NewSectionReader(f, offset, length), b)
	return b, cmp.Or(err, d.down.wait(ctx, len(b)))
}

func (d directory) List(ctx context.Context, dir, after string, each func(Object) bool) error {
	if _, err := os.Stat(d.path(configName)); err != nil {
		return fmt.Errorf("%s has no archive on this host: check that it is mounted", d.root)
	}
	return fs.WalkDir(os.DirFS(d.path(dir)), ".", func(name string, e fs.DirEntry, err error) error {
		switch {
		case errors.Is(err, fs.ErrNotExist):
			return nil
		case err != nil:
			return err
		case e.IsDir() && name != "." && name+"/" < after && !strings.HasPrefix(after, name+"/"):
			return fs.SkipDir
		case e.IsDir() || name <= after:
			return ctx.Err()
		}
		switch info, err := os.Stat(d.path(dir + name)); {
		case errors.Is(err, fs.ErrNotExist) && e.Type().IsRegular(): // it was deleted just now
		case err != nil: // pruning would delete the packs of a base that is left out
			return err
		case !info.Mode().IsRegular(), !d.asOf.IsZero() && info.ModTime().After(d.asOf):
		case !each(Object{name, info.Size(), info.ModTime()}):
			return fs.SkipAll
		}
		return nil
	})
}

func (d directory) Directories(context.Context) (names []string, err error) {
	entries, err := os.ReadDir(d.root)
	for _, e := range entries {
		if e.IsDir() && !strings.HasPrefix(e.Name(), ".") && e.Name() != "lost+found" {
			names = append(names, e.Name())
		}
	}
	return names, err
}

func (d directory) Delete(_ context.Context, name string) error {
	if err := os.Remove(d.path(name)); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	if strings.Contains(name, "/"+logDir) {
		_ = os.Remove(filepath.Dir(d.path(name))) // if that hour is empty now
	}
	return nil
}

// Now has the file server stamp the directory, which works on a full drive too. If it refuses, ours is the only clock.
func (d directory) Now(context.Context) (time.Time, error) {
	if unix.Utimes(d.root, nil) != nil {
		return time.Now(), nil
	}
	info, err := os.Stat(d.root)
	if err != nil {
		return time.Time{}, err
	}
	return info.ModTime(), nil
}
