// SPDX-License-Identifier: Apache-2.0

package compose

import (
	"context"
	"slices"
	"strings"

	"github.com/compose-spec/compose-go/v2/types"

	"tandem/internal/image/origin"
)

// setting is a key of a service that Compose turns into one field of a container.
type setting struct {
	key, field string
	form       func(any) any // turns both values into the form that is compared and written; nil if they have it
	usual      []any         // what a container can have without the key, besides its image's value
	twin       string        // another place for the key, below deploy
	isFixed    bool          // it names hardware or a program of the old machine, so the guest can't keep it
}

// settings has the plain keys. The methods of follower handle those that need more.
var settings = []setting{
	{key: "annotations", field: "HostConfig.Annotations"},
	{key: "cap_add", field: "HostConfig.CapAdd", form: capabilities},
	{key: "cap_drop", field: "HostConfig.CapDrop", form: capabilities},
	{key: "cgroup", field: "HostConfig.CgroupnsMode", usual: []any{"private", "host"}},
	{key: "cgroup_parent", field: "HostConfig.CgroupParent"},
	{key: "cpu_period", field: "HostConfig.CpuPeriod"},
	{key: "cpu_quota", field: "HostConfig.CpuQuota"},
	{key: "cpu_shares", field: "HostConfig.CpuShares"},
	{key: "cpus", field: "HostConfig.NanoCpus", form: cpus, twin: "resources.limits.cpus"},
	{key: "cpuset", field: "HostConfig.CpusetCpus"},
	{key: "device_cgroup_rules", field: "HostConfig.DeviceCgroupRules"},
	{key: "devices", field: "HostConfig.Devices", form: devices, isFixed: true},
	{key: "dns", field: "HostConfig.Dns"},
	{key: "dns_opt", field: "HostConfig.DnsOptions"},
	{key: "dns_search", field: "HostConfig.DnsSearch"},
	{key: "domainname", field: "Config.Domainname"},
	{key: "extra_hosts", field: "HostConfig.ExtraHosts", form: hosts},
	{key: "gpus", field: "HostConfig.DeviceRequests", isFixed: true},
	{key: "group_add", field: "HostConfig.GroupAdd"},
	{key: "init", field: "HostConfig.Init"},
	{key: "mem_limit", field: "HostConfig.Memory", twin: "resources.limits.memory"},
	{key: "mem_reservation", field: "HostConfig.MemoryReservation", twin: "resources.reservations.memory"},
	{key: "oom_score_adj", field: "HostConfig.OomScoreAdj"},
	{key: "pids_limit", field: "HostConfig.PidsLimit", form: positive, twin: "resources.limits.pids"},
	{key: "privileged", field: "HostConfig.Privileged"},
	{key: "read_only", field: "HostConfig.ReadonlyRootfs"},
	{key: "runtime", field: "HostConfig.Runtime", usual: []any{"runc"}, isFixed: true},
	{key: "shm_size", field: "HostConfig.ShmSize", usual: []any{64 << 20}},
	{key: "stdin_open", field: "Config.OpenStdin"},
	{key: "stop_grace_period", field: "Config.StopTimeout", form: seconds},
	{key: "stop_signal", field: "Config.StopSignal"},
	{key: "storage_opt", field: "HostConfig.StorageOpt", isFixed: true},
	{key: "sysctls", field: "HostConfig.Sysctls", form: assignments},
	{key: "tmpfs", field: "HostConfig.Tmpfs", form: tmpfs},
	{key: "tty", field: "Config.Tty"},
	{key: "ulimits", field: "HostConfig.Ulimits", form: ulimits},
	{key: "user", field: "Config.User"},
	{key: "userns_mode", field: "HostConfig.UsernsMode"},
	{key: "uts", field: "HostConfig.UTSMode"},
	{key: "working_dir", field: "Config.WorkingDir", usual: []any{"/"}},
}

// follower compares a service with one of its containers, and writes what the files would have to say to make that container.
type follower struct {
	*project
	stack   *stack
	service types.ServiceConfig
	files   origin.Facts // the service again
	c       origin.Container
	image   origin.Image

	document object   // of which kept becomes a part; it gets the volumes and networks that the files lack
	kept     object   // the service's keys that differ
	details  []string // names, for people, of what is kept
	lost     []string // the keys that differ, and can't be kept
}

func (s *stack) newFollower(ctx context.Context, p *project, service types.ServiceConfig, c origin.Container, document object) *follower {
	f := &follower{project: p, stack: s, service: service, c: c, document: document, kept: object{}}
	f.files, _ = plain(service).(object)
	f.image, _ = p.from.Image(ctx, c.Image) // without it, the image's defaults are kept too
	f.followVariables(ctx)
	return f
}

// follow returns the names of what is kept.
func (f *follower) follow() []string {
	for _, s := range settings {
		f.followSetting(s)
	}
	for _, step := range []func(){f.followProgram, f.followNames, f.followPorts, f.followHealthcheck, f.followRestart, f.followLogging,
		f.followSecurity, f.followSharing, f.followMounts, f.followNetworks} {
		step()
	}
	return f.details
}

// keep gives a key the container's value, if the files have another.
func (f *follower) keep(key string, files, actual any) bool {
	differs := !same(files, actual)
	if differs {
		f.kept[key], f.details = replace(actual), append(f.details, key)
	}
	return differs
}

// replace returns what gives a key a value in a later document.
func replace(value any) replacement {
	if same(value, nil) {
		return replacement{}
	}
	return replacement{value}
}

func (f *follower) followSetting(s setting) {
	form := s.form
	if form == nil {
		form = whole
	}
	files, actual := f.files[s.key], form(f.c.Get(s.field))
	twin := f.files.Get("deploy." + s.twin)
	if twin != nil {
		files = twin
	}
	isUsual := slices.ContainsFunc(append([]any{f.image.Get(s.field)}, s.usual...), func(v any) bool { return v != nil && same(v, actual) })
	switch {
	case same(form(files), actual), files == nil && isUsual:
		return
	case s.isFixed:
		f.lost = append(f.lost, s.key)
		return
	case same(f.image.Get(s.field), actual): // a later image may have another
		actual = nil
	}
	f.kept[s.key], f.details = replace(actual), append(f.details, s.key)
	if twin != nil {
		keys := strings.Split("deploy."+s.twin, ".")
		reach(f.kept, keys[:len(keys)-1]...)[keys[len(keys)-1]] = replacement{}
	}
}
