// SPDX-License-Identifier: Apache-2.0

package compose

import (
	"cmp"
	"path"
	"regexp"
	"slices"
	"strings"

	"github.com/compose-spec/compose-go/v2/types"

	"tandem/internal/image/origin"
)

// anonymousName is the name that Docker gives a volume.
var anonymousName = regexp.MustCompile(`^[0-9a-f]{64}$`)

// followMounts keeps each mount of the files that the container has, as it is written, and adds the container's others.
func (f *follower) followMounts() {
	left := realMounts(f.c)
	f.followFiles("secrets", "/run/secrets", left, func(name string) string { return f.Secrets[name].File })
	f.followFiles("configs", "/", left, func(name string) string { return f.Configs[name].File })
	var list []object
	for i, v := range f.service.Volumes {
		if target := path.Clean(v.Target); f.isMount(v, left[target]) {
			list = append(list, element(peek(f.model, "services", f.service.Name)["volumes"], i))
			delete(left, target)
		}
	}
	agreeing := len(list)
	for _, target := range sorted(left) {
		_, ofImage := f.image.Config.Volumes[target]
		_, ofImageToo := f.image.Config.Volumes[target+"/"]
		if m := left[target]; !f.stack.inherits(f.c, m) && (!ofImage && !ofImageToo || !anonymousName.MatchString(m.Name)) {
			list = append(list, f.describeMount(m))
		}
	}
	if agreeing != len(f.service.Volumes) || agreeing != len(list) {
		f.kept["volumes"], f.details = replace(list), append(f.details, "volumes")
	}
}

// realMounts returns a container's mounts by their targets, without those of the key tmpfs, which only some releases of Docker list.
func realMounts(c origin.Container) map[string]origin.Mount {
	mounts := map[string]origin.Mount{}
	for _, m := range c.Mounts {
		if _, isTmpfs := c.HostConfig.Tmpfs[m.Destination]; !isTmpfs {
			mounts[path.Clean(m.Destination)] = m
		}
	}
	return mounts
}

// followFiles takes the mounts of the service's secrets or configs out of left, and drops those that the container does not have.
func (f *follower) followFiles(key, dir string, left map[string]origin.Mount, fileOf func(name string) string) {
	all, _ := peek(f.model, "services", f.service.Name)[key].([]any)
	var list []any
	for i, entry := range all {
		name, _ := cmp.Or(element(all, i)["source"], entry).(string)
		target, _ := element(all, i)["target"].(string)
		if target = f.from.Resolve(dir, cmp.Or(target, name)); fileOf(name) == "" { // Compose writes it into the container
			list = append(list, entry)
		} else if f.isPath(fileOf(name), left[target].Source) {
			list = append(list, entry)
			delete(left, target)
		}
	}
	f.keep(key, all, list)
}

// isPath reports whether Compose makes an absolute path of one as it is written.
func (p *project) isPath(written, absolute string) bool {
	resolved := p.resolve(written)
	rest, isInside := below(p.dir, resolved)
	return absolute != "" && slices.Contains([]string{resolved, p.from.Resolve(p.realDir, written)}, path.Clean(absolute)) || isInside && p.realDir+rest == absolute
}

func (f *follower) isMount(v types.ServiceVolumeConfig, m origin.Mount) bool {
	switch {
	case v.Type != m.Type || v.ReadOnly == m.RW && v.Type != "image":
		return false
	case v.Type == types.VolumeTypeBind:
		propagation := cmp.Or(v.Bind, &types.ServiceVolumeBind{}).Propagation
		return f.isPath(v.Source, m.Source) && (propagation == m.Propagation || propagation == "" && isUsualPropagation(m))
	case v.Type == types.VolumeTypeTmpfs:
		return int64(cmp.Or(v.Tmpfs, &types.ServiceVolumeTmpfs{}).Size) == optionsOf(f.c, m).TmpfsOptions.SizeBytes
	case v.Type != types.VolumeTypeVolume:
		return true
	case v.Source == "":
		return anonymousName.MatchString(m.Name)
	}
	return f.Volumes[v.Source].Name == m.Name && cmp.Or(v.Volume, &types.ServiceVolumeVolume{}).Subpath == optionsOf(f.c, m).VolumeOptions.Subpath
}

// isUsualPropagation knows that Docker chooses rslave for a directory that contains its own.
func isUsualPropagation(m origin.Mount) bool {
	return slices.Contains([]string{"", "rprivate", "rslave"}, m.Propagation)
}

func optionsOf(c origin.Container, m origin.Mount) origin.MountOptions {
	for _, asked := range c.HostConfig.Mounts {
		if path.Clean(asked.Target) == path.Clean(m.Destination) {
			return asked.MountOptions
		}
	}
	return origin.MountOptions{}
}

// describeMount writes a container's mount as an entry of volumes.
func (f *follower) describeMount(m origin.Mount) object {
	o := object{"type": m.Type, "target": m.Destination}
	if !m.RW {
		o["read_only"] = true
	}
	switch {
	case m.Type == types.VolumeTypeBind:
		o["source"], o["bind"] = m.Source, object{"create_host_path": true}
		for _, dir := range []string{f.dir, f.realDir} {
			if rest, ok := below(dir, m.Source); ok {
				o["source"] = "./" + strings.TrimPrefix(rest, "/")
			}
		}
		if !isUsualPropagation(m) {
			reach(o, "bind")["propagation"] = m.Propagation
		}
	case m.Type == types.VolumeTypeTmpfs:
		o["tmpfs"] = object{"size": optionsOf(f.c, m).TmpfsOptions.SizeBytes, "mode": optionsOf(f.c, m).TmpfsOptions.Mode}
	case m.Type == types.VolumeTypeVolume && !anonymousName.MatchString(m.Name):
		o["source"] = declare(f.document, "volumes", f.Volumes, m.Name, func(v types.VolumeConfig) string { return v.Name })
		if dir := optionsOf(f.c, m).VolumeOptions.Subpath; dir != "" {
			o["volume"] = object{"subpath": dir}
		}
	}
	return o
}

// declare returns the key of the volume or network with a name. If the files lack it, the document gets it as an external one.
func declare[T any](document object, kind string, declared map[string]T, name string, nameOf func(T) string) string {
	for _, key := range sorted(declared) {
		if nameOf(declared[key]) == name {
			return key
		}
	}
	key := notInName.ReplaceAllString(name, "-")
	for nameOf(declared[key]) != "" || peek(document, kind, key) != nil && peek(document, kind, key)["name"] != name {
		key += "-2"
	}
	reach(document, kind)[key] = object{"name": name, "external": true}
	return key
}
