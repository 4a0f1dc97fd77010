// SPDX-License-Identifier: Apache-2.0

// Package container builds a guest image from a container image, with Debian's kernel.
//
// # Why is a container's init a shell script?
//
// A container image needs only a few mounts, an address, and something to start its program and report the exit code.
// busybox does all that and is in the initrd anyway, whereas a program of our own would have to be cross-compiled or
// checked in as a binary. Both live in /.tandem, so they hide nothing. The program's path is resolved at build time,
// because busybox would prefer its own commands.
package container

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/google/go-containerregistry/pkg/authn"
	"github.com/google/go-containerregistry/pkg/name"
	v1 "github.com/google/go-containerregistry/pkg/v1"
	"github.com/google/go-containerregistry/pkg/v1/layout"
	"github.com/google/go-containerregistry/pkg/v1/remote"
	"github.com/google/go-containerregistry/pkg/v1/remote/transport"

	"tandem/internal/image"
	"tandem/internal/image/deb"
	"tandem/internal/image/debian"
	"tandem/internal/image/internal/fileio"
)

// PullOptions say which container image becomes a guest. Dir and Reference are required.
type PullOptions struct {
	Dir       string
	Reference string   // docker://NAME[:TAG|@DIGEST], or the same without docker://; oci:FOLDER[:TAG]
	Insecure  bool     // speak HTTP with the registry
	Size      int64    // of the disk in bytes; else by the layers' size, at least 1 GiB
	Hostname  string   // "tandem"
	Env       []string // NAME=VALUE, beside the image's own
	Command   []string // instead of the image's

	Archive debian.Options // where the kernel comes from, and Progress
}

const (
	refName   = "org.opencontainers.image.ref.name" // annotation of a tag in a layout
	maxConfig = 4 << 20
)

// Pull makes an image of a container image: its layers on a disk, a kernel of
// Debian's, and a small init that starts the image's program.
func Pull(ctx context.Context, o PullOptions) (*image.Image, error) {
	o.Archive.Dir, o.Archive.Hostname = o.Dir, o.Hostname
	if o.Size != 0 {
		o.Archive.Size = o.Size
	}
	if err := o.Archive.Defaults(); err != nil {
		return nil, err
	}
	if err := o.Archive.Spare(); err != nil {
		return nil, err
	}
	if i := slices.IndexFunc(o.Env, func(e string) bool { return strings.IndexByte(e, '=') < 1 }); i >= 0 {
		return nil, fmt.Errorf("environment %q: expected NAME=VALUE", o.Env[i])
	}
	source, err := o.open(ctx)
	if err != nil {
		return nil, fmt.Errorf("container image %s: %w", o.Reference, err)
	}
	a, unlock, err := o.Archive.OpenArchive(ctx)
	if err != nil {
		return nil, fmt.Errorf("the guest's kernel: %w", err)
	}
	defer func() { _ = unlock() }()
	if err := o.Archive.AddSecurity(ctx, a); err != nil {
		return nil, err
	}
	b := &debian.Builder{Opt: &o.Archive, Archive: a}
	if b.Kernel, err = b.KernelPackage(); err != nil {
		return nil, err
	}
	if b.Packages, err = a.Index.Solve([]string{debian.BusyboxPackage}); err != nil {
		return nil, err
	}
	b.Packages = slices.DeleteFunc(b.Packages, func(p *deb.Package) bool { return p.Name != debian.BusyboxPackage })
	if err := b.Fetch(ctx); err != nil {
		return nil, err
	}
	m := &image.Manifest{}
	return o.Archive.Install(m, func(tmp string) error {
		if err := o.write(ctx, b, source, tmp, m); err != nil {
			return fmt.Errorf("container image %s: %w", o.Reference, err)
		}
		return nil
	})
}

// open finds the container image, and settles for which processor.
func (o *PullOptions) open(ctx context.Context) (source v1.Image, err error) {
	var first error
	for _, o.Archive.Arch = range o.Archive.Archs() {
		source, err = openReference(ctx, o.Archive.Arch, o.Reference, o.Insecure)
		first = cmp.Or(first, err)
		if other := (variantError{}); !errors.As(err, &other) {
			break
		}
	}
	if err == nil {
		return source, nil
	}
	return nil, first
}

// variantError says that an image is for other processors.
type variantError struct{ error }

// Open finds an image in its registry, as Pull does. Its layers are fetched when they are read.
func Open(ctx context.Context, arch image.Arch, name string, insecure bool) (v1.Image, error) {
	return openReference(ctx, arch, "docker://"+name, insecure)
}

// openReference finds the image of an architecture that a reference means.
func openReference(ctx context.Context, arch image.Arch, ref string, insecure bool) (v1.Image, error) {
	if dir, ok := strings.CutPrefix(ref, "oci:"); ok {
		return openLayout(arch, dir)
	}
	var options []name.Option
	if insecure {
		options = append(options, name.Insecure)
	}
	r, err := name.ParseReference(strings.TrimPrefix(ref, "docker://"), options...)
	if err != nil {
		return nil, fmt.Errorf("%w: expected docker://NAME[:TAG] or oci:DIR[:TAG]", err)
	}
	transport := remote.DefaultTransport
	if !insecure {
		transport = guarded{transport, r.Context().RegistryStr()}
	}
	img, err := remote.Image(r, remote.WithContext(ctx), remote.WithPlatform(v1.Platform{OS: "linux", Architecture: string(arch)}), remote.WithAuthFromKeychain(authn.DefaultKeychain), remote.WithUserAgent("tandem"),
		remote.WithTransport(transport))
	if err != nil {
		return nil, registryError(arch, r, err)
	}
	return img, checkArch(arch, img)
}

// registryError adds the remedy.
func registryError(arch image.Arch, r name.Reference, err error) error {
	var refused *transport.Error
	registry := r.Context().RegistryStr()
	switch {
	case strings.Contains(err.Error(), "no child with platform"):
		return noVariant(arch)
	case errors.As(err, &refused) && refused.StatusCode == http.StatusNotFound:
		return fmt.Errorf("registry %s has no %s: check the name and the tag", registry, strings.TrimPrefix(r.Name(), registry+"/"))
	case errors.As(err, &refused) && (refused.StatusCode == http.StatusUnauthorized || refused.StatusCode == http.StatusForbidden):
		return fmt.Errorf("registry %s requires a login, or the image does not exist: log in with docker or podman, whose credentials tandem uses", registry)
	}
	return fmt.Errorf("%w: check that registry %s can be reached, and add --insecure if it supports only HTTP", err, registry)
}

// noVariant says that an image is for other processors only, as far as that is known.
func noVariant(arch image.Arch, others ...string) error {
	remedy := ""
	if i := slices.IndexFunc(others, func(o string) bool { return slices.Contains(image.Archs, image.Arch(o)) }); i >= 0 {
		remedy = "pull it with --arch " + others[i] + ", or "
	}
	return variantError{fmt.Errorf("it has no variant for linux/%s: %schoose an image that has one, or build one", arch, remedy)}
}

// checkArch checks the configuration.
func checkArch(arch image.Arch, img v1.Image) error {
	m, err := img.Manifest()
	if err != nil {
		return err
	}
	if m.Config.Size > maxConfig {
		return fmt.Errorf("its configuration is %s, and the limit is %s", image.Bytes(m.Config.Size), image.Bytes(maxConfig))
	}
	raw, err := img.RawConfigFile()
	if err := unchanged("configuration", raw, err, m.Config.Digest); err != nil {
		return err
	}
	c, err := img.ConfigFile()
	if err != nil {
		return err
	}
	if c.OS != "linux" && c.OS != "" || c.Architecture != string(arch) {
		remedy := ""
		if slices.Contains(image.Archs, image.Arch(c.Architecture)) {
			remedy = "pull it with --arch " + c.Architecture + ", or "
		}
		return variantError{fmt.Errorf("it is for %s/%s: %schoose an image for linux/%s, or build one", c.OS, c.Architecture, remedy, arch)}
	}
	return nil
}

// openLayout reads FOLDER[:TAG] (OCI image layout).
func openLayout(arch image.Arch, ref string) (v1.Image, error) {
	dir, tag := ref, ""
	if _, err := os.Stat(dir); err != nil {
		if i := strings.LastIndexByte(ref, ':'); i > 0 {
			dir, tag = ref[:i], ref[i+1:]
		}
	}
	index, err := layout.ImageIndexFromPath(dir)
	if err != nil {
		return nil, fmt.Errorf("%s is not an OCI layout (%w): give a directory with index.json, such as one written by skopeo copy or podman push oci:", dir, fileio.Why(err))
	}
	img, err := choose(arch, index, tag, 4)
	if err != nil {
		return nil, err
	}
	return img, checkArch(arch, img)
}

// unchanged compares what a file of a layout holds with the digest that named it.
func unchanged(what string, raw []byte, err error, want v1.Hash) error {
	if err != nil {
		return fmt.Errorf("its %s: %w", what, err)
	}
	if got := sha256.Sum256(raw); want.Algorithm != "sha256" || hex.EncodeToString(got[:]) != want.Hex {
		return fmt.Errorf("the checksum of its %s is wrong: expected %s, found sha256:%x: fetch or copy it again", what, want, got)
	}
	return nil
}

// choose follows an index to the image with a tag, for an architecture.
func choose(arch image.Arch, index v1.ImageIndex, tag string, depth int) (v1.Image, error) {
	m, err := index.IndexManifest()
	if err != nil {
		return nil, fmt.Errorf("its index: %w", err)
	}
	var tags, others []string
	var fits []v1.Descriptor
	for _, d := range m.Manifests {
		t := d.Annotations[refName]
		if t != "" {
			tags = append(tags, t)
		}
		if (tag == "" || t == tag) && (d.Platform == nil || d.Platform.Architecture == string(arch)) && (d.MediaType.IsImage() || d.MediaType.IsIndex()) {
			fits = append(fits, d)
		} else if d.Platform != nil {
			others = append(others, d.Platform.Architecture)
		}
	}
	switch {
	case len(fits) == 0 && tag != "":
		return nil, variantError{fmt.Errorf("it has no tag %s for %s: it has %s", tag, arch, strings.Join(tags, ", "))}
	case len(fits) == 0:
		return nil, noVariant(arch, others...)
	case len(fits) > 1 && tag == "" && len(tags) > 1:
		return nil, fmt.Errorf("it has several images: add a tag, one of %s", strings.Join(tags, ", "))
	case fits[0].MediaType.IsImage():
		img, err := index.Image(fits[0].Digest)
		if err != nil {
			return nil, err
		}
		raw, err := img.RawManifest()
		return img, unchanged("manifest", raw, err, fits[0].Digest)
	case depth == 0:
		return nil, errors.New("its indices are nested too deeply")
	}
	next, err := index.ImageIndex(fits[0].Digest)
	if err != nil {
		return nil, err
	}
	raw, err := next.RawManifest()
	if err := unchanged("index", raw, err, fits[0].Digest); err != nil {
		return nil, err
	}
	return choose(arch, next, "", depth-1)
}

// write makes the files of the image.
func (o *PullOptions) write(ctx context.Context, b *debian.Builder, source v1.Image, tmp string, m *image.Manifest) error {
	config, err := source.ConfigFile()
	if err != nil {
		return err
	}
	layers, err := source.Layers()
	if err != nil {
		return err
	}
	boot, err := b.Boot()
	if err != nil {
		return err
	}
	busybox, err := b.Busybox()
	if err != nil {
		return err
	}
	digest, err := source.Digest()
	if err != nil {
		return err
	}
	*m = image.Manifest{Kind: image.KindOCI, Source: o.Reference, Digest: digest.String(), KernelVersion: boot.Version, Release: b.Archive.Release.Get("Version"),
		Append: containerAppend(b.Traits()), Scripts: debian.ScriptsSum(o.Archive.Arch), DiskSize: o.diskSize(layers)}
	for _, p := range []*deb.Package{b.Packages[0], b.Kernel} {
		m.Packages = append(m.Packages, image.PackageInfo{Name: p.Name, Version: p.Version, SHA256: p.SHA256, OnDisk: false})
	}
	m.Labels = config.Config.Labels
	for port := range config.Config.ExposedPorts {
		m.Ports = append(m.Ports, port)
	}
	slices.Sort(m.Ports)
	if err := o.writeRoot(ctx, filepath.Join(tmp, image.DiskName), m.DiskSize, layers, config, digest, busybox); err != nil {
		return err
	}
	if err := fileio.WriteFile(filepath.Join(tmp, "kernel"), boot.Kernel); err != nil {
		return err
	}
	return fileio.WriteTo(filepath.Join(tmp, "initrd"), func(w io.Writer) error { return debian.WriteInitrd(w, busybox, boot.Modules) })
}

// containerAppend keeps the kernel's messages off the program's output.
func containerAppend(t image.Traits) string { return t.Append + " quiet init=/.tandem/init" }

// diskSize has room for the layers, which are packed, and for what is written later.
func (o *PullOptions) diskSize(layers []v1.Layer) int64 {
	if o.Size != 0 {
		return o.Size
	}
	n := int64(0)
	for _, l := range layers {
		if size, err := l.Size(); err == nil {
			n += size
		}
	}
	return max(1<<30, (4*n+1<<29)>>20<<20)
}
