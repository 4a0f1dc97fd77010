// SPDX-License-Identifier: Apache-2.0

package compose

import (
	"cmp"
	"fmt"
	"maps"
	"path"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/compose-spec/compose-go/v2/types"

	"tandem/internal/image/dockerstore"
	"tandem/internal/image/origin"
)

var (
	volumeName = regexp.MustCompile(`^[a-zA-Z0-9][a-zA-Z0-9_.-]+$`)
	notInName  = regexp.MustCompile(`[^a-zA-Z0-9]+`)
)

// collect lists the volumes and the paths that a project names.
func (d *data) collect() {
	for _, name := range d.ServiceNames() {
		d.collectService(d.Services[name])
	}
	used := d.WithoutUnnecessaryResources()
	for _, key := range d.VolumeNames() {
		old := d.stack.volume(d.Volumes[key].Name)
		if _, isUsed := used.Volumes[key]; isUsed || d.all && old.Name != "" {
			d.collectVolume(key, d.Volumes[key], old)
		}
	}
	file := func(kind, name, file string) {
		if file != "" {
			d.addPath(&item{where: d.at(kind, name, "file"), written: file, required: true, move: func(to string) { reach(d.changes, kind, name)["file"] = to }})
		}
	}
	for _, name := range used.SecretNames() {
		file("secrets", name, d.Secrets[name].File)
	}
	for _, name := range used.ConfigNames() {
		file("configs", name, d.Configs[name].File)
	}
}

func (d *data) collectService(s types.ServiceConfig) {
	model := peek(d.model, "services", s.Name)
	unnamed := map[string]object{} // by target
	for _, c := range d.stack.moved[s.Name] {
		for _, m := range c.Mounts {
			if m.Type == types.VolumeTypeVolume && !d.stack.inherits(c, m) { // of the image, unless the service names it below
				unnamed[path.Clean(m.Destination)] = object{"type": m.Type, "target": path.Clean(m.Destination)}
			}
		}
	}
	for i, v := range s.Volumes {
		delete(unnamed, path.Clean(v.Target))
		switch mount := element(model["volumes"], i); {
		case v.Type == types.VolumeTypeBind:
			d.addPath(&item{where: d.at("services", s.Name, "volumes", strconv.Itoa(i)), written: v.Source, service: s.Name, isMount: true,
				required: v.Bind == nil || !bool(v.Bind.CreateHostPath), move: func(to string) { d.remount(s.Name, mount, to) }})
		case v.Type == types.VolumeTypeVolume && v.Source == "":
			unnamed[path.Clean(v.Target)] = mount
		}
	}
	for _, target := range sorted(unnamed) {
		d.collectAnonymous(s, target, unnamed[target])
	}
	for i, f := range s.EnvFiles {
		d.addPath(&item{where: d.at("services", s.Name, "env_file"), written: f.Path, move: func(to string) {
			element(model["env_file"], i)["path"] = to
			reach(d.changes, "services", s.Name)["env_file"] = replacement{model["env_file"]}
		}})
	}
	options, _ := model["security_opt"].([]any)
	for i, option := range s.SecurityOpt[:min(len(options), len(s.SecurityOpt))] {
		if file, ok := strings.CutPrefix(strings.Replace(option, ":", "=", 1), "seccomp="); ok && file != "unconfined" && file != "builtin" {
			d.addPath(&item{where: d.at("services", s.Name, "security_opt"), written: file, required: true, move: func(to string) { options[i], d.merged = "seccomp="+to, true }})
		}
	}
}

// inherits reports whether a container has a mount through volumes_from.
func (s *stack) inherits(c origin.Container, m origin.Mount) bool {
	return slices.ContainsFunc(c.HostConfig.VolumesFrom, func(from string) bool {
		other := s.container(withoutMode(from))
		return s.isMoved(other) && mountAt(other, m.Destination).Source == m.Source
	})
}

// mountAt returns the mount that a container has at a path, or the zero Mount.
func mountAt(c origin.Container, target string) (m origin.Mount) {
	if i := slices.IndexFunc(c.Mounts, func(m origin.Mount) bool { return path.Clean(m.Destination) == path.Clean(target) }); i >= 0 {
		m = c.Mounts[i]
	}
	return m
}

// remount gives a mount another source in the guest. Compose merges mounts by their targets.
func (d *data) remount(service string, mount object, source string) {
	mount, changes := maps.Clone(mount), reach(d.changes, "services", service)
	list, _ := changes["volumes"].([]object)
	mount["source"], changes["volumes"] = source, append(list, mount)
}

// collectAnonymous gives a volume a name, because a new container would not find it without one. Replicas can't have a name each, so
// their volumes wait for them in the guest.
func (d *data) collectAnonymous(s types.ServiceConfig, target string, mount object) {
	list := d.stack.moved[s.Name]
	if !d.all || len(list) == 0 {
		d.items = append(d.items, &item{name: "volume of " + s.Name + " at " + target, fate: empty})
		return
	}
	if len(list) > 1 {
		for _, c := range list {
			if old := d.stack.volume(mountAt(c, target).Name); anonymousName.MatchString(old.Name) {
				d.items = append(d.items, &item{name: fmt.Sprintf("volume of %s at %s", c, target), where: c.String(), key: containerKey(c), required: true,
					path: path.Clean("/" + old.Mountpoint), guest: d.waitingDir(c) + "/" + strings.ReplaceAll(target, "/", "%")})
			}
		}
		return
	}
	key := notInName.ReplaceAllString(s.Name+target, "-")
	for d.Volumes[key].Name != "" || peek(d.changes, "volumes", key) != nil {
		key += "-2"
	}
	reach(d.changes, "volumes", key)
	d.remount(s.Name, mount, key)
	d.collectVolume(key, types.VolumeConfig{Name: d.Name + "_" + key}, d.stack.volume(mountAt(list[0], target).Name))
}

func (d *data) collectVolume(key string, v types.VolumeConfig, old origin.Volume) {
	it := &item{name: "volume " + v.Name, where: d.at("volumes", key), key: key, volume: &v, guest: dockerstore.VolumeDir(v.Name), fate: empty}
	if !volumeName.MatchString(v.Name) {
		d.refuse(it.where, "%q is not the name of a volume: use two or more letters, digits, dots and hyphens", v.Name)
	}
	if len(v.DriverOpts) == 0 && isBind(old.Options) { // the guest gets an ordinary volume with the directory's files
		old.Mountpoint, old.Options = old.Options["device"], nil
	} else if len(v.DriverOpts) == 0 && old.Name != "" {
		v.Driver, v.DriverOpts = old.Driver, old.Options
		v.External = v.External || len(old.Options) > 0
	}
	switch device := v.DriverOpts["device"]; {
	case isBind(v.DriverOpts) || contains("/dev", device):
		d.addPath(&item{where: d.at("volumes", key, "driver_opts", "device"), written: device, isMount: true, required: true,
			move: func(to string) { reach(d.changes, "volumes", key, "driver_opts")["device"] = to }})
		return
	case device != "" || cmp.Or(v.Driver, "local") != "local":
		it.fate = elsewhere
	case d.all && old.Name != "":
		it.path, it.required, it.fate = path.Clean("/"+old.Mountpoint), true, copied
	}
	d.items = append(d.items, it)
}

func isBind(options map[string]string) bool {
	return slices.ContainsFunc(strings.Split(options["o"], ","), func(o string) bool { return o == "bind" || o == "rbind" })
}

// needsOptions reports whether a volume is more than a directory of Docker's.
func (it *item) needsOptions() bool { return it.fate == elsewhere || isBind(it.volume.DriverOpts) }

// addVolumes makes the volumes that must exist before the project starts. With their labels, Compose takes them for its own.
func (d *data) addVolumes(store *dockerstore.Store) {
	for _, it := range d.items {
		switch v := it.volume; {
		case v == nil || it.needsOptions():
		case bool(v.External):
			store.AddVolume(v.Name, d.stack.volume(v.Name).Labels)
		case it.fate == copied:
			store.AddVolume(v.Name, v.Labels.Add("com.docker.compose.project", d.Name).Add("com.docker.compose.volume", it.key))
		}
	}
}
