// SPDX-License-Identifier: Apache-2.0

// Package guestmount shows the files of a moment as a read-only file system, through FUSE.
//
// Only the user who has mounted it can enter it, and can read every file there. Devices and set-uid bits have no effect.
package guestmount

import (
	"context"
	"errors"
	"fmt"
	"io"
	iofs "io/fs"
	"log"
	"os/exec"
	"path"
	"syscall"
	"time"

	"github.com/cespare/xxhash/v2"
	"github.com/hanwen/go-fuse/v2/fs"
	"github.com/hanwen/go-fuse/v2/fuse"
	"golang.org/x/sys/unix"

	"tandem/client"
	"tandem/internal/image/guestfiles"
)

// Mount is a directory of a guest that is mounted.
type Mount struct {
	files  *guestfiles.Client
	warn   func(text string)
	point  string
	server *fuse.Server
	broken chan struct{}
}

// New mounts a directory of the guest. warn is told why a file can't be read, or may not be what the guest saw.
func New(files *guestfiles.Client, top guestfiles.Found, point string, warn func(text string)) (m *Mount, err error) {
	m = &Mount{files: files, warn: warn, point: point, broken: make(chan struct{}, 1)}
	forever := 24 * time.Hour // a moment never changes
	m.server, err = fs.Mount(point, &node{mount: m, path: top.Path, file: top.File}, &fs.Options{
		EntryTimeout: &forever, AttrTimeout: &forever, NegativeTimeout: &forever, NullPermissions: true,
		MountOptions: fuse.MountOptions{FsName: "tandem", Name: "tandem", DirectMount: true, MaxWrite: 1 << 20, Options: []string{"ro"},
			DirectMountFlags: unix.MS_RDONLY | unix.MS_NOSUID | unix.MS_NODEV, Logger: log.New(io.Discard, "", 0)}})
	return m, err
}

// Wait serves the mount until it is unmounted, ctx ends, or the files can't be read any more.
func (m *Mount) Wait(ctx context.Context) error {
	unmounted := make(chan struct{})
	go func() { m.server.Wait(); close(unmounted) }()
	select {
	case <-unmounted:
		return nil
	case <-ctx.Done():
		return m.unmount()
	case <-m.broken:
		return errors.Join(m.files.Err(), m.unmount())
	}
}

// unmount also works while a program, such as a shell, is in the directory.
func (m *Mount) unmount() error {
	if unix.Unmount(m.point, unix.MNT_DETACH) == nil || exec.Command("fusermount3", "-uz", m.point).Run() == nil {
		return nil
	}
	return m.server.Unmount()
}

// failed turns an error into that of a system call.
func (m *Mount) failed(name string, err error) syscall.Errno {
	switch {
	case errors.Is(err, iofs.ErrNotExist):
		return syscall.ENOENT
	case errors.As(err, new(*guestfiles.Refusal)):
		m.warn(fmt.Sprintf("%s: %v", client.GuestName(name), err))
	default:
		select {
		case m.broken <- struct{}{}:
		default:
		}
	}
	return syscall.EIO
}

// node is a file of any type. Its methods implement the interfaces of package fs that are named after them.
type node struct {
	fs.Inode
	mount *Mount
	path  string // in the guest
	file  guestfiles.File
}

// inodeNumber is the same for all names of a file, so that programs recognize hard links.
func inodeNumber(name string, f guestfiles.File) uint64 {
	if f.Links > 1 && f.Type != client.TypeDirectory && f.ID.Inode != 0 {
		name = fmt.Sprint(f.ID)
	}
	return xxhash.Sum64String(name)>>1 | 2
}

func (n *node) fill(a *fuse.Attr) {
	f := n.file
	a.Mode, a.Nlink, a.Uid, a.Gid = guestfiles.KindOf(f.Type)|uint32(f.Mode), f.Links, f.UID, f.GID
	a.Size, a.Blocks, a.Rdev = uint64(f.Size), (uint64(f.Size)+511)/512, uint32(unix.Mkdev(f.Major, f.Minor))
	a.SetTimes(&f.Accessed, &f.Modified, &f.Changed)
	if f.Type == client.TypeDirectory {
		a.Nlink = 1 // which says that the number of its subdirectories is unknown
	}
}

func (n *node) Getattr(_ context.Context, _ fs.FileHandle, out *fuse.AttrOut) syscall.Errno {
	n.fill(&out.Attr)
	return 0
}

func (n *node) Access(_ context.Context, mask uint32) syscall.Errno {
	if mask&unix.W_OK != 0 {
		return syscall.EROFS
	}
	return 0
}

func (n *node) Lookup(ctx context.Context, name string, out *fuse.EntryOut) (*fs.Inode, syscall.Errno) {
	found, err := n.mount.files.Stat(path.Join(n.path, name), false)
	if err != nil {
		return nil, n.mount.failed(path.Join(n.path, name), err)
	}
	for _, text := range found.Warnings {
		n.mount.warn(text)
	}
	child := &node{mount: n.mount, path: found.Path, file: found.File}
	child.fill(&out.Attr)
	return n.NewInode(ctx, child, fs.StableAttr{Mode: guestfiles.KindOf(found.Type), Ino: inodeNumber(found.Path, found.File)}), 0
}

func (n *node) Readdir(context.Context) (fs.DirStream, syscall.Errno) {
	list, err := n.mount.files.List(n.path, false)
	if err != nil {
		return nil, n.mount.failed(n.path, err)
	}
	var entries []fuse.DirEntry
	for _, f := range list {
		if f.Name == "" {
			_ = n.mount.failed(n.path, &guestfiles.Refusal{Text: f.Error}) // the other names are listed
			continue
		}
		entries = append(entries, fuse.DirEntry{Name: string(f.Name), Mode: guestfiles.KindOf(f.Type), Ino: inodeNumber(path.Join(n.path, string(f.Name)), f)})
	}
	return fs.NewListDirStream(entries), 0
}

func (n *node) Readlink(context.Context) ([]byte, syscall.Errno) { return []byte(n.file.Target), 0 }

func (n *node) Open(context.Context, uint32) (fs.FileHandle, uint32, syscall.Errno) {
	return nil, fuse.FOPEN_KEEP_CACHE, 0
}

func (n *node) Read(_ context.Context, _ fs.FileHandle, b []byte, at int64) (fuse.ReadResult, syscall.Errno) {
	b = b[:max(min(int64(len(b)), n.file.Size-at), 0)]
	if err := n.mount.files.ReadAt(n.path, b, at); err != nil {
		return nil, n.mount.failed(n.path, err)
	}
	return fuse.ReadResultData(b), 0
}

func (n *node) Listxattr(_ context.Context, b []byte) (uint32, syscall.Errno) {
	var names []byte
	for _, x := range n.file.Xattrs {
		names = append(append(names, x.Name...), 0)
	}
	return give(b, names)
}

func (n *node) Getxattr(_ context.Context, name string, b []byte) (uint32, syscall.Errno) {
	for _, x := range n.file.Xattrs {
		if string(x.Name) == name {
			return give(b, x.Value)
		}
	}
	return 0, syscall.ENODATA
}

func give(to, value []byte) (uint32, syscall.Errno) {
	if copy(to, value) < len(value) {
		return uint32(len(value)), syscall.ERANGE
	}
	return uint32(len(value)), 0
}
