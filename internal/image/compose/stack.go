// SPDX-License-Identifier: Apache-2.0

package compose

import (
	"context"
	"errors"
	"fmt"
	"path"
	"slices"
	"strings"

	"github.com/compose-spec/compose-go/v2/types"

	"tandem/internal/image/origin"
)

// stack is what Docker has made of a project on the machine that it comes from. It is empty without a Docker.
type stack struct {
	all, containers []origin.Container // of the machine, and of the project's services
	volumes         []origin.Volume
	networks        []origin.Network
	rules           bool // the containers decide where they differ from the files
	shiftsOwners    bool
}

var errNoDocker = errors.New("it has no socket")

func (s *stack) inspect(ctx context.Context, from *origin.Machine, rules bool) (err error) {
	if s.rules = rules; !rules { // only a Docker on this host can have the project's files open
		info, err := from.Stat(ctx, "/var/run/docker.sock", path.Join("/", from.Env["XDG_RUNTIME_DIR"], "docker.sock"))
		if err != nil || !slices.ContainsFunc(info, origin.Info.Exists) {
			return errNoDocker
		}
	}
	if host := from.Env["DOCKER_HOST"]; host != "" && !strings.HasPrefix(host, "unix:") {
		return errors.New("DOCKER_HOST may name another machine, for which --compose takes ssh://HOST/PATH")
	}
	if s.all, err = from.Containers(ctx); err != nil || !rules {
		return err
	}
	if s.volumes, err = from.Volumes(ctx); err != nil {
		return err
	}
	if s.networks, err = from.Networks(ctx); err != nil {
		return err
	}
	s.shiftsOwners, err = from.ShiftsOwners(ctx)
	return err
}

// startedFrom returns how the containers of a project's directory were started. file chooses between several projects.
func (s *stack) startedFrom(p *project, file string) (how invocation, err error) {
	list := func(c origin.Container, label string) []string {
		return slices.Collect(strings.FieldsFuncSeq(c.Label(label), func(r rune) bool { return r == ',' }))
	}
	isFile := func(name string) bool { return file == "" || path.Base(name) == path.Base(file) }
	own := slices.DeleteFunc(slices.Clone(s.all), func(c origin.Container) bool {
		dir := c.Label("project.working_dir")
		return !s.rules || isOneOff(c) || dir != p.dir && dir != p.realDir || !slices.ContainsFunc(list(c, "project.config_files"), isFile)
	})
	if len(running(own)) > 0 {
		own = running(own)
	}
	for i, c := range own {
		if i == 0 { // the newest
			how = invocation{name: c.Label("project"), files: list(c, "project.config_files"), envFiles: list(c, "project.environment_file")}
		}
		if c.Label("project") != how.name {
			return how, fmt.Errorf("both %q and %q were started in %s: give the file of one, or let only that one run", how.name, c.Label("project"), p.dir)
		}
		if c.State.Running || c.HostConfig.RestartPolicy.Name == types.RestartPolicyAlways || c.HostConfig.RestartPolicy.Name == types.RestartPolicyUnlessStopped {
			how.services = append(how.services, c.Label("service"))
		}
	}
	return how, nil
}

func isOneOff(c origin.Container) bool { return c.Label("oneoff") == "True" }

func running(list []origin.Container) []origin.Container {
	return slices.DeleteFunc(slices.Clone(list), func(c origin.Container) bool { return !c.State.Running })
}

// owns reports whether a container is that of a service which is built in.
func (p *project) owns(c origin.Container) bool {
	return c.Label("project") == p.Name && !isOneOff(c) && p.Services[c.Label("service")].Name != ""
}

// of returns the containers of a service.
func (s *stack) of(service string) []origin.Container {
	return slices.DeleteFunc(slices.Clone(s.containers), func(c origin.Container) bool { return c.Label("service") != service })
}

// volume returns the volume with a name, or the zero Volume.
func (s *stack) volume(name string) (v origin.Volume) {
	if i := slices.IndexFunc(s.volumes, func(v origin.Volume) bool { return v.Name == name }); i >= 0 {
		v = s.volumes[i]
	}
	return v
}

// follow gives a project what its containers have, and its files don't say: the shell that started them is gone.
func (s *stack) follow(p *project) {
	if !s.rules {
		return
	}
	for _, c := range s.all {
		if p.owns(c) {
			s.containers = append(s.containers, c)
		} else if c.Label("project") == p.Name && c.State.Running {
			p.warn(p.at(), "the container %s is no service of the project, so it is neither stopped nor moved", c)
		}
	}
	for _, name := range p.ServiceNames() {
		if list := s.of(name); len(list) > 0 {
			p.followService(p.Services[name], list)
		}
	}
}

func (p *project) followService(s types.ServiceConfig, list []origin.Container) {
	c, env := list[0], types.NewMapping(list[0].Config.Env)
	for _, name := range sorted(s.Environment) {
		if value, ok := env[name]; ok && (s.Environment[name] == nil || *s.Environment[name] != value) {
			p.warn(p.at("services", s.Name, "environment"), "%s keeps the value that it has in %s, which is not that of the files", name, c)
			reach(p.changes, "services", s.Name, "environment")[name] = value
		}
	}
	for _, target := range sorted(c.HostConfig.PortBindings) {
		for _, b := range c.HostConfig.PortBindings[target] {
			if !slices.ContainsFunc(s.Ports, func(port types.ServicePortConfig) bool { return port.Published == b.HostPort }) {
				p.warn(p.at("services", s.Name, "ports"), "%s publishes port %s, which the guest will not, because the files don't", c, b.HostPort)
			}
		}
	}
	if len(list) != s.GetScale() {
		reach(p.changes, "services", s.Name)["scale"] = len(list)
		reach(p.changes, "services", s.Name, "deploy")["replicas"] = len(list)
	}
	// RabbitMQ, for one, keeps its data under its host name, which would be another in a new container.
	if s.Hostname+s.NetworkMode+s.Uts == "" && len(list) == 1 && slices.ContainsFunc(c.Mounts, func(m origin.Mount) bool { return m.RW }) {
		reach(p.changes, "services", s.Name)["hostname"] = c.Config.Hostname
	}
}
