// SPDX-License-Identifier: Apache-2.0

package image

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

	"tandem/image/deb"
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

	Archive Options // where the kernel comes from, and Progress
}

const (
	refName   = "org.opencontainers.image.ref.name" // annotation of a tag in a layout
	maxConfig = 4 << 20
)

// Pull makes an image of a container image: its layers on a disk, a kernel of
// Debian's, and a small init that starts the image's program.
func Pull(ctx context.Context, o PullOptions) (*Image, error) {
	o.Archive.Dir, o.Archive.Hostname = o.Dir, o.Hostname
	if o.Size != 0 {
		o.Archive.Size = o.Size
	}
	if err := o.Archive.defaults(); err != nil {
		return nil, err
	}
	if err := o.Archive.spare(); err != nil {
		return nil, err
	}
	if i := slices.IndexFunc(o.Env, func(e string) bool { return strings.IndexByte(e, '=') < 1 }); i >= 0 {
		return nil, fmt.Errorf("environment %q: expected NAME=VALUE", o.Env[i])
	}
	source, err := o.open(ctx)
	if err != nil {
		return nil, fmt.Errorf("container image %s: %w", o.Reference, err)
	}
	a, unlock, err := o.Archive.openArchive(ctx)
	if err != nil {
		return nil, fmt.Errorf("the guest's kernel: %w", err)
	}
	defer unlock()
	b := &builder{opt: &o.Archive, archive: a}
	if b.kernel, err = b.kernelPackage(); err != nil {
		return nil, err
	}
	if b.packages, err = a.index.Solve([]string{busyboxPackage}); err != nil {
		return nil, err
	}
	b.packages = slices.DeleteFunc(b.packages, func(p *deb.Package) bool { return p.Name != busyboxPackage })
	if err := b.fetch(ctx); err != nil {
		return nil, err
	}
	m := &Manifest{}
	return o.Archive.replace(m, func(tmp string) error {
		if err := o.write(ctx, b, source, tmp, m); err != nil {
			return fmt.Errorf("container image %s: %w", o.Reference, err)
		}
		return nil
	})
}

// open finds the container image, and settles for which processor.
func (o *PullOptions) open(ctx context.Context) (source v1.Image, err error) {
	var first error
	for _, o.Archive.Arch = range o.Archive.archs() {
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

// openReference finds the image of an architecture that a reference means.
func openReference(ctx context.Context, arch Arch, ref string, insecure bool) (v1.Image, error) {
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
func registryError(arch Arch, r name.Reference, err error) error {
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
func noVariant(arch Arch, others ...string) error {
	remedy := ""
	if i := slices.IndexFunc(others, func(o string) bool { return slices.Contains(Archs, Arch(o)) }); i >= 0 {
		remedy = "pull it with --arch " + others[i] + ", or "
	}
	return variantError{fmt.Errorf("it has no variant for linux/%s: %schoose an image that has one, or build one", arch, remedy)}
}

// checkArch checks the configuration.
func checkArch(arch Arch, img v1.Image) error {
	m, err := img.Manifest()
	if err != nil {
		return err
	}
	if m.Config.Size > maxConfig {
		return fmt.Errorf("its configuration is %s, and the limit is %s", Bytes(m.Config.Size), Bytes(maxConfig))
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
		if slices.Contains(Archs, Arch(c.Architecture)) {
			remedy = "pull it with --arch " + c.Architecture + ", or "
		}
		return variantError{fmt.Errorf("it is for %s/%s: %schoose an image for linux/%s, or build one", c.OS, c.Architecture, remedy, arch)}
	}
	return nil
}

// openLayout reads FOLDER[:TAG] (OCI image layout).
func openLayout(arch Arch, ref string) (v1.Image, error) {
	dir, tag := ref, ""
	if _, err := os.Stat(dir); err != nil {
		if i := strings.LastIndexByte(ref, ':'); i > 0 {
			dir, tag = ref[:i], ref[i+1:]
		}
	}
	index, err := layout.ImageIndexFromPath(dir)
	if err != nil {
		return nil, fmt.Errorf("%s is not an OCI layout (%w): give a directory with index.json, such as one written by skopeo copy or podman push oci:", dir, why(err))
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
func choose(arch Arch, index v1.ImageIndex, tag string, depth int) (v1.Image, error) {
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
func (o *PullOptions) write(ctx context.Context, b *builder, source v1.Image, tmp string, m *Manifest) error {
	config, err := source.ConfigFile()
	if err != nil {
		return err
	}
	layers, err := source.Layers()
	if err != nil {
		return err
	}
	boot, err := b.boot()
	if err != nil {
		return err
	}
	busybox, err := b.busybox()
	if err != nil {
		return err
	}
	digest, err := source.Digest()
	if err != nil {
		return err
	}
	*m = Manifest{Kind: KindOCI, Source: o.Reference, Digest: digest.String(), KernelVersion: boot.version, Release: b.archive.release.Get("Version"),
		Append: containerAppend(b.traits()), Scripts: scripts(o.Archive.Arch), DiskSize: o.diskSize(layers)}
	for _, p := range []*deb.Package{b.packages[0], b.kernel} {
		m.Packages = append(m.Packages, PackageInfo{p.Name, p.Version, p.SHA256, false})
	}
	m.Labels = config.Config.Labels
	for port := range config.Config.ExposedPorts {
		m.Ports = append(m.Ports, port)
	}
	slices.Sort(m.Ports)
	if err := o.writeRoot(ctx, filepath.Join(tmp, diskName), m.DiskSize, layers, config, digest, busybox); err != nil {
		return err
	}
	if err := writeFile(filepath.Join(tmp, "kernel"), boot.kernel); err != nil {
		return err
	}
	return writeTo(filepath.Join(tmp, "initrd"), func(w io.Writer) error { return writeInitrd(w, busybox, boot.modules) })
}

// containerAppend keeps the kernel's messages off the program's output.
func containerAppend(t traits) string { return t.append + " quiet init=/.tandem/init" }

// busybox takes the shell of the init out of its package.
func (b *builder) busybox() ([]byte, error) {
	p := b.packages[0]
	var found []byte
	err := b.sources[p].read(quiet{}, func(r io.Reader) error {
		return deb.Entries(r, func(e deb.Entry, body io.Reader) (err error) {
			if e.Name == "usr/bin/busybox" || e.Name == "bin/busybox" {
				found, err = readAll(body, maxModule)
			}
			return err
		})
	})
	if err == nil && found == nil {
		err = fmt.Errorf("package %s has no busybox", p.Name)
	}
	return found, err
}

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
