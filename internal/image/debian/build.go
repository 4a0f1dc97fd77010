// SPDX-License-Identifier: Apache-2.0

package debian

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"sync"

	"github.com/klauspost/compress/zstd"

	"tandem/internal/image"
	"tandem/internal/image/deb"
	"tandem/internal/image/ext4"
	"tandem/internal/image/internal/fileio"
)

const downloads = 4 // at a time

// source is a package in the cache, ready to be installed.
type source struct {
	control  map[string][]byte
	unpacked string // its data as .tar.zst
	size     int64  // of that file
}

// Fetch brings all packages into the cache and unpacks those that are new: xz
// takes ten times as long to read as zstd, and a second build should not wait.
func (b *Builder) Fetch(ctx context.Context) error {
	all := b.Packages
	if !b.kernelOnDisk() {
		all = append([]*deb.Package{b.Kernel}, all...)
	}
	total := int64(0)
	for _, p := range all {
		total += p.Size
	}
	b.sources = map[*deb.Package]source{}
	t := b.Opt.Progress.Start(fmt.Sprintf("%d packages", len(all)), total)
	defer t.Done()

	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	var (
		wg    sync.WaitGroup
		mu    sync.Mutex // guards err and b.sources
		err   error
		queue = make(chan *deb.Package)
	)
	for range downloads {
		wg.Go(func() {
			for p := range queue {
				s, e := b.prepare(ctx, p, t)
				mu.Lock()
				if b.sources[p] = s; e != nil && err == nil {
					err = e // the first: what follows is only that we stopped
					cancel()
				}
				mu.Unlock()
			}
		})
	}
	for _, p := range all {
		queue <- p
	}
	close(queue)
	wg.Wait()
	return err
}

func (b *Builder) prepare(ctx context.Context, p *deb.Package, t image.Task) (source, error) {
	file, err := b.Archive.Deb(ctx, p, t)
	if err != nil {
		return source{}, err
	}
	var s source
	if p == b.Kernel { // of its 140 MB what a guest starts from
		s, err = b.unpack(p, file, bootKind(b.Traits().Modules), b.keepBoot)
		b.starts = s
	}
	if err == nil && (p != b.Kernel || b.kernelOnDisk()) {
		s, err = b.unpack(p, file, "data1", copyData)
	}
	if err != nil {
		return s, fmt.Errorf("package %s %s: %w", p.Name, p.Version, err)
	}
	return s, nil
}

// kernelOnDisk reports whether the guest has the kernel's package too, for its modules.
func (b *Builder) kernelOnDisk() bool { return slices.Contains(b.Packages, b.Kernel) }

// unpack reads a package's control files and keeps its data in a form that is
// quick to read, or what convert makes of it.
func (b *Builder) unpack(p *deb.Package, file, kind string, convert func(io.Writer, io.Reader) error) (s source, err error) {
	f, err := os.Open(file)
	if err != nil {
		return s, err
	}
	defer f.Close()
	if s.control, err = deb.Control(f, p.Size); err != nil {
		return s, err
	}
	s.unpacked = filepath.Join(b.Archive.cache, "unpacked", p.SHA256+"."+kind+".tar.zst")
	st, err := os.Stat(s.unpacked)
	if errors.Is(err, os.ErrNotExist) {
		if err = pack(s.unpacked, f, p.Size, convert); err == nil {
			st, err = os.Stat(s.unpacked)
		}
	}
	if err != nil {
		return s, err
	}
	s.size = st.Size()
	return s, nil
}

// bootKind names what is kept of a kernel package, which changes with the modules wanted.
func bootKind(wanted []image.WantedModule) string {
	return fmt.Sprintf("boot3-%.4x", sha256.Sum256(fmt.Append(nil, wanted)))
}

func pack(name string, f *os.File, size int64, convert func(io.Writer, io.Reader) error) error {
	data, err := deb.Data(f, size)
	if err != nil {
		return err
	}
	defer data.Close()
	return fileio.WriteTo(name, func(w io.Writer) error {
		z, err := zstd.NewWriter(w, zstd.WithEncoderLevel(zstd.SpeedFastest), zstd.WithEncoderConcurrency(1), zstd.WithEncoderCRC(true))
		if err != nil {
			return err
		}
		return errors.Join(convert(z, data), z.Close())
	})
}

func copyData(w io.Writer, data io.Reader) error {
	_, err := io.Copy(w, data)
	return err
}

func (b *Builder) keepBoot(w io.Writer, data io.Reader) error {
	boot, err := readKernel(data, b.Traits())
	if err != nil {
		return err
	}
	return boot.write(w)
}

// read opens the unpacked data of a package for fn, and reads it to its end,
// where its checksum is.
func (s source) read(t image.Task, fn func(io.Reader) error) error {
	f, err := os.Open(s.unpacked)
	if err != nil {
		return err
	}
	defer f.Close()
	r, err := deb.Decompress(s.unpacked, io.TeeReader(f, TaskWriter{t}))
	if err != nil {
		return err
	}
	defer r.Close()
	if err = fn(r); err == nil {
		_, err = io.Copy(io.Discard, r)
	}
	if err != nil && !errors.Is(err, ext4.ErrNoSpace) {
		return fmt.Errorf("%w (if this persists, delete %s)", err, s.unpacked)
	}
	return err
}

func (b *Builder) Traits() image.Traits {
	t := image.TraitsOf[b.Opt.Arch]
	for _, name := range b.Opt.Modules {
		t.Modules = append(slices.Clip(t.Modules), image.WantedModule{Name: name, Required: true})
	}
	return t
}

func (b *Builder) Boot() (boot *bootFiles, err error) {
	err = b.starts.read(image.Quiet{}, func(r io.Reader) error {
		boot, err = readBoot(r)
		return err
	})
	return boot, err
}

func (b *Builder) install(r *Rootfs, p *deb.Package, t image.Task) error {
	s := b.sources[p]
	return s.read(t, func(data io.Reader) error { return r.install(p, s.control, data) })
}

func (b *Builder) unpackedSize() int64 {
	n := int64(0)
	for _, p := range b.added() {
		n += b.sources[p].size
	}
	return n
}
