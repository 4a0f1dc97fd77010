// SPDX-License-Identifier: Apache-2.0

package guestfiles

import (
	"errors"
	"fmt"
	"io"
	"os"
	"time"

	"golang.org/x/sys/unix"

	"tandem/client"
)

// Extract copies a directory of the guest to a new one. Owners are kept if this process is root. Devices, set-uid and set-gid files,
// and attributes such as capabilities appear only if privileged is set.
//
// Nothing is written outside of the new directory: each file is created exclusively, under a checked name, in a directory that this
// call has made. Nobody else can enter those until they are complete.
func (c *Client) Extract(top Found, dir string, privileged bool, r *Report) error {
	return c.copyTree(top, &extraction{c, dir}, privileged, r)
}

type extraction struct {
	from *Client
	dir  string
}

func (x *extraction) path(name string) string { return join(x.dir, client.GuestName(name)) }

func (x *extraction) add(name, source string, f File) (err error) {
	path := x.path(name)
	switch f.Type {
	case client.TypeDirectory:
		if err := os.Mkdir(path, 0o700); err != nil && name == "" {
			return err
		} else if err != nil {
			return skippable(err)
		}
		return nil
	case client.TypeFile:
		err = x.write(path, source, f.Size)
	case client.TypeSymlink:
		err = os.Symlink(string(f.Target), path)
	default:
		err = os.NewSyscallError("mknod", unix.Mknod(path, KindOf(f.Type)|0o600, int(unix.Mkdev(f.Major, f.Minor))))
	}
	if err != nil {
		return skippable(err)
	}
	return x.finish(name, f)
}

func (x *extraction) write(path, source string, size int64) error {
	file, err := os.OpenFile(path, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
	if err != nil {
		return err
	}
	if err = errors.Join(x.from.CopyFile(file, source, size), file.Close()); err != nil {
		return errors.Join(err, os.Remove(path))
	}
	return nil
}

// CopyFile writes a regular file of the guest to an empty file, with its holes.
func (c *Client) CopyFile(to *os.File, name string, size int64) error {
	ranges, err := c.Ranges(name, size)
	for i := 0; i < len(ranges) && err == nil; i++ {
		err = c.CopyRange(io.NewOffsetWriter(to, ranges[i].Offset), name, ranges[i])
	}
	if err != nil {
		return err
	}
	return to.Truncate(size)
}

func (x *extraction) link(name, first string, _ File) error {
	return skippable(os.Link(x.path(first), x.path(name)))
}

// finish sets what it can. The owner comes first, because changing that clears set-uid bits and capabilities.
func (x *extraction) finish(name string, f File) error {
	var failures []error
	path := x.path(name)
	note := func(what string, err error) {
		if err != nil {
			failures = append(failures, fmt.Errorf("set its %s: %w", what, err))
		}
	}
	if os.Geteuid() == 0 {
		err := unix.Lchown(path, int(f.UID), int(f.GID))
		if note("owner", err); err != nil {
			f.Mode &^= 0o6000
		}
	}
	for _, attr := range f.Xattrs {
		note("attribute "+attr.Name.String(), unix.Lsetxattr(path, string(attr.Name), attr.Value, 0))
	}
	if f.Type != client.TypeSymlink {
		note("mode", unix.Chmod(path, uint32(f.Mode)))
	}
	note("time", unix.UtimesNanoAt(unix.AT_FDCWD, path, []unix.Timespec{timespec(f.Accessed), timespec(f.Modified)}, unix.AT_SYMLINK_NOFOLLOW))
	if len(failures) > 0 {
		return skippable(failures[0])
	}
	return nil
}

func timespec(t time.Time) unix.Timespec {
	return unix.Timespec{Sec: t.Unix(), Nsec: int64(t.Nanosecond())}
}

// skippable makes a Refusal of an error that is about one file, and not about the drive or the connection.
func skippable(err error) error {
	var errno unix.Errno
	if !errors.As(err, &errno) || errno == unix.ENOSPC || errno == unix.EDQUOT || errno == unix.EIO || errno == unix.EROFS {
		return err
	}
	if errors.As(err, new(*os.PathError)) || errors.As(err, new(*os.LinkError)) { // those repeat the name
		return &Refusal{Text: "write it: " + errno.Error()}
	}
	return &Refusal{Text: err.Error()}
}
