// SPDX-License-Identifier: Apache-2.0

package compose

import (
	"archive/tar"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"path"
	"regexp"
	"slices"
	"strings"

	"tandem/internal/image"
	"tandem/internal/image/debian"
	"tandem/internal/image/ext4"
	"tandem/internal/image/origin"
)

// waitingFiles has a directory for each container whose files the guest hands to it, once Compose has created it.
const waitingFiles = "/var/lib/tandem/compose/waiting"

// scratch matches what Docker or a program makes again at each start. A layer with nothing else is not copied.
var scratch = regexp.MustCompile(`^/(var/)?run(/|$)|^/(var/)?tmp$|/__pycache__(/|$)|\.pid$|^(/usr)?/sbin/docker-init$`)

// containerKey is how --leave-out names a container.
func containerKey(c origin.Container) string { return "container:" + c.String() }

func (d *data) waitingDir(c origin.Container) string {
	return path.Join(waitingFiles, path.Base("/"+d.stack.guestName(c)))
}

// layers returns the containers whose own files are copied.
func (d *data) layers() []origin.Container {
	return slices.DeleteFunc(slices.Clone(d.stack.containers), func(c origin.Container) bool {
		return !d.all || !d.stack.isMoved(c) || slices.Contains(d.leaveOut, containerKey(c))
	})
}

// ownFiles returns what a container has changed outside its mounts, and the paths among that which may be data.
func (d *data) ownFiles(ctx context.Context, c origin.Container) (changes map[string]origin.Change, data []string, err error) {
	if changes, err = d.from.Changes(ctx, c); err != nil {
		return nil, nil, fmt.Errorf("%s: %w", containerKey(c), err)
	}
	leaves := maps.Clone(changes)
	for name := range changes {
		delete(leaves, path.Dir(name))
	}
	for _, name := range sorted(leaves) {
		_, isTmpfs := c.HostConfig.Tmpfs[name]
		isScratch := scratch.MatchString(name) && !strings.HasPrefix(name, "/run/secrets/")
		if !isScratch && !isTmpfs && mountAt(c, name).Type == "" && name != c.Get("Config.WorkingDir") {
			data = append(data, name)
		}
	}
	return changes, data, nil
}

// surveyLayers measures the containers' own files.
func (d *data) surveyLayers(ctx context.Context) error {
	hasFiles := map[string]bool{}
	for _, c := range d.layers() {
		changes, data, err := d.ownFiles(ctx, c)
		if err != nil {
			return err
		} else if len(data) == 0 {
			continue
		}
		size, err := d.from.LayerSize(ctx, c)
		if err != nil {
			return err
		}
		example := data[max(0, slices.IndexFunc(data, func(name string) bool { return changes[name] == origin.Added }))]
		hasFiles[c.ID], d.usage.Bytes, d.usage.Files = true, d.usage.Bytes+size, d.usage.Files+int64(len(changes))
		d.row(containerKey(c), "%s outside its volumes, such as %.100s; an update of the container discards that", image.Bytes(size), example)
		if d.off[c.Label("service")] {
			d.row(containerKey(c), "stays off: for those files, run docker compose create %s && /usr/lib/tandem/compose hand-over before you start it", origin.Quote(c.Label("service")))
		}
	}
	for _, c := range d.stack.containers {
		if slices.Contains(d.leaveOut, containerKey(c)) {
			d.row(containerKey(c), "starts without what it has outside its volumes")
		}
		d.keepHostname(c, hasFiles[c.ID])
	}
	return nil
}

// keepHostname is for a container with data. RabbitMQ, for one, keeps its data under its host name, which would be another in a new container.
func (d *data) keepHostname(c origin.Container, hasFiles bool) {
	s := d.Services[c.Label("service")]
	hasData := hasFiles || slices.ContainsFunc(c.Mounts, func(m origin.Mount) bool { return m.RW })
	canBeNamed := s.Hostname+s.Uts == "" && !strings.Contains(s.NetworkMode, ":") && len(d.stack.moved[s.Name]) == 1
	if hasData && canBeNamed && d.stack.isMoved(c) && c.Config.Hostname != "" {
		reach(d.changes, "services", s.Name)["hostname"] = c.Config.Hostname
	}
}

// copyLayers looks at each container again, because a program may write its data only when it stops.
func (d *data) copyLayers(ctx context.Context, r *debian.Rootfs) error {
	for _, c := range d.layers() {
		changes, data, err := d.ownFiles(ctx, c)
		if err == nil && len(data) > 0 {
			d.note("copying the files of %s", c)
			err = r.Fs.Within(d.waitingDir(c)+"/layer", func() error { return d.copyLayer(ctx, r, c, changes) })
		}
		if err != nil {
			return fmt.Errorf("copy the files of %s: %w", c, err)
		}
	}
	if r.Exists(waitingFiles) {
		r.Dir(waitingFiles, 0o700)
	}
	return r.Err
}

// copyLayer writes an upper directory of Linux's overlayfs.
func (d *data) copyLayer(ctx context.Context, r *debian.Rootfs, c origin.Container, changes map[string]origin.Change) error {
	err := d.from.WalkChanges(ctx, c, changes, func(h *tar.Header, body io.Reader) error {
		if target := path.Join("/", h.Linkname); h.Typeflag == tar.TypeLink && !r.Exists(target) { // a further name for a file of the image
			h.Typeflag, h.Linkname = tar.TypeSymlink, target
		}
		if err := r.Fs.Extract(h, body); !errors.Is(err, ext4.ErrXattr) {
			return err
		}
		d.warn(c.String(), "%s loses its extended attributes", h.Name)
		return nil
	})
	for _, name := range sorted(changes) {
		if changes[name] == origin.Deleted && err == nil {
			if parent, _, _ := r.Fs.Stat(path.Dir(name)); parent == ext4.Dir {
				err = r.Fs.Mknod(name, ext4.Char, 0, 0, ext4.Attr{Time: r.Time})
			}
		}
	}
	return err
}
