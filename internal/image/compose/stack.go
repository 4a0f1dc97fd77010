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
	all, containers []origin.Container            // of the machine, and of the project's services
	moved           map[string][]origin.Container // by service: those that run, or else the one that ran last
	active          []origin.Container            // that run, or ran until the whole stack was stopped
	jobs            []job                         // of the machine, which touch the stack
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
	isStopped := len(running(own)) == 0
	if !isStopped {
		own = running(own)
	}
	for i, c := range own {
		if i == 0 { // the newest
			how = invocation{name: c.Label("project"), files: list(c, "project.config_files"), envFiles: list(c, "project.environment_file")}
		}
		if c.Label("project") != how.name {
			return how, fmt.Errorf("both %q and %q were started in %s: give the file of one, or let only that one run", how.name, c.Label("project"), p.dir)
		}
		if c.State.Running || isServer(c) || isStopped && hasRun(c) {
			how.services = append(how.services, c.Label("service"))
		}
	}
	return how, nil
}

func isOneOff(c origin.Container) bool { return c.Label("oneoff") == "True" }

func hasRun(c origin.Container) bool { return c.State.Running || !c.State.StartedAt.IsZero() }

// isServer reports whether a container is meant to run for ever.
func isServer(c origin.Container) bool {
	return c.HostConfig.RestartPolicy.Name == types.RestartPolicyAlways || c.HostConfig.RestartPolicy.Name == types.RestartPolicyUnlessStopped
}

func running(list []origin.Container) []origin.Container {
	return slices.DeleteFunc(slices.Clone(list), func(c origin.Container) bool { return !c.State.Running })
}

// owns reports whether a container is that of a service which is built in.
func (p *project) owns(c origin.Container) bool {
	return c.Label("project") == p.Name && !isOneOff(c) && p.Services[c.Label("service")].Name != ""
}

// isMoved reports whether the guest gets a container's settings and data.
func (s *stack) isMoved(c origin.Container) bool { return has(s.moved[c.Label("service")], c) }

func has(list []origin.Container, c origin.Container) bool {
	return slices.ContainsFunc(list, func(other origin.Container) bool { return other.ID == c.ID })
}

// container finds a container by its name or ID, or returns the zero Container.
func (s *stack) container(name string) (c origin.Container) {
	if i := slices.IndexFunc(s.all, func(c origin.Container) bool { return c.ID == name || c.String() == name }); i >= 0 {
		c = s.all[i]
	}
	return c
}

// network finds a network by its name or ID, or returns the zero Network.
func (s *stack) network(name string) (n origin.Network) {
	if i := slices.IndexFunc(s.networks, func(n origin.Network) bool { return n.Name == name || n.ID == name }); i >= 0 {
		n = s.networks[i]
	}
	return n
}

// volume returns the volume with a name, or the zero Volume.
func (s *stack) volume(name string) (v origin.Volume) {
	if i := slices.IndexFunc(s.volumes, func(v origin.Volume) bool { return v.Name == name }); i >= 0 {
		v = s.volumes[i]
	}
	return v
}
