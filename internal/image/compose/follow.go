// SPDX-License-Identifier: Apache-2.0

package compose

import (
	"cmp"
	"context"
	"maps"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/compose-spec/compose-go/v2/types"

	"tandem/internal/image/origin"
)

const (
	offProfile = "stays-off" // of the services that the guest does not start

	stopSlack = time.Minute // that the stop of a whole stack may take, beyond its containers' grace periods
	signalled = 128         // is added to the number of a signal in an exit code
)

// follow makes a project say what its containers are: the shell that started them is gone, and the files may have been edited since.
func (s *stack) follow(ctx context.Context, p *project) error {
	if !s.rules {
		return nil
	}
	services := s.services(p)
	for _, c := range s.all {
		if _, ok := services[c.Label("service")]; ok && c.Label("project") == p.Name && !isOneOff(c) {
			s.containers = append(s.containers, c)
		}
	}
	if len(s.containers) == 0 {
		return p.override(ctx, s.followResources(p, object{}))
	}
	if s.active = running(s.containers); len(s.active) == 0 {
		s.active = s.ranLast(ctx, p.from)
		p.warn(p.from.Name, "%s is stopped, so the guest starts what seems to have run last (%s): if that is wrong, start the right services there, and build again", p.Name, names(s.active))
	}
	kept := object{}
	s.moved = map[string][]origin.Container{}
	for _, name := range sorted(services) {
		if list := s.choose(name); len(list) > 0 {
			s.moved[name] = list
		}
	}
	for _, name := range sorted(s.moved) {
		s.followService(ctx, p, services[name], kept)
	}
	if err := cmp.Or(p.err, p.override(ctx, s.followResources(p, kept))); err != nil {
		return err
	}
	s.turnOff(p)
	return nil
}

// services returns those of the files, and an empty one for each that has been removed from them but still runs, or ran in a stack that is stopped.
func (s *stack) services(p *project) types.Services {
	own := slices.DeleteFunc(slices.Clone(s.all), func(c origin.Container) bool {
		dir := c.Label("project.working_dir")
		return c.Label("project") != p.Name || isOneOff(c) || !hasRun(c) || dir != p.dir && dir != p.realDir
	})
	if len(running(own)) > 0 {
		own = running(own)
	}
	services, known := maps.Clone(p.Services), p.AllServices()
	for _, c := range own {
		if name := c.Label("service"); known[name].Name == "" {
			services[name] = types.ServiceConfig{Name: name}
		}
	}
	return services
}

// ranLast returns the containers that ran until the whole stack was stopped. A job that has ended by itself is not among them, unless there is
// nothing else.
func (s *stack) ranLast(ctx context.Context, from *origin.Machine) []origin.Container {
	list := slices.DeleteFunc(slices.Clone(s.containers), func(c origin.Container) bool {
		return !hasRun(c) || c.State.ExitCode < signalled && !isServer(c) && from.EndedByItself(ctx, c)
	})
	if len(list) == 0 {
		list = slices.Clone(s.containers)
	}
	var last time.Time
	window := stopSlack
	for _, c := range list {
		if c.State.FinishedAt.After(last) {
			last = c.State.FinishedAt
		}
		window += time.Duration(*cmp.Or(c.Config.StopTimeout, new(10))) * time.Second
	}
	return slices.DeleteFunc(list, func(c origin.Container) bool { return last.Sub(c.State.FinishedAt) > window })
}

func names(list []origin.Container) string {
	var names []string
	for _, c := range list {
		names = append(names, c.String())
	}
	return strings.Join(names, ", ")
}

// choose returns the active containers of a service in the order of their numbers, or else the one that ran last.
func (s *stack) choose(service string) []origin.Container {
	isOther := func(c origin.Container) bool { return c.Label("service") != service }
	number := func(c origin.Container) int { n, _ := strconv.Atoi(c.Label("container-number")); return n }
	latest := func(a, b origin.Container) int { return b.State.StartedAt.Compare(a.State.StartedAt) }
	if list := slices.DeleteFunc(slices.Clone(s.active), isOther); len(list) > 0 {
		slices.SortStableFunc(list, func(a, b origin.Container) int { return cmp.Or(number(a)-number(b), latest(a, b)) })
		return slices.CompactFunc(list, func(a, b origin.Container) bool { return number(a) == number(b) }) // a failed recreation leaves two
	}
	list := slices.DeleteFunc(slices.Clone(s.containers), isOther)
	slices.SortStableFunc(list, latest)
	return list[:min(1, len(list))]
}

func (s *stack) followService(ctx context.Context, p *project, service types.ServiceConfig, kept object) {
	list, where := s.moved[service.Name], p.at("services", service.Name)
	first := s.newFollower(ctx, p, service, list[0], kept)
	keys := first.follow()
	for _, c := range list[1:] {
		other := s.newFollower(ctx, p, service, c, object{})
		if other.follow(); c.Image != first.c.Image || !same(other.kept, first.kept) {
			p.warn(where, "%s differs from %s, whose settings, mounts and image all containers of %s get", c, first.c, service.Name)
		}
	}
	if len(list) != service.GetScale() && (has(s.active, first.c) || service.GetScale() > 1) {
		first.kept["scale"], reach(first.kept, "deploy")["replicas"], keys = len(list), len(list), append(keys, "scale")
	}
	if _, known := p.Services[service.Name]; !known {
		first.kept["image"] = first.c.Config.Image
		p.warn(where, "the files no longer have %s, so the guest gets that service as %s has it", service.Name, first.c)
	} else if len(keys) > 0 {
		p.warn(where, "%s differs from the files, and the guest keeps what it has: %s", first.c, strings.Join(keys, ", "))
	}
	for _, key := range first.lost {
		p.warn(where, "%s differs from the files in %s, which the guest takes from the files", first.c, key)
	}
	if len(first.kept) > 0 {
		reach(kept, "services")[service.Name] = first.kept
	}
}

// turnOff keeps the guest from starting what does not run. A service gets a profile, so that it starts when the user names it. Compose
// refuses to depend on such a service, so one that another needs gets the scale 0.
func (s *stack) turnOff(p *project) {
	needed, awaited := map[string]bool{}, map[string]string{}
	for _, name := range slices.Backward(slices.Concat(p.stages()...)) {
		service, list := p.Services[name], s.moved[name]
		switch hasFinished := len(list) > 0 && hasRun(list[0]) && list[0].State.ExitCode == 0 && !isServer(list[0]); {
		case len(list) > 0 && has(s.active, list[0]):
			if list[0].State.Paused {
				p.warn(p.at("services", name), "%s is paused, and will run in the guest", list[0])
			}
		case service.GetScale() == 0:
			p.off[name] = true
		case awaited[name] != "" && hasFinished:
			p.row("service "+name, "runs once more, as at each docker compose up, because %s waits for it", awaited[name])
		case needed[name] || strings.Contains(p.env.get("COMPOSE_PROFILES"), "*"):
			changes := reach(p.changes, "services", name)
			changes["scale"], reach(changes, "deploy")["replicas"], service.Scale = 0, 0, new(0)
			p.Services[name], p.off[name] = service, true
			p.warn(p.at("services", name), "%s does not run, so it stays off in the guest until you remove its scale and replicas from %s", name, overrideName)
		default:
			reach(p.changes, "services", name)["profiles"], p.off[name] = replacement{[]string{offProfile}}, true
			p.row("service "+name, "does not run, so it stays off until you name it in docker compose up")
			continue
		}
		for other, how := range service.DependsOn {
			needed[other] = true
			sharesVolumes := slices.ContainsFunc(service.VolumesFrom, func(from string) bool { return strings.HasPrefix(from+":", other+":") })
			if !p.off[name] && (how.Condition == types.ServiceConditionCompletedSuccessfully || sharesVolumes) {
				awaited[other] = name
			}
		}
	}
}

// recreating begins the name of a container while Compose replaces another with it.
var recreating = regexp.MustCompile(`^[0-9a-f]{12}_`)

// guestName returns the name that a moved container has in the guest.
func (s *stack) guestName(c origin.Container) string {
	list := s.moved[c.Label("service")]
	if len(list) == 1 {
		return recreating.ReplaceAllString(c.String(), "")
	}
	return usualName(c, 1+slices.IndexFunc(list, func(other origin.Container) bool { return other.ID == c.ID }))
}

func usualName(c origin.Container, number int) string {
	return c.Label("project") + "-" + c.Label("service") + "-" + strconv.Itoa(number)
}

// followResources adds what the project's volumes and networks are. Compose uses one that exists, whatever the files say of it now.
func (s *stack) followResources(p *project, kept object) object {
	keep := func(kind, key string, files, actual object) {
		var keys []string
		for _, setting := range sorted(actual) {
			if !same(files[setting], actual[setting]) {
				reach(kept, kind, key)[setting], keys = replace(actual[setting]), append(keys, setting)
			}
		}
		if len(keys) > 0 {
			p.warn(p.at(kind, key), "%s differs from the files, and the guest keeps what it has: %s", files["name"], strings.Join(keys, ", "))
		}
	}
	for _, key := range p.VolumeNames() {
		v := p.Volumes[key]
		if old := s.volume(v.Name); old.Name != "" && !bool(v.External) {
			options := maps.Clone(v.DriverOpts)
			if isBind(options) && p.isPath(options["device"], old.Options["device"]) {
				options["device"] = old.Options["device"]
			}
			keep("volumes", key, object{"name": v.Name, "driver": cmp.Or(v.Driver, "local"), "driver_opts": options, "labels": usersLabels(v.Labels)},
				object{"driver": old.Driver, "driver_opts": old.Options, "labels": usersLabels(old.Labels)})
		}
	}
	for _, key := range p.NetworkNames() {
		n := p.Networks[key]
		if old := s.network(n.Name); old.Name != "" && !bool(n.External) {
			files, actual := describeNetwork(n, old)
			if keep("networks", key, files, actual); len(n.Ipam.Config) == 0 && len(old.IPAM.Config) > 0 { // the data may name the subnet that Docker chose
				reach(kept, "networks", key, "ipam")["config"] = pools(old)
			}
		}
	}
	return kept
}
