// SPDX-License-Identifier: Apache-2.0

package origin

import (
	"context"
	"encoding/json"
	"slices"
	"strings"
)

// Container is what docker inspect says of one.
type Container struct {
	ID, Name, Image string
	State           struct {
		Running   bool
		ExitCode  int
		StartedAt string
	}
	Config struct {
		Image, Hostname string
		Env             []string
		Labels          map[string]string
	}
	HostConfig struct {
		RestartPolicy struct{ Name string }
		PortBindings  map[string][]struct{ HostPort string }
	}
	Mounts []Mount
}

// Mount is a volume or a bind mount of a Container.
type Mount struct {
	Type, Name, Source, Destination string
	RW                              bool
}

// Label returns a label that Compose has given the container.
func (c Container) Label(name string) string { return c.Config.Labels["com.docker.compose."+name] }

func (c Container) String() string { return OneLine(strings.TrimPrefix(c.Name, "/")) }

// Volume is what docker inspect says of one.
type Volume struct {
	Name, Driver, Mountpoint string
	Options                  map[string]string
}

// Network is what docker inspect says of one.
type Network struct {
	Name, Driver         string
	Internal, EnableIPv6 bool
	Options              map[string]string
	IPAM                 struct {
		Config []struct{ Subnet, IPRange, Gateway string }
	}
}

// Image is what docker inspect says of one.
type Image struct {
	ID, Architecture string
	Size             int64
}

// Containers lists all containers, also those that have stopped.
func (m *Machine) Containers(ctx context.Context) ([]Container, error) {
	return inspectAll[Container](ctx, m, "container", "--all")
}

// Volumes lists all volumes.
func (m *Machine) Volumes(ctx context.Context) ([]Volume, error) {
	return inspectAll[Volume](ctx, m, "volume")
}

// Networks lists all networks.
func (m *Machine) Networks(ctx context.Context) ([]Network, error) {
	return inspectAll[Network](ctx, m, "network")
}

// Image finds an image by its name or ID.
func (m *Machine) Image(ctx context.Context, name string) (Image, error) {
	list, err := inspect[Image](ctx, m, "image", []string{name})
	if err != nil {
		return Image{}, err
	}
	return list[0], nil
}

// ShiftsOwners reports whether a container's users have other numbers outside of it.
func (m *Machine) ShiftsOwners(ctx context.Context) (bool, error) {
	out, err := m.Output(ctx, "docker", "info", "--format", `{{join .SecurityOptions " "}}`)
	return slices.ContainsFunc(strings.Fields(string(out)), func(o string) bool { return o == "name=rootless" || o == "name=userns" }), err
}

func inspectAll[T any](ctx context.Context, m *Machine, kind string, options ...string) (list []T, err error) {
	for range 3 { // one may be removed between the two commands
		var names []byte
		if names, err = m.Output(ctx, append([]string{"docker", kind, "ls", "--quiet"}, options...)...); err != nil {
			break
		}
		if list, err = inspect[T](ctx, m, kind, strings.Fields(string(names))); err == nil {
			break
		}
	}
	return list, err
}

func inspect[T any](ctx context.Context, m *Machine, kind string, names []string) (all []T, err error) {
	for part := range slices.Chunk(names, 500) { // a command's length is limited
		out, err := m.Output(ctx, append([]string{"docker", kind, "inspect", "--"}, part...)...)
		if err != nil {
			return nil, err
		}
		var list []T
		if json.Unmarshal(out, &list) != nil || len(list) != len(part) {
			return nil, m.garbled(out)
		}
		all = append(all, list...)
	}
	return all, nil
}
