// SPDX-License-Identifier: Apache-2.0

package origin

import (
	"cmp"
	"context"
	"encoding/json"
	"slices"
	"strings"
	"time"
)

// Facts are all that docker inspect says of an object, including the fields that only another release of Docker knows.
type Facts map[string]any

// Get returns the value at a path such as Config.User, or nil.
func (f Facts) Get(path string) any {
	var v any = map[string]any(f)
	for key := range strings.SplitSeq(path, ".") {
		o, _ := v.(map[string]any)
		v = o[key]
	}
	return v
}

// Container is what docker inspect says of one.
type Container struct {
	Facts                         `json:"-"`
	ID, Name, Image, HostnamePath string
	State                         struct {
		Running, Paused       bool
		ExitCode, Pid         int
		StartedAt, FinishedAt time.Time
	}
	Config     Config
	HostConfig struct {
		RestartPolicy RestartPolicy
		NetworkMode   string
		PortBindings  map[string][]struct{ HostIP, HostPort string }
		Tmpfs         map[string]string
		ExtraHosts    []string
		VolumesFrom   []string
		Mounts        []struct {
			Target string
			MountOptions
		}
	}
	Mounts          []Mount
	NetworkSettings struct{ Networks map[string]Endpoint }
}

// Config is the part of a Container for which its Image has defaults.
type Config struct {
	Image, Hostname, MacAddress string
	Env, Cmd, Entrypoint        []string
	Labels                      map[string]string
	ExposedPorts, Volumes       map[string]struct{}
	Healthcheck                 Healthcheck
	StopTimeout                 *int // in seconds
}

// Healthcheck is how Docker tests a Container.
type Healthcheck struct {
	Test                                          []string
	Interval, Timeout, StartPeriod, StartInterval time.Duration
	Retries                                       uint64
}

// RestartPolicy says when Docker starts a Container again.
type RestartPolicy struct {
	Name              string
	MaximumRetryCount int
}

// Mount is a volume or a bind mount of a Container.
type Mount struct {
	Type, Name, Source, Destination, Propagation string
	RW                                           bool
}

// MountOptions are what a client has asked for, beyond a Mount's source.
type MountOptions struct {
	VolumeOptions struct{ Subpath string }
	TmpfsOptions  struct{ SizeBytes, Mode int64 }
}

// Endpoint is a Container's place on a Network.
type Endpoint struct {
	Aliases               []string
	IPAddress, MacAddress string
	IPAMConfig            struct {
		IPv4Address, IPv6Address string
		LinkLocalIPs             []string
	}
}

// Label returns a label that Compose has given the container.
func (c Container) Label(name string) string { return c.Config.Labels["com.docker.compose."+name] }

func (c Container) String() string { return OneLine(strings.TrimPrefix(c.Name, "/")) }

// Volume is what docker inspect says of one.
type Volume struct {
	Facts                    `json:"-"`
	Name, Driver, Mountpoint string
	Options, Labels          map[string]string
}

// Network is what docker inspect says of one.
type Network struct {
	Facts                `json:"-"`
	ID, Name, Driver     string
	Internal, EnableIPv6 bool
	Options, Labels      map[string]string
	IPAM                 struct{ Config []Subnet }
}

// Subnet is a range of a Network's addresses.
type Subnet struct {
	Subnet, IPRange, Gateway string
	AuxiliaryAddresses       map[string]string
}

// Image is what docker inspect says of one.
type Image struct {
	Facts            `json:"-"`
	ID, Architecture string
	Size             int64
	Config           Config
	RootFS           struct{ Layers []string }
}

func (f *Facts) set(all Facts) { *f = all }

// inspected is a pointer to one of the types above.
type inspected[T any] interface {
	*T
	set(Facts)
}

// Decode reads the output of docker inspect.
func Decode[T any, P inspected[T]](text []byte) (list []T, err error) {
	var facts []Facts
	if err := cmp.Or(json.Unmarshal(text, &list), json.Unmarshal(text, &facts)); err != nil {
		return nil, err
	}
	for i := range list {
		P(&list[i]).set(facts[i])
	}
	return list, nil
}

// Containers lists all containers, also those that have stopped. The newest comes first.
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

// EndedByItself reports whether it is certain that nobody has stopped a container. Only Docker's own record of the container says that.
func (m *Machine) EndedByItself(ctx context.Context, c Container) bool {
	var record struct{ HasBeenManuallyStopped bool }
	text, err := m.ReadFile(ctx, m.Resolve("/", c.HostnamePath+"/../config.v2.json"))
	return err == nil && json.Unmarshal(text, &record) == nil && !record.HasBeenManuallyStopped
}

func inspectAll[T any, P inspected[T]](ctx context.Context, m *Machine, kind string, options ...string) (list []T, err error) {
	for range 3 { // one may be removed between the two commands
		var names []byte
		if names, err = m.Output(ctx, append([]string{"docker", kind, "ls", "--quiet"}, options...)...); err != nil {
			break
		}
		if list, err = inspect[T, P](ctx, m, kind, strings.Fields(string(names))); err == nil {
			break
		}
	}
	return list, err
}

func inspect[T any, P inspected[T]](ctx context.Context, m *Machine, kind string, names []string) (all []T, err error) {
	for part := range slices.Chunk(names, 500) { // a command's length is limited
		out, err := m.Output(ctx, append([]string{"docker", kind, "inspect", "--"}, part...)...)
		if err != nil {
			return nil, err
		}
		list, err := Decode[T, P](out)
		if err != nil || len(list) != len(part) {
			return nil, m.garbled(out)
		}
		all = append(all, list...)
	}
	return all, nil
}
