// SPDX-License-Identifier: Apache-2.0

package compose

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"

	"github.com/google/go-containerregistry/pkg/name"
	v1 "github.com/google/go-containerregistry/pkg/v1"
	"github.com/google/go-containerregistry/pkg/v1/tarball"

	"tandem/internal/image"
	"tandem/internal/image/container"
	"tandem/internal/image/debian"
	"tandem/internal/image/ext4"
)

// serviceImage is the container image of one or more services.
type serviceImage struct {
	v1.Image
	tag  name.Tag
	size int64 // of its file for docker load
}

func (p *project) openImages(ctx context.Context, o Options, offline bool) (list []serviceImage, err error) {
	saved, err := savedTags(o.Saved)
	if err != nil {
		return nil, err
	}
	for _, service := range p.ServiceNames() {
		s, where := p.Services[service], p.at("services", service, "image")
		tag, err := name.NewTag(s.Image)
		if err != nil {
			return nil, fmt.Errorf("%s: %q is not the name of an image: write NAME:TAG", where, s.Image)
		}
		if slices.ContainsFunc(list, func(i serviceImage) bool { return i.tag.Name() == tag.Name() }) {
			continue
		}
		i := serviceImage{tag: tag}
		p.progress.Note("reading the image " + s.Image)
		switch file, isSaved := saved[tag.Name()]; {
		case isSaved:
			i.Image, err = openSaved(file, tag)
		case s.Build != nil: // a registry's image of that name may be a stranger's
			err = errBuild
		case offline:
			err = errors.New("--offline forbids fetching it: give the file from docker save with --load")
		default:
			i.Image, err = container.Open(ctx, image.AMD64, s.Image, o.Insecure)
		}
		if err == nil {
			i.size, err = tarball.CalculateSize(map[name.Reference]v1.Image{tag: i.Image})
		}
		if err != nil {
			return nil, fmt.Errorf("%s: image %s: %w", where, s.Image, err)
		}
		list = append(list, i)
	}
	return list, nil
}

// savedTags returns the file of each image in some files of docker save.
func savedTags(files []string) (map[string]string, error) {
	saved := map[string]string{}
	for _, file := range files {
		images, err := tarball.LoadManifest(func() (io.ReadCloser, error) { return os.Open(file) })
		if err != nil {
			return nil, fmt.Errorf("--load %s: %w: give an uncompressed file from docker save", file, err)
		}
		for _, i := range images {
			for _, text := range i.RepoTags {
				if tag, err := name.NewTag(text); err == nil {
					saved[tag.Name()] = file
				}
			}
		}
	}
	return saved, nil
}

func openSaved(file string, tag name.Tag) (v1.Image, error) {
	img, err := tarball.ImageFromPath(file, &tag)
	if err != nil {
		return nil, err
	}
	config, err := img.ConfigFile()
	if err == nil && config.Architecture != string(image.AMD64) {
		err = fmt.Errorf("%s has it for %.20q: build it with --platform linux/amd64", file, config.Architecture)
	}
	return img, err
}

// writeImages puts the images where the guest loads them at its first boot.
func writeImages(r *debian.Rootfs, list []serviceImage, progress image.Progress) error {
	for n, i := range list {
		task := progress.Start(i.tag.String(), i.size)
		in, out := io.Pipe()
		go func() {
			err := tarball.Write(i.tag, i.Image, out)
			for zeros := make([]byte, 1<<16); err == nil; { // the size counts a repeated layer twice, and a tar may end in zeros
				_, err = out.Write(zeros)
			}
			out.CloseWithError(err)
		}()
		err := r.Fs.Create(fmt.Sprintf("/var/lib/tandem/images/%d.tar", n), ext4.Attr{Mode: 0o600, Time: r.Time}, i.size, io.TeeReader(in, debian.TaskWriter{Task: task}))
		in.Close()
		task.Done()
		if err != nil {
			return fmt.Errorf("image %s: %w", i.tag, err)
		}
	}
	return nil
}
