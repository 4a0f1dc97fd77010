// SPDX-License-Identifier: Apache-2.0

package compose

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"maps"
	"path"
	"regexp"
	"strings"

	"github.com/compose-spec/compose-go/v2/types"

	"tandem/internal/image/dockerstore"
	"tandem/internal/image/origin"
)

// mayDiffer lists the fields of docker inspect that are not compared. All others are, including those that a later Docker adds.
var mayDiffer = regexp.MustCompile(`^(` + strings.Join([]string{
	// What Docker has given this one object, and its state.
	`Id|Created(At)?|State|Status|RestartCount|ExecIDs|Containers|Mountpoint|Scope|\w*Path|Size\w+`,
	`NetworkSettings\.Networks\..*\.(\w+ID|(IPv6)?Gateway|(GlobalIPv6|IP)(Address|PrefixLen)|MacAddress|DNSNames)`,
	// How the machine stores and confines containers, and what only a swarm uses.
	`Attachable|GraphDriver|Storage|ImageManifestDescriptor|MountLabel|ProcessLabel|AppArmorProfile|HostConfig\.(Masked|Readonly)Paths`,
	// How the client has asked for what other fields say, and for the image, which is copied by its ID.
	`Args|Image|Config\.(Image|Volumes|Attach\w+|StdinOnce|ArgsEscaped)|HostConfig\.(Binds|ConsoleSize)`,
}, "|") + `)(\.|$)`)

// compare shows how the containers, networks and volumes that the guest's Docker has created differ from the old ones. Each kind has a line
// in inspected.
func (b *build) compare(inspected []byte) error {
	if len(b.stack.moved) == 0 {
		return nil
	}
	guest, err := decodeStack(inspected)
	if err != nil {
		return fmt.Errorf("the guest's Docker gave the unexpected answer %.100q: add --skip-check to do without it", inspected)
	}
	p, old, count := b.project, b.stack, 0
	show := func(what string, before, after object) {
		for _, text := range differences(before, after) {
			count++
			p.warn(what, "%s", text)
		}
	}
	for _, service := range sorted(old.moved) {
		for _, c := range old.moved[service] {
			if twin := guest.container(old.guestName(c)); twin.ID != "" {
				before, after := old.portable(c, b.data.translate), guest.portable(twin, path.Clean)
				allowForHost(before, after)
				show(c.String(), before, after)
			} else if !p.off[service] {
				show(c.String(), object{"Name": c.String()}, nil)
			}
		}
	}
	for _, n := range guest.networks {
		if before := old.network(n.Name); before.Name != "" && !isBuiltIn(n.Name) {
			show("network "+n.Name, portableNetwork(before), portableNetwork(n))
		}
	}
	for _, v := range guest.volumes {
		if before := old.volume(v.Name); before.Name != "" {
			show("volume "+v.Name, portableVolume(before), portableVolume(v))
		}
	}
	if count == 0 {
		p.note("the guest's containers, networks and volumes equal those on %s", p.from.Name)
	}
	return nil
}

func decodeStack(inspected []byte) (s *stack, err error) {
	lines := bytes.Split(inspected, []byte("\n"))
	if len(lines) != 4 {
		return nil, errors.New("not three lines")
	}
	for i := range lines {
		if len(lines[i]) == 0 {
			lines[i] = []byte("[]")
		}
	}
	var errs [3]error
	s = &stack{}
	s.all, errs[0] = origin.Decode[origin.Container](lines[0])
	s.networks, errs[1] = origin.Decode[origin.Network](lines[1])
	s.volumes, errs[2] = origin.Decode[origin.Volume](lines[2])
	return s, errors.Join(errs[:]...)
}

// portable returns a container's facts in a form that does not depend on its machine, or on the releases of Docker and Compose.
// place translates the directories that it mounts.
func (s *stack) portable(c origin.Container, place func(string) string) object {
	o, _ := plain(c.Facts).(object)
	config, host := reach(o, "Config"), reach(o, "HostConfig")
	o["Name"] = recreating.ReplaceAllString(c.String(), "")
	o["Driver"] = nil // of the storage, unlike that of a network or a volume
	config["Env"], config["Labels"] = byName(c.Config.Env), byName(usersLabels(c.Config.Labels))
	config["ExposedPorts"] = portSet(sorted(c.Config.ExposedPorts))
	if s.hasGivenHostname(c) {
		delete(config, "Hostname")
	}
	host["CapAdd"], host["CapDrop"], host["Tmpfs"] = capabilities(host["CapAdd"]), capabilities(host["CapDrop"]), tmpfs(host["Tmpfs"])
	host["RestartPolicy"], host["SecurityOpt"] = restartPolicy(c), securityOf(c)
	host["NanoCpus"], host["PidsLimit"] = cpus(host["NanoCpus"]), positive(host["PidsLimit"])
	for _, key := range []string{"NetworkMode", "IpcMode", "PidMode"} {
		if id, ok := strings.CutPrefix(fmt.Sprint(host[key]), types.ContainerPrefix); ok {
			host[key] = types.ServicePrefix + s.container(id).Label("service")
		}
	}
	if mode := c.HostConfig.NetworkMode; !strings.Contains(mode, ":") { // it is among the networks below
		delete(host, "NetworkMode")
	}
	mounts := object{}
	for _, m := range realMounts(c) {
		mounts[path.Clean(m.Destination)] = object{"Source": s.source(m, place), "RW": m.RW, "Propagation": strings.TrimPrefix(m.Propagation, "rprivate"), "Options": optionsOf(c, m)}
	}
	o["Mounts"], host["Mounts"], host["VolumesFrom"] = mounts, nil, nil
	networks := object{}
	for key, e := range c.NetworkSettings.Networks {
		endpoint := reach(o, "NetworkSettings", "Networks", key)
		endpoint["Aliases"], endpoint["Connected"] = usersAliases(c, e.Aliases), true
		networks[cmp.Or(s.network(key).Name, key)] = endpoint
	}
	o["NetworkSettings"] = object{"Networks": networks} // the rest says what a running container has got
	return o
}

// source returns where a mount's files are.
func (s *stack) source(m origin.Mount, place func(string) string) string {
	switch v := s.volume(m.Name); {
	case m.Type == types.VolumeTypeBind:
		return place(m.Source)
	case isBind(v.Options):
		return place(v.Options["device"])
	case anonymousName.MatchString(m.Name):
		return anonymous
	case m.Name != "":
		return place(dockerstore.VolumeDir(m.Name))
	}
	return m.Type
}

const anonymous = "an anonymous volume"

// translate returns the place in the guest of a directory that an old container mounts.
func (d *data) translate(source string) string {
	source = path.Clean(source)
	for _, it := range d.items {
		switch {
		case it.volume != nil && source == dockerstore.VolumeDir(it.volume.Name), it.volume != nil && source == it.path:
			return it.guest
		case it.key == "" && d.isPath(it.written, source) && !path.IsAbs(it.guest):
			return path.Join(guestDir, it.guest)
		case it.key == "" && d.isPath(it.written, source):
			return it.guest
		}
	}
	return source
}

// allowForHost removes the differences that the build makes on purpose, and that the manual lists.
func allowForHost(before, after object) {
	for target := range peek(before, "Mounts") {
		if mount := peek(after, "Mounts", target); mount != nil && peek(before, "Mounts", target)["Source"] == anonymous {
			mount["Source"] = anonymous // it has got a name
		}
	}
	if _, isChosen := peek(before, "Config")["Hostname"]; !isChosen {
		delete(peek(after, "Config"), "Hostname")
	}
	for name := range peek(after, "NetworkSettings", "Networks") { // Docker repeats the address that was chosen for one network in Config
		if strings.EqualFold(fmt.Sprint(peek(after, "NetworkSettings", "Networks", name)["MacAddress"]), fmt.Sprint(peek(before, "Config")["MacAddress"])) {
			delete(peek(before, "Config"), "MacAddress")
		}
	}
	if same(peek(before, "Config")["MacAddress"], nil) {
		delete(peek(after, "Config"), "MacAddress")
	}
	if log := peek(before, "HostConfig", "LogConfig"); log["Type"] == "json-file" {
		for _, key := range []string{"max-size", "max-file"} {
			delete(peek(log, "Config"), key)
			delete(peek(after, "HostConfig", "LogConfig", "Config"), key)
		}
	}
}

func byName(list []string) object {
	o := object{}
	for name, value := range variables(list) {
		o[name] = "=" + value // an empty value is not the same as none
	}
	return o
}

func portableNetwork(n origin.Network) object {
	o, _ := plain(n.Facts).(object)
	o["Labels"], o["Options"], reach(o, "IPAM")["Config"] = usersLabels(n.Labels), networkOptions(n.Options), pools(n)
	o["EnableIPv4"] = o["EnableIPv4"] != false // older releases always have it
	return o
}

// portableVolume leaves out the options: the directory of a bind is compared with the mounts, and the check has no server for the others.
func portableVolume(v origin.Volume) object {
	o, _ := plain(v.Facts).(object)
	o["Labels"], o["Options"] = usersLabels(v.Labels), nil
	return o
}

// differences describes each field that differs, and must not.
func differences(before, after object) (list []string) {
	a, b := flatten(before), flatten(after)
	both := maps.Clone(a)
	maps.Copy(both, b)
	for _, field := range sorted(both) {
		switch {
		case a[field] == b[field] || mayDiffer.MatchString(field):
		case strings.HasPrefix(field, "Config.Env."): // it may be a password
			list = append(list, field+" differs in the guest")
		default:
			list = append(list, fmt.Sprintf("%s is %.200s, and will be %.200s in the guest", field, cmp.Or(a[field], "unset"), cmp.Or(b[field], "unset")))
		}
	}
	return list
}
