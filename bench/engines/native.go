// SPDX-License-Identifier: Apache-2.0

package engines

import (
	"bytes"
	"context"
	"debug/elf"
	"net"
	"os"
	"path"
	"path/filepath"

	"tandem/host/child"
	"tandem/image"
	"tandem/image/ext4"
)

const (
	libraries = "/usr/lib/x86_64-linux-gnu/"
	loader    = "ld-linux-x86-64.so.2"
	server    = "redis-server"
)

// measureNative runs the guest's own Redis, with its libraries, as processes of the host.
func measureNative(ctx context.Context, o Options, img *image.Image) (map[string]float64, error) {
	dir, err := os.MkdirTemp("", "tandem-bench-")
	if err != nil {
		return nil, err
	}
	defer func() { _ = os.RemoveAll(dir) }()
	disk, err := os.Open(img.Disk)
	if err != nil {
		return nil, err
	}
	defer disk.Close()
	files, err := ext4.OpenReader(disk, img.Manifest.DiskSize)
	if err != nil {
		return nil, err
	}
	if err := extract(files, "/usr/bin/"+server, dir); err != nil {
		return nil, err
	}
	addrs, err := child.FreeAddrs(o.CPUs)
	if err != nil {
		return nil, err
	}
	for _, addr := range addrs {
		host, port, _ := net.SplitHostPort(addr)
		args := append([]string{"--library-path", dir, filepath.Join(dir, server), "--bind", host}, serverArgs(port, dir)...)
		p, err := child.Start(server, filepath.Join(dir, port+".log"), filepath.Join(dir, loader), args...)
		if err != nil {
			return nil, err
		}
		defer p.Kill()
	}
	return measure(ctx, addrs, o.Duration)
}

// extract copies a program or a library from the guest into dir, with the libraries that it needs.
func extract(files *ext4.Reader, name, dir string) error {
	const limit = 64 << 20
	to := filepath.Join(dir, path.Base(name))
	if _, err := os.Stat(to); err == nil {
		return nil
	}
	content, err := files.ReadFile(name, limit)
	if err != nil {
		return err
	}
	if err := os.WriteFile(to, content, 0o700); err != nil {
		return err
	}
	file, err := elf.NewFile(bytes.NewReader(content))
	if err != nil {
		return err
	}
	needed, err := file.ImportedLibraries()
	for _, library := range needed {
		if err == nil {
			err = extract(files, libraries+library, dir)
		}
	}
	return err
}
