// SPDX-License-Identifier: Apache-2.0

package compose

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"path"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"github.com/compose-spec/compose-go/v2/types"

	"tandem/internal/image/origin"
)

// data is what a project has in files and volumes, and where that goes in the guest.
type data struct {
	*project
	stack    *stack
	all      bool // also the volumes, and the mounts of absolute paths
	leaveOut []string

	items  []*item
	roots  []*item  // the items that are copied, and lie in no other
	except []string // real paths that are not copied
	usage  origin.Usage
}

// item is a volume, or one mention of a path.
type item struct {
	name, where string // for people
	fate        fate
	path        string // on the old machine
	origin.Info
	guest    string
	required bool
	usage    origin.Usage // of a root

	key    string              // of a volume in the project, or of the replica that has it; empty for a path
	volume *types.VolumeConfig // nil for a path

	written string // the path as the project has it
	service string // that mounts it
	isMount bool
	move    func(to string) // makes the project use another path in the guest
}

// fate is what becomes of an item.
type fate int

const (
	copied fate = iota
	empty
	guestsOwn
	elsewhere // on a server or in memory
)

// mountsDir has the paths that can't keep their place in the guest.
const mountsDir = "/srv/mounts"

var (
	// systemPaths are mounted for what any system has there.
	systemPaths = regexp.MustCompile(`^/((proc|sys|dev|run|boot|var/run|(usr/)?lib/modules|usr/share/zoneinfo|var/log/journal|var/lib/docker/containers)(/.*)?` +
		`|etc/(localtime|timezone|machine-id|os-release|hostname|resolv\.conf)|usr/bin/docker|var/lib/docker(/volumes)?|etc|tmp|usr|var|var/log|)$`)
	// takenPaths are those where data would replace the guest's own files, or would not last.
	takenPaths = regexp.MustCompile(`^/((s?bin|boot|dev|etc|lib\d*|root|run|tmp|usr|var|srv/compose|home/[^/]*/\.ssh)(/.*)?|srv|home(/[^/]*)?)$`)
)

func (d *data) addPath(it *item) {
	it.path = path.Clean("/" + d.resolve(it.written))
	it.name, it.guest = it.path, path.Clean(it.written)
	rest, inside := below(d.dir, it.path)
	switch isData := contains("/run/media", it.path) || contains("/run", it.path) && !it.isMount; {
	case inside:
		it.name = "." + rest
	case strings.HasPrefix(it.path, "/dev/") && !guestDevices.MatchString(it.path):
		d.refuse(it.where, "%s: %s", it.path, noDevice)
	case systemPaths.MatchString(it.path) && !isData && path.IsAbs(it.written):
		it.fate = guestsOwn
	case it.isMount && path.IsAbs(it.written) && !d.all && !it.required:
		it.fate = empty
	}
	d.items = append(d.items, it)
}

// survey decides what is copied where, and measures it. output is the directory of the new image.
func (d *data) survey(ctx context.Context, output string) (err error) {
	defer func() {
		if err != nil && !errors.Is(err, d.err) {
			err = fmt.Errorf("read the data of %s: %w: be root or a user with sudo on %s, or name what to skip with --leave-out", d.Name, err, d.from.Name)
		}
	}()
	if d.collect(); d.err != nil {
		return d.err
	}
	if err := cmp.Or(d.exclude(ctx, output), d.stat(ctx), d.checkMounts(ctx), d.err); err != nil {
		return err
	}
	if err := d.checkOwners(); err != nil {
		return err
	}
	d.settleEnvironment()
	d.place()
	for _, it := range d.roots {
		if it.usage, err = d.from.Measure(ctx, origin.Selection{Paths: []string{it.Real}, Except: d.except}); err != nil {
			return err
		}
		d.usage.Bytes, d.usage.Files = d.usage.Bytes+it.usage.Bytes, d.usage.Files+it.usage.Files
	}
	d.warnOfWriters()
	return d.surveyLayers(ctx)
}

// exclude applies leaveOut, and keeps the new image from being copied into itself.
func (d *data) exclude(ctx context.Context, output string) error {
	if output, _ = filepath.Abs(output); !d.from.IsRemote() {
		parent, _ := filepath.EvalSymlinks(filepath.Dir(output))
		d.except = []string{output, filepath.Join(parent, filepath.Base(output))}
	}
	for _, name := range d.leaveOut {
		found, place := slices.ContainsFunc(d.stack.containers, func(c origin.Container) bool { return containerKey(c) == name }), d.from.Resolve(d.dir, name)
		for _, it := range d.items {
			if it.key != "" && name == it.key || it.volume != nil && name == it.volume.Name || it.key == "" && contains(place, it.path) {
				found, it.fate = true, cmp.Or(it.fate, empty)
			}
		}
		if slices.ContainsFunc(d.items, func(it *item) bool { return it.fate == copied && contains(it.path, place) }) {
			info, err := d.from.Stat(ctx, place)
			if err != nil {
				return err
			}
			if info[0].Exists() {
				found, d.except = true, append(d.except, info[0].Real)
			}
		}
		if !found {
			d.refuse("--leave-out "+name, "the project has no such volume, path or container: --dry-run lists them")
		}
	}
	return nil
}

func (d *data) with(f fate) []*item {
	return slices.DeleteFunc(slices.Clone(d.items), func(it *item) bool { return it.fate != f })
}

func (d *data) stat(ctx context.Context) error {
	var paths []string
	items := d.with(copied)
	for _, it := range items {
		paths = append(paths, it.path)
	}
	list, err := d.from.Stat(ctx, paths...)
	for i, info := range list {
		it := items[i]
		isGuests := it.isMount && path.IsAbs(it.written) && !d.all && !contains(d.dir, it.path)
		switch it.Info = info; {
		case isGuests && (!it.Exists() || it.Type.IsDir()), !it.Exists() && !it.required:
			it.fate = empty
		case !it.Exists():
			d.refuse(it.where, "%s: no such file or directory: create it, or correct the path", it.name)
		case it.Type != 0 && it.Type != fs.ModeDir || it.Real == "/": // such as a socket
			it.fate = guestsOwn
		}
	}
	return err
}

// checkMounts finds a path that was moved, removed or replaced while a container has it mounted. The container still has the old one.
func (d *data) checkMounts(ctx context.Context) error {
	for _, c := range running(d.stack.active) {
		stale, err := d.from.StaleMounts(ctx, c)
		if err != nil {
			return err
		}
		for _, m := range stale {
			isLeftOut := slices.ContainsFunc(d.leaveOut, func(name string) bool { return contains(d.from.Resolve(d.dir, name), m.Source) })
			i := slices.IndexFunc(d.items, func(it *item) bool { return it.written != "" && it.fate != guestsOwn && d.isPath(it.written, m.Source) })
			switch {
			case i < 0 || isLeftOut:
			case d.all && m.RW && (!d.items[i].Exists() || d.items[i].Type.IsDir()):
				d.refuse(c.String(), "its %s is no longer at %s: put it back, or save it with docker cp and restart the container, or add --leave-out %s", m.Destination, m.Source, origin.Quote(m.Source))
			default:
				d.warn(c.String(), "%s has been replaced since it started, and the guest gets the new one", m.Source)
			}
		}
	}
	return nil
}

// place gives each path its place in the guest. Items that share files on the old machine also do so there.
func (d *data) place() {
	items := d.with(copied)
	slices.SortStableFunc(items, func(a, b *item) int { return cmp.Or(cmp.Compare(a.Real, b.Real), cmp.Compare(b.key, a.key)) })
	for _, it := range items {
		if shared, ok := d.guestPath(it.Real); ok && it.volume == nil {
			it.guest = shared
			continue
		} else if ok && shared != it.guest { // a volume in another item becomes a view of it
			it.volume.External, it.volume.DriverOpts = true, types.Options{"type": "none", "o": "bind", "device": shared}
			it.guest = shared
			continue
		} else if ok {
			continue
		}
		if it.key == "" {
			it.guest = d.usualPlace(it.path)
			if slices.ContainsFunc(items, func(o *item) bool { return o.path != it.path && contains(o.path, it.path) }) {
				it.guest = d.usualPlace(it.Real) // a symbolic link leads out of the other item, and has this one's usual place
			}
		}
		d.roots = append(d.roots, it)
	}
	for _, it := range d.items {
		if it.move == nil || it.fate == guestsOwn {
			continue
		}
		if it.fate == empty && (!path.IsAbs(it.written) || contains(d.dir, it.path)) {
			it.guest = d.usualPlace(it.path)
		}
		if it.path == path.Join(d.dir, dotEnv) && d.env.isReplaced() {
			it.guest = path.Join(guestDir, oldDotEnv)
		}
		if path.Clean(it.written) != it.guest && (path.IsAbs(it.written) || path.Join(guestDir, it.written) != it.guest) {
			it.move(it.guest)
		}
	}
}

// settleEnvironment completes the guest's .env. It gets the project's name too, so that the volumes are still found when the override file
// is lost, unless containers read it and would get a variable that they didn't have.
func (d *data) settleEnvironment() {
	file := path.Join(d.dir, dotEnv)
	isRead := slices.ContainsFunc(d.with(copied), func(it *item) bool { return contains(it.path, file) })
	if !isRead || d.env.get("COMPOSE_PROJECT_NAME") != "" {
		d.env.set("COMPOSE_PROJECT_NAME", d.Name)
	}
	if d.env.get("COMPOSE_FILE") != "" {
		d.env.set("COMPOSE_FILE", mainName+cmp.Or(d.env.get("COMPOSE_PATH_SEPARATOR"), ":")+overrideName)
	}
	for _, it := range d.with(copied) {
		if it.path != file && contains(it.path, file) && d.env.isReplaced() {
			d.warn(it.where, "the guest's %s has the variables that Compose needs, and %s sees it in its mount: the old file is %s", dotEnv, cmp.Or(it.service, "a container"), oldDotEnv)
		}
	}
}

func (d *data) usualPlace(name string) string {
	for _, dir := range []string{d.dir, d.realDir} {
		if rest, ok := below(dir, name); ok {
			return guestDir + rest
		}
	}
	if takenPaths.MatchString(name) {
		return mountsDir + name
	}
	return name
}

// guestPath returns where a real path of the old machine is copied to, if it is.
func (d *data) guestPath(name string) (string, bool) {
	for _, root := range d.roots {
		if rest, ok := below(root.Real, name); ok {
			return root.guest + rest, true
		}
	}
	return "", false
}

// warnOfWriters names the containers that will keep running, and can write to what is copied.
func (d *data) warnOfWriters() {
	for _, c := range running(d.stack.all) {
		for _, it := range d.with(copied) {
			writes := func(m origin.Mount) bool {
				source := cmp.Or(d.stack.volume(m.Name).Options["device"], m.Source)
				return m.RW && (contains(it.path, source) || contains(it.Real, source) || contains(source, it.path))
			}
			if (!d.all || !d.owns(c)) && slices.ContainsFunc(c.Mounts, writes) {
				d.warn(it.name, "the container %s keeps running and can write there, and the build fails if it does so during the copy: stop it first (--with-data stops the project's own)", c)
			}
		}
	}
}

// shiftedOwners returns the error for data of a rootless Docker, or of one with userns-remap. It names the values for --leave-out.
func (d *data) shiftedOwners(names ...string) error {
	var flags []string
	for _, name := range slices.Compact(slices.Sorted(slices.Values(names))) {
		flags = append(flags, "--leave-out", name)
	}
	return fmt.Errorf("the Docker of %s is rootless or remaps users, so the guest would get wrong owners: move that data with docker cp -a, and add %s",
		d.from.Name, origin.Quote(flags...))
}

// firstShifted is above the IDs of a system's own users, and below those that it lends to containers (subuid(5)).
const firstShifted = 1 << 16

// checkOwners refuses a move that would copy the owners that files have outside the containers.
func (d *data) checkOwners() error {
	var names []string
	for _, it := range d.with(copied) {
		if it.isMount || it.key != "" {
			names = append(names, cmp.Or(it.key, it.path))
		}
	}
	if d.all && d.stack.shiftsOwners && len(names) > 0 {
		d.err = cmp.Or(d.err, d.shiftedOwners(names...))
	}
	return d.err
}
