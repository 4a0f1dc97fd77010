// SPDX-License-Identifier: Apache-2.0

package compose

import (
	"cmp"
	"context"
	_ "embed"
	"errors"
	"fmt"
	"path"
	"slices"

	"github.com/compose-spec/compose-go/v2/types"

	"tandem/internal/image/debian"
	"tandem/internal/image/origin"
)

//go:embed rehearsal.sh
var rehearsalStart string

const idleFile = "/.rehearsal/idle.yaml"

// idle replaces a service's program, which should not run without its data.
var idle = object{
	"entrypoint": []string{"/.tandem/busybox", "sleep", "9999999"}, "command": []string{}, "working_dir": "/",
	"volumes": []string{"/usr/bin/busybox:/.tandem/busybox:ro"}, "healthcheck": object{"disable": true},
}

// rehearse lets the guest's own Compose and Docker judge the project.
func (b *build) rehearse(ctx context.Context, site *debian.Site) error {
	p, services := b.project, object{}
	p.note("checking the project with the guest's Docker, in a temporary VM")
	for name := range p.Services {
		services[name] = idle
	}
	output, err := site.Rehearse(ctx, func(r *debian.Rootfs) error {
		text, err := marshal(object{"services": services})
		r.File(idleFile, 0o600, text)
		r.File(debian.RehearsalScript, 0o700, b.rehearsalScript())
		return cmp.Or(err, b.data.copyOutline(ctx, r), p.write(r))
	})
	if said, ok := errors.AsType[debian.RehearsalError](err); ok {
		return fmt.Errorf("%s: the guest's Docker refuses the project: %.600s: correct that, or add --skip-check to do so in the guest", p.at(), origin.OneLine(string(said)))
	}
	if err != nil {
		return fmt.Errorf("check the project: %w", err)
	}
	return b.compare(output)
}

func (b *build) rehearsalScript() string {
	script := rehearsalStart
	add := func(words ...string) { script += origin.Quote(words...) + "\n" }
	for _, it := range b.data.with(guestsOwn) { // systemd would have made it
		script += fmt.Sprintf("[ -e %s ] || mkdir -p %[1]s 2>/dev/null\n", origin.Quote(it.guest))
	}
	for _, it := range b.data.with(elsewhere) { // without its server
		add("step", "docker", "volume", "create", "--driver", cmp.Or(it.volume.Driver, "local"), it.volume.Name)
	}
	add("step", externals)
	compares := len(b.stack.moved) > 0
	if compares {
		add("step", "docker", "compose", "create", "--pull", "never", "--no-build")
		add("inspect")
	}
	add("step", "docker", "compose", "-f", mainName, "-f", overrideName, "-f", idleFile, "create", "--pull", "never", "--no-build")
	for _, name := range slices.Concat(b.project.stages()...) {
		if b.startsAlone(b.project.Services[name]) {
			add("start", name)
		}
	}
	if compares {
		add("cat", "/run/inspected")
	}
	return script
}

// startsAlone reports whether a container can start without the network, systemd and its data. The others are only created.
func (b *build) startsAlone(s types.ServiceConfig) bool {
	logsElsewhere := s.Logging != nil && !slices.Contains([]string{"", "json-file", "local", "none"}, s.Logging.Driver)
	lacksPath := slices.ContainsFunc(b.data.with(empty), func(it *item) bool { return it.service == s.Name && path.IsAbs(it.written) })
	if logsElsewhere || lacksPath || s.GetScale() == 0 || b.project.off[s.Name] || needsMountPoint(s) {
		return false
	}
	for name, other := range b.project.Services {
		joins := slices.Contains([]string{s.NetworkMode, s.Ipc, s.Pid}, types.ServicePrefix+name)
		if joins && !b.startsAlone(other) {
			return false
		}
	}
	return true
}

// needsMountPoint reports whether a service needs a directory in its data that Docker can't make.
func needsMountPoint(s types.ServiceConfig) bool {
	return slices.ContainsFunc(s.Volumes, func(outer types.ServiceVolumeConfig) bool {
		return outer.Volume != nil && outer.Volume.Subpath != "" || outer.ReadOnly && slices.ContainsFunc(s.Volumes, func(v types.ServiceVolumeConfig) bool {
			return v.Target != outer.Target && contains(path.Clean(outer.Target), v.Target)
		})
	})
}
