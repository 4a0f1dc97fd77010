// SPDX-License-Identifier: Apache-2.0

package debian

import (
	"context"
	"fmt"
	"io"
	"os"
	"slices"

	"tandem/internal/image"
	"tandem/internal/image/deb"
)

// A server is configured in layers, each on the cached tree of the one below: the base system, an addon's packages, and
// the user's. So a second image runs only the scripts of its own packages.

// addLayer adds packages on top of those that are chosen.
func (b *Builder) addLayer(names []string) error {
	var have []string
	for _, p := range b.Packages {
		have = append(have, p.Name)
	}
	all, err := b.Archive.Index.Solve(append(have, names...))
	if err != nil {
		return err
	}
	if len(have) > 0 && len(all) > len(have) {
		b.below = new(*b)
	}
	b.Packages = all
	return nil
}

// layers names the trees below this one.
func (b *Builder) layers() []string {
	if b.below == nil {
		return nil
	}
	return append(b.below.layers(), b.below.setup)
}

// added returns the packages that the layer below does not have.
func (b *Builder) added() []*deb.Package {
	return slices.DeleteFunc(slices.Clone(b.Packages), func(p *deb.Package) bool { return b.below != nil && slices.Contains(b.below.Packages, p) })
}

func (b *Builder) installAdded(ctx context.Context, r *Rootfs, t image.Task) error {
	for _, p := range b.added() {
		if err := ctx.Err(); err != nil {
			return err
		}
		if err := b.install(r, p, t); err != nil {
			return fmt.Errorf("package %s %s: %w", p.Name, p.Version, err)
		}
	}
	return nil
}

// fillLayer makes the disk on which the scripts of the added packages run.
func (b *Builder) fillLayer(ctx context.Context, f *os.File) (busybox []byte, err error) {
	fs, err := b.newFS(f, workSize)
	if err != nil {
		return nil, err
	}
	t := b.Opt.Progress.Start("unpack packages", b.below.tree.size+b.unpackedSize())
	defer t.Done()
	r := &Rootfs{Fs: fs, arch: b.Opt.Arch, docs: b.Opt.Docs, Time: b.Archive.date(), have: map[string]bool{}}
	if err := b.below.tree.read(t, func(data io.Reader) error { return deb.Entries(data, r.Plain) }); err != nil {
		return nil, err
	}
	var configured packageScripts
	for _, p := range b.below.Packages {
		configured.note(p.Name, dpkgName(p), b.sources[p].control)
	}
	r.scripts.interest = configured.interest
	if err := b.installAdded(ctx, r, t); err != nil {
		return nil, err
	}
	r.Add("/var/lib/dpkg/status", 0o644, r.status.String())
	return r.close(r.job(func(path string) bool { return slices.Contains(r.scripts.unpacked, path) }))
}
