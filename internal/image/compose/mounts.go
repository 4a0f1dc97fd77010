// SPDX-License-Identifier: Apache-2.0

package compose

import (
	"cmp"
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
	sources := map[string]string{} // the volumes that the containers really have, by their keys in the project
	for _, name := range d.ServiceNames() {
		d.collectService(d.Services[name], sources)
	}
	used := d.WithoutUnnecessaryResources()
	for _, key := range d.VolumeNames() {
		old := d.stack.volume(cmp.Or(sources[key], d.Volumes[key].Name))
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

func (d *data) collectService(s types.ServiceConfig, sources map[string]string) {
	model, mounts := peek(d.model, "services", s.Name), map[string]origin.Mount{}
	for _, c := range d.stack.of(s.Name) {
		for _, m := range c.Mounts {
			target := path.Clean(m.Destination)
			if other, ok := mounts[target]; ok && other.Name != m.Name && d.all {
				d.warn(c.String(), "its volume at %s starts empty, because each container of %s has its own", m.Destination, s.Name)
				m = origin.Mount{}
			}
			mounts[target] = m
		}
	}
	for i, v := range s.Volumes {
		where, m := d.at("services", s.Name, "volumes", strconv.Itoa(i)), mounts[path.Clean(v.Target)]
		if m.Type != "" && m.Type != v.Type && d.all {
			d.refuse(where, "the container has a %s mount at %s: make the file agree with it", m.Type, v.Target)
		}
		switch {
		case v.Type == types.VolumeTypeBind:
			d.addPath(&item{where: where, written: v.Source, path: m.Source, service: s.Name, isMount: true, required: v.Bind == nil || !bool(v.Bind.CreateHostPath),
				move: func(to string) { d.remount(s.Name, element(model["volumes"], i), to) }})
		case v.Type == types.VolumeTypeVolume && v.Source == "":
			d.collectAnonymous(s, v.Target, element(model["volumes"], i), m)
		case m.Name != "":
			sources[v.Source] = m.Name
		}
		delete(mounts, path.Clean(v.Target))
	}
	for _, target := range sorted(mounts) {
		if m := mounts[target]; m.Type == types.VolumeTypeVolume && !d.inherits(s, m) { // of the image
			d.collectAnonymous(s, target, object{"type": m.Type, "target": target}, m)
		} else if m.Type == types.VolumeTypeBind && m.RW && !d.inherits(s, m) {
			d.warn(d.at("services", s.Name), "%s is not copied: the container mounts it, but the files don't", m.Source)
		}
	}
	for i, f := range s.EnvFiles {
		d.addPath(&item{where: d.at("services", s.Name, "env_file"), written: f.Path, move: func(to string) { element(model["env_file"], i)["path"], d.merged = to, true }})
	}
	options, _ := model["security_opt"].([]any)
	for i, option := range s.SecurityOpt[:min(len(options), len(s.SecurityOpt))] {
		if file, ok := strings.CutPrefix(strings.Replace(option, ":", "=", 1), "seccomp="); ok && file != "unconfined" && file != "builtin" {
			d.addPath(&item{where: d.at("services", s.Name, "security_opt"), written: file, required: true, move: func(to string) { options[i], d.merged = "seccomp="+to, true }})
		}
	}
}

// inherits reports whether a service has a mount through volumes_from.
func (d *data) inherits(s types.ServiceConfig, m origin.Mount) bool {
	for _, from := range s.VolumesFrom {
		name, _, _ := strings.Cut(from, ":")
		for _, c := range d.stack.of(name) {
			if slices.ContainsFunc(c.Mounts, func(other origin.Mount) bool { return other.Source == m.Source }) {
				return true
			}
		}
	}
	return false
}

// remount gives a mount another source in the guest. Compose merges mounts by their targets.
func (d *data) remount(service string, mount object, source string) {
	mount, changes := maps.Clone(mount), reach(d.changes, "services", service)
	list, _ := changes["volumes"].([]object)
	mount["source"], changes["volumes"] = source, append(list, mount)
}

// collectAnonymous gives a volume a name, because a new container would not find it without one.
func (d *data) collectAnonymous(s types.ServiceConfig, target string, mount object, m origin.Mount) {
	if !d.all || m.Name == "" {
		d.items = append(d.items, &item{name: "volume of " + s.Name + " at " + target, fate: empty})
		return
	}
	key := notInName.ReplaceAllString(s.Name+target, "-")
	for d.Volumes[key].Name != "" || peek(d.changes, "volumes", key) != nil {
		key += "-2"
	}
	reach(d.changes, "volumes", key)
	d.remount(s.Name, mount, key)
	d.collectVolume(key, types.VolumeConfig{Name: d.Name + "_" + key}, d.stack.volume(m.Name))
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
		d.addPath(&item{where: d.at("volumes", key, "driver_opts", "device"), written: device, path: old.Options["device"], isMount: true, required: true,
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
			store.AddVolume(v.Name, nil)
		case it.fate == copied:
			store.AddVolume(v.Name, v.Labels.Add("com.docker.compose.project", d.Name).Add("com.docker.compose.volume", it.key))
		}
	}
}
