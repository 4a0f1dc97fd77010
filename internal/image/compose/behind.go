// SPDX-License-Identifier: Apache-2.0

package compose

import (
	"context"
	"encoding/json"
	"net/netip"
	"path"
	"regexp"
	"slices"
	"strings"

	"github.com/compose-spec/compose-go/v2/types"

	"tandem/internal/image/origin"
)

var (
	// guestsSockets are served in the guest too.
	guestsSockets = regexp.MustCompile(`^/dev/log$|^/(var/)?run(/(docker(\.sock)?|containerd|systemd|udev|log|lock|utmp|xtables\.lock|user/\d+/docker\.sock)(/.*)?)?$`)
	// harmlessSettings of daemon.json concern only the old machine, or show in the containers and networks.
	harmlessSettings = regexp.MustCompile(`^(data-root|storage-\w+|log-\w+|debug|features|builder|experimental|live-restore|exec-opts|bip|default-(address-pools|ulimits|shm-size))$`)
	// renewers are the programs that renew the certificates in a directory of some name.
	renewers = map[string]string{"letsencrypt": "certbot", "acme.sh": "acme.sh", "dehydrated": "dehydrated", "lego": "lego"}
)

// listLeftBehind names what the stack has or relies on, and the guest does not get.
func (b *build) listLeftBehind(ctx context.Context) {
	p := b.project
	for _, name := range p.ServiceNames() {
		b.listServiceNeeds(p.Services[name])
	}
	if !b.stack.rules {
		return
	}
	b.listContainers()
	b.listVolumes()
	b.listSockets(ctx)
	b.listDaemonSettings(ctx)
	jobs, err := p.from.Jobs(ctx)
	if err != nil {
		p.warn(p.from.Name, "its jobs can't be read (%v): look there for those of cron and systemd that the stack needs", err)
	}
	for _, j := range jobs {
		if what := b.touchedBy(j); what != "" {
			b.listJob(ctx, job{Job: j, file: j.Path, starts: b.isStartedBy(slices.Concat(j.Words, j.Script))}, what)
		}
	}
}

// listJob names a job and what it does with the stack.
func (b *build) listJob(ctx context.Context, j job, what string) {
	p := b.project
	if j.isUnit() {
		if err := j.readUnit(ctx, p.from); err != nil && j.starts && b.opt.WithData {
			p.refuse(p.from.Name, "%v, so it is not known what it does when the stack stops: be root there, or a user with sudo", err)
		}
	}
	b.stack.jobs = append(b.stack.jobs, j)
	if !j.starts {
		p.warn(p.from.Name, "the job %s stays there, and %s: set it up in the guest if you still need it", j.file, what)
		return
	}
	p.warn(p.from.Name, "the job %s stays there, and can start the stack: the guest starts it by itself, so set up in the guest only what else that job does", j.file)
	if b.opt.WithData {
		b.guardStop(j)
	}
}

func (b *build) listServiceNeeds(s types.ServiceConfig) {
	p := b.project
	if s.Build != nil && !strings.Contains(s.Build.Context, ":") {
		if _, isCopied := b.data.guestPath(p.resolve(s.Build.Context)); !isCopied {
			p.row("build context "+s.Build.Context, "is not copied, so the guest can't build the image of %s again", s.Name)
		}
	}
	if len(b.stack.moved[s.Name]) == 0 {
		return
	}
	for _, host := range sorted(s.ExtraHosts) {
		if slices.Contains(s.ExtraHosts[host], "host-gateway") {
			p.warn(p.at("services", s.Name, "extra_hosts"), "%s reaches the programs of %s as %s, which will be the guest: they stay behind", s.Name, p.from.Name, host)
		}
	}
	b.listOldAddresses(s)
	for _, port := range s.Ports {
		if strings.HasPrefix(port.HostIP, "127.") || port.HostIP == "::1" {
			p.row("port "+port.Published, "stays on %s, so a proxy or another program of %s can't reach it in the guest", port.HostIP, p.from.Name)
		}
	}
}

// listOldAddresses names the settings that have an address of the old machine: the one that ssh was given, or one that a port is published on.
// It prints no value of a variable, which may hold a password.
func (b *build) listOldAddresses(s types.ServiceConfig) {
	p := b.project
	addresses := map[string]bool{p.from.Name: true}
	for _, other := range p.Services {
		for _, port := range other.Ports {
			addresses[port.HostIP] = true
		}
	}
	for _, address := range sorted(addresses) {
		if ip, err := netip.ParseAddr(address); err != nil || !ip.IsGlobalUnicast() {
			continue
		}
		var keys []string
		mention := regexp.MustCompile(`(^|[^\w.])` + regexp.QuoteMeta(address) + `($|[^\w.])`)
		for _, name := range sorted(s.Environment) {
			if value := s.Environment[name]; value != nil && mention.MatchString(*value) {
				keys = append(keys, "the variable "+name)
			}
		}
		for _, host := range sorted(s.ExtraHosts) {
			if slices.Contains(s.ExtraHosts[host], address) {
				keys = append(keys, "the extra host "+host)
			}
		}
		if len(keys) > 0 {
			p.warn(p.at("services", s.Name), "%s has the old machine's address %s in %s: change it in the guest if it means the stack, unless the VM takes that address over",
				s.Name, address, strings.Join(keys, ", "))
		}
	}
}

// listContainers names the other containers that have to do with the stack.
func (b *build) listContainers() {
	p, s := b.project, b.stack
	for _, c := range s.all {
		switch tie := b.tie(c); {
		case s.isMoved(c):
		case c.Label("project") == p.Name && !c.State.Running:
			p.row("container "+c.String(), "does not run, and stays on %s with its own files", p.from.Name)
		case p.owns(c):
			p.warn(p.from.Name, "%s doubles another container of its service, so it is stopped but not moved", c)
		case c.Label("project") == p.Name:
			p.warn(p.from.Name, "the container %s is no service of the project, so it is not stopped, and stays there with its own files", c)
		case tie != "":
			p.warn(p.from.Name, "the container %s stays there, and %s", c, tie)
		}
	}
}

// tie says what another container has to do with the stack, if anything.
func (b *build) tie(other origin.Container) string {
	for _, c := range b.stack.containers {
		for _, name := range sorted(other.NetworkSettings.Networks) {
			if _, shares := c.NetworkSettings.Networks[name]; shares && !isBuiltIn(name) {
				return "is on the network " + name
			}
		}
		if name, ok := strings.CutPrefix(other.HostConfig.NetworkMode, types.ContainerPrefix); ok && b.stack.container(name).ID == c.ID {
			return "uses the network of " + c.String()
		}
	}
	for _, m := range other.Mounts {
		for _, it := range b.data.with(copied) {
			if contains(it.path, m.Source) || contains(m.Source, it.path) && !systemPaths.MatchString(m.Source) {
				return "mounts " + it.name
			}
		}
		if path.Base(m.Source) == "docker.sock" && other.State.Running {
			return "has Docker's socket, through which it may serve or update the stack"
		}
	}
	return ""
}

// listVolumes names the project's volumes that neither its files nor its containers have any more.
func (b *build) listVolumes() {
	for _, v := range b.stack.volumes {
		isKnown := slices.ContainsFunc(b.project.VolumeNames(), func(key string) bool { return b.project.Volumes[key].Name == v.Name })
		if v.Labels["com.docker.compose.project"] == b.project.Name && !isKnown && !anonymousName.MatchString(v.Name) {
			b.project.row("volume "+v.Name, "is no longer in the project, and stays on %s", b.project.from.Name)
		}
	}
}

// listDaemonSettings names the settings of the old Docker that act on containers without showing in docker inspect.
func (b *build) listDaemonSettings(ctx context.Context) {
	const file = "/etc/docker/daemon.json"
	var settings object
	if text, err := b.project.from.ReadFile(ctx, file); err != nil || json.Unmarshal(text, &settings) != nil {
		return // Docker has its defaults
	}
	if keys := slices.DeleteFunc(sorted(settings), harmlessSettings.MatchString); len(keys) > 0 {
		b.project.warn(b.project.from.Name, "%s sets %s, and the guest's does not: add what you need there", file, strings.Join(keys, ", "))
	}
}

// listSockets names the mounts through which a container talks to a program of the old machine.
func (b *build) listSockets(ctx context.Context) {
	p := b.project
	sockets, err := p.from.Sockets(ctx)
	if err != nil {
		p.warn(p.from.Name, "its sockets can't be read (%v): look there for those that the stack mounts", err)
	}
	for _, it := range b.data.items {
		if !it.isMount || guestsSockets.MatchString(it.path) || it.path == "/" {
			continue
		}
		i := slices.IndexFunc(sockets, func(socket string) bool { return contains(it.path, socket) || contains(it.Real, socket) })
		switch {
		case i >= 0:
			p.warn(it.where, "%s is the socket of a program that stays on %s: install it in the guest, or reach it over the network", sockets[i], p.from.Name)
		case it.fate == guestsOwn && (it.Exists() || contains("/run", strings.TrimPrefix(it.path, "/var"))):
			p.warn(it.where, "%s is for sockets and the like of programs that stay on %s: install them in the guest, or reach them over the network", it.path, p.from.Name)
		}
	}
}

// touchedBy says what a job does with the stack, if anything.
func (b *build) touchedBy(j origin.Job) string {
	p, words := b.project, slices.Concat(j.Words, j.Script)
	places, named := []string{p.dir, p.realDir}, b.names()
	for _, it := range b.data.items {
		if it.fate != guestsOwn && it.path != "" {
			places = append(places, it.path)
		}
		if it.volume != nil {
			named = append(named, it.volume.Name)
		}
	}
	for _, place := range places {
		for _, dir := range sorted(renewers) {
			isRenewer := func(word string) bool { return strings.Contains(word, renewers[dir]) }
			if strings.Contains(strings.ReplaceAll(place, "/.", "/")+"/", "/"+dir+"/") && (isRenewer(j.Path) || slices.ContainsFunc(words, isRenewer)) {
				return "renews the certificates in " + place
			}
		}
		for i, word := range words {
			if namesPlace(word, place, i < len(j.Words)) {
				return "uses " + word
			}
		}
	}
	switch i := slices.IndexFunc(words, func(word string) bool { return slices.Contains(named, word) }); {
	case runsDocker(words) && i >= 0:
		return "uses " + words[i]
	case runsDocker(words) && hasAny(words, "prune") && hasAny(words, "system", "container", "volume"):
		return "prunes Docker, which can delete the stopped stack"
	}
	return ""
}

// names lists the words by which a job would name the stack to Docker.
func (b *build) names() []string {
	list := slices.DeleteFunc([]string{b.project.Name, path.Base(b.project.dir)}, func(name string) bool { return name == "docker" || name == "compose" })
	for _, c := range b.stack.containers {
		list = append(list, c.String())
	}
	return list
}

// isStartedBy is strict about the names, because the user is advised to turn such a job off. Another project may share the data, or lie below the directory.
func (b *build) isStartedBy(words []string) bool {
	isOurs := func(word string) bool {
		if word = path.Clean(word); path.Ext(word) != "" { // a Compose file or a script
			word = path.Dir(word)
		}
		_, rest, isInHome := strings.Cut(strings.NewReplacer("$HOME/", "~/", "%h/", "~/").Replace(word), "~/")
		return word == b.project.dir || word == b.project.realDir || isInHome && strings.HasSuffix(b.project.dir, "/"+rest)
	}
	isNamed := slices.ContainsFunc(words, isOurs) || hasAny(words, append(b.names(), b.project.dir)...)
	return isNamed && runsDocker(words) && hasAny(words, "up", "start", "restart")
}

// namesPlace reports whether a word of a job is a path in a place. A directory above it counts too, as in a backup, unless a script names it:
// those of packages name many.
func namesPlace(word, place string, orAbove bool) bool {
	for _, home := range []string{"~/", "$HOME/", "%h/"} {
		if rest, ok := strings.CutPrefix(word, home); ok {
			first, _, _ := strings.Cut(rest, "/")
			return first != "" && strings.Contains(place+"/", "/"+first+"/")
		}
	}
	if word = path.Clean(word); !path.IsAbs(word) {
		return false
	}
	isSystem := word == "/var/lib" || systemPaths.MatchString(word) && !contains("/var/lib/docker", word)
	return contains(place, word) || orAbove && contains(word, place) && !isSystem
}

func runsDocker(words []string) bool {
	return slices.ContainsFunc(words, func(word string) bool { return path.Base(word) == "docker" || path.Base(word) == "docker-compose" })
}

func hasAny(words []string, wanted ...string) bool {
	return slices.ContainsFunc(words, func(word string) bool { return slices.Contains(wanted, word) })
}
