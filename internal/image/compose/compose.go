// SPDX-License-Identifier: Apache-2.0

// Package compose builds a Compose project into a Debian server: its file, what it mounts from its directory, and its
// images. Debian's Docker and Compose run it there, from the file as the user wrote it.
package compose

import (
	"cmp"
	"context"
	_ "embed"
	"fmt"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"syscall"

	"tandem/internal/image"
	"tandem/internal/image/debian"
	"tandem/internal/image/ext4"
)

// guestDir is the project's directory in the guest.
const guestDir = "/srv/compose"

//go:embed guest.txtar
var guestFiles string

// Options say which project to build, and where its images are.
type Options struct {
	File     string
	Saved    []string // files of docker save, which come before the registries
	Insecure bool     // speak HTTP with the registries
}

// Build makes the image of a server that runs a project. What is wrong with the project is found before any package is fetched.
func Build(ctx context.Context, o Options, server debian.Options) (*image.Image, error) {
	server.Progress = cmp.Or[image.Progress](server.Progress, image.Quiet{})
	p, err := read(ctx, o.File, server.Progress)
	if err != nil {
		return nil, err
	}
	p.output, _ = filepath.Abs(server.Dir)
	images, err := p.openImages(ctx, o, server.Offline)
	if err != nil {
		return nil, err
	}
	size := int64(debian.ServerSize)
	for _, i := range images {
		size += 4 * i.size // packed, and then unpacked by Docker
	}
	if err := p.walk(func(_ string, info fs.FileInfo) error { size += info.Size(); return nil }); err != nil {
		return nil, err
	}
	server.Server, server.Size = true, cmp.Or(server.Size, size>>30<<30)
	server.Addon = &debian.Addon{
		Packages: []string{"docker.io", "docker-cli", "docker-compose"},
		Hardware: image.Hardware{Memory: 1 << 30, CheckCommands: []string{"/usr/local/sbin/check-containers,name=containers,period=30s,timeout=25s"}},
		Write: func(r *debian.Rootfs) error {
			if err := p.write(r); err != nil {
				return err
			}
			return writeImages(r, images, server.Progress)
		},
	}
	return debian.Build(ctx, server)
}

// walk calls fn for all files of the project, with their paths below its directory. As in a mount, a
// symbolic link is followed only if the project names the link itself.
func (p *project) walk(fn func(name string, info fs.FileInfo) error) error {
	for _, top := range p.paths {
		err := fs.WalkDir(os.DirFS(p.dir), top, func(name string, d fs.DirEntry, err error) error {
			if err != nil {
				return err
			}
			if abs, _ := filepath.Abs(filepath.Join(p.dir, name)); abs == p.output {
				return fs.SkipDir
			}
			info, err := d.Info()
			if err != nil {
				return err
			}
			return fn(name, info)
		})
		if err != nil {
			return fmt.Errorf("copy the files of %s: %w", p.file, err)
		}
	}
	return nil
}

func (p *project) write(r *debian.Rootfs) error {
	r.Extract(guestFiles)
	r.Enable("compose.service", "/etc/systemd/system/compose.service")
	r.Dir(guestDir, 0o755)
	if err := p.walk(func(name string, info fs.FileInfo) error { return p.copyFile(r.Fs, name, info) }); err != nil {
		return err
	}
	r.File(guestDir+"/compose.yaml", 0o600, string(p.text))
	if p.env != nil {
		mode := uint16(0o600)
		if _, attr, err := r.Fs.Stat(guestDir + "/.env"); err == nil { // a container may read it too
			mode = attr.Mode
		}
		r.File(guestDir+"/.env", mode, string(p.env))
	}
	return r.Err
}

// copyFile keeps a file's owner and mode, because a container's user depends on them.
func (p *project) copyFile(disk *ext4.FS, name string, info fs.FileInfo) error {
	from, to, st := filepath.Join(p.dir, name), path.Join(guestDir, name), info.Sys().(*syscall.Stat_t)
	attr := ext4.Attr{Mode: uint16(st.Mode & 0o7777), UID: st.Uid, GID: st.Gid, Time: info.ModTime()}
	switch info.Mode().Type() {
	case fs.ModeDir:
		return disk.Mkdir(to, attr)
	case fs.ModeSymlink:
		target, err := os.Readlink(from)
		if err != nil {
			return err
		}
		return disk.Symlink(to, target, attr)
	case 0:
		f, err := os.Open(from)
		if err != nil {
			return err
		}
		defer f.Close()
		return disk.Create(to, attr, info.Size(), f)
	}
	return nil // a socket, a pipe or a device has no content
}
