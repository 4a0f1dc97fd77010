// SPDX-License-Identifier: Apache-2.0

package compose

import (
	"archive/tar"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/compose-spec/compose-go/v2/types"
	"github.com/distribution/reference"
	"github.com/google/go-containerregistry/pkg/name"
	v1 "github.com/google/go-containerregistry/pkg/v1"
	"github.com/google/go-containerregistry/pkg/v1/tarball"

	"tandem/internal/image"
	"tandem/internal/image/container"
	"tandem/internal/image/debian"
	"tandem/internal/image/dockerstore"
	"tandem/internal/image/origin"
)

// serviceImage is the container image of one or more services.
type serviceImage struct {
	name    reference.Named
	source  string   // for people
	size    int64    // as its source has it
	id      string   // in the Docker of the old machine
	content v1.Image // if it does not come from there
}

func (i *serviceImage) String() string { return reference.FamiliarString(i.name) }

// shortName has only the beginning of a digest.
func (i *serviceImage) shortName() string {
	if tag, digest, ok := strings.Cut(i.String(), "@"); ok {
		return fmt.Sprintf("%s@%.19s", tag, digest)
	}
	return i.String()
}

func (b *build) findImages(ctx context.Context, offline bool) error {
	saved := map[string]savedImage{}
	for _, file := range b.opt.Saved {
		if err := listSaved(file, saved); err != nil {
			return fmt.Errorf("--load %s: %w: give an uncompressed file from docker save", file, err)
		}
	}
	p := b.project
	for _, service := range p.ServiceNames() {
		s, where := p.Services[service], p.at("services", service, "image")
		i, err := b.nameImage(s)
		if err != nil {
			return fmt.Errorf("%s: %q is not the name of an image: write NAME:TAG", where, s.Image)
		}
		if slices.ContainsFunc(b.images, func(other *serviceImage) bool { return other.String() == i.String() }) {
			continue
		}
		tag, _, _ := strings.Cut(i.name.String(), "@")
		switch file, isSaved := saved[tag]; {
		case isSaved:
			if err = i.openSaved(file); tag != i.name.String() {
				p.warn(where, "%s has no digests, so its %s is taken for %s", file.file, file.tag, i.shortName())
			}
			if err == nil && i.differsFromRunning(ctx, p.from) {
				p.warn(where, "%s gets the %s of %s, which is not the image that it has now", service, file.tag, file.file)
			}
		case i.id != "":
			err = i.findIn(ctx, p.from, i.id)
			if tagged, missing := p.from.Image(ctx, i.String()); missing == nil && tagged.ID != i.id {
				p.row("image "+i.shortName(), "is the one that %s runs, although that tag now names another image on %s", service, p.from.Name)
			}
		case (b.stack.rules || s.Build != nil) && i.findIn(ctx, p.from, i.String()) == nil:
		case p.off[service] && s.GetScale() > 0: // Compose needs the image of a service whose scale is 0
			p.row("image "+i.shortName(), "is not built in, because %s does not have it", p.from.Name)
			continue
		case s.Build != nil && !strings.Contains(s.Image, "/"): // a registry's image of that name would be a stranger's
			err = errors.New("tandem builds no container images: run docker compose build first, or give the file from docker save with --load")
		case offline:
			err = errors.New("--offline forbids fetching it: give the file from docker save with --load")
		default:
			p.note("reading the image %s", i)
			err = i.fetch(ctx, b.opt.Insecure)
		}
		if err != nil {
			return fmt.Errorf("%s: image %s: %w", where, i, err)
		}
		b.images = append(b.images, i)
	}
	return nil
}

// nameImage settles what a service's image is called in the guest. A container keeps its image, also if the name has moved on.
func (b *build) nameImage(s types.ServiceConfig) (*serviceImage, error) {
	p, containers := b.project, b.stack.moved[s.Name]
	written, err := reference.ParseNormalizedNamed(cmp.Or(s.Image, p.Name+"-"+s.Name))
	if len(containers) == 0 {
		if err != nil {
			return nil, err
		}
		return &serviceImage{name: reference.TagNameOnly(written)}, nil
	}
	c := containers[0]
	used, err := reference.ParseNormalizedNamed(c.Config.Image)
	if err != nil || c.Config.Image == c.Image || slices.ContainsFunc(b.images, func(other *serviceImage) bool {
		return other.name.String() == reference.TagNameOnly(used).String() && other.id != c.Image
	}) {
		if used, err = reference.ParseNormalizedNamed(fmt.Sprintf("localhost/moved:%.12s", strings.TrimPrefix(c.Image, "sha256:"))); err != nil {
			return nil, err
		}
	}
	i := &serviceImage{name: reference.TagNameOnly(used), id: c.Image}
	if written == nil || reference.TagNameOnly(written).String() != i.name.String() {
		p.warn(p.at("services", s.Name, "image"), "%s keeps the image that it has now, which the guest's %s names as %s", c, overrideName, i)
		reach(p.changes, "services", s.Name)["image"] = i.String()
	}
	return i, nil
}

func (i *serviceImage) findIn(ctx context.Context, from *origin.Machine, name string) error {
	found, err := from.Image(ctx, name)
	if err != nil {
		return fmt.Errorf("%w: give the file from docker save with --load", err)
	}
	i.id, i.size, i.source = found.ID, min(max(found.Size, 0), 1<<40), from.Name
	return i.checkArch(found.Architecture)
}

// differsFromRunning compares the layers, because the IDs depend on how a Docker stores its images.
func (i *serviceImage) differsFromRunning(ctx context.Context, from *origin.Machine) bool {
	if i.id == "" {
		return false
	}
	old, err1 := from.Image(ctx, i.id)
	config, err2 := i.content.ConfigFile()
	return cmp.Or(err1, err2) != nil || !slices.EqualFunc(old.RootFS.Layers, config.RootFS.DiffIDs, func(a string, b v1.Hash) bool { return a == b.String() })
}

func (i *serviceImage) checkArch(arch string) error {
	if arch != string(image.AMD64) {
		return fmt.Errorf("%s has it for %.20q: pull or build it with --platform linux/amd64, and give the file from docker save with --load", i.source, arch)
	}
	return nil
}

func (i *serviceImage) fetch(ctx context.Context, insecure bool) (err error) {
	if i.content, err = container.Open(ctx, image.AMD64, i.name.String(), insecure); err != nil {
		return err
	}
	m, err := i.content.Manifest()
	if err != nil {
		return err
	}
	i.source, i.size = "its registry", 0
	for _, layer := range m.Layers {
		i.size += layer.Size
	}
	return nil
}

// savedImage is an image in a file of docker save.
type savedImage struct {
	file string
	tag  name.Tag
	size int64
}

// listSaved adds the images of a file, by their full names.
func listSaved(file string, saved map[string]savedImage) error {
	images, err := tarball.LoadManifest(func() (io.ReadCloser, error) { return os.Open(file) })
	if err != nil {
		return err
	}
	f, err := os.Open(file)
	if err != nil {
		return err
	}
	defer f.Close()
	sizes, t := map[string]int64{}, tar.NewReader(f)
	for h, err := t.Next(); err == nil; h, err = t.Next() {
		sizes[h.Name] = h.Size
	}
	for _, i := range images {
		s := savedImage{file: file}
		for _, layer := range i.Layers {
			s.size += sizes[layer]
		}
		for _, text := range i.RepoTags {
			full, invalid := reference.ParseDockerRef(text)
			if s.tag, err = name.NewTag(text); err == nil && invalid == nil {
				saved[full.String()] = s
			}
		}
	}
	return nil
}

func (i *serviceImage) openSaved(s savedImage) (err error) {
	i.source, i.size = s.file, s.size
	if i.content, err = tarball.ImageFromPath(s.file, &s.tag); err != nil {
		return err
	}
	config, err := i.content.ConfigFile()
	if err != nil {
		return err
	}
	return i.checkArch(config.Architecture)
}

func (i *serviceImage) write(ctx context.Context, p *project, store *dockerstore.Store, tmp string) (err error) {
	task := p.progress.Start(i.shortName(), max(1, i.size))
	defer task.Done()
	content, progress := i.content, io.Writer(debian.TaskWriter{Task: task})
	if content == nil {
		file := filepath.Join(tmp, "image.tar")
		defer os.Remove(file)
		if content, err = i.save(ctx, p.from, file, progress); err != nil {
			return err
		}
		progress = io.Discard
	}
	return store.AddImage(ctx, i.name, content, progress)
}

// save takes the image out of a Docker. It needs a file, because the list of the layers comes after them.
func (i *serviceImage) save(ctx context.Context, from *origin.Machine, file string, progress io.Writer) (v1.Image, error) {
	f, err := os.Create(file)
	if err != nil {
		return nil, err
	}
	err = from.Stream(ctx, []string{"docker", "save", "--", i.id}, func(r io.Reader) error {
		if _, err := io.CopyN(io.MultiWriter(f, progress), r, 4*i.size+4<<30); err != io.EOF {
			return cmp.Or(err, errors.New("it is much larger than Docker has said"))
		}
		return nil
	})
	if err = cmp.Or(err, f.Close()); err != nil {
		return nil, err
	}
	return tarball.ImageFromPath(file, nil)
}
