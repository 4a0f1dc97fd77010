// SPDX-License-Identifier: Apache-2.0

package compose

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"os"
	"path"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/compose-spec/compose-go/v2/template"
	"github.com/compose-spec/compose-go/v2/types"

	"tandem/internal/image/internal/fileio"
)

var errBuild = errors.New("tandem builds no container images: name it with image:, build it, and give the file from docker save with --load")

var (
	// newerKeys are those of a service that Debian's Compose 2.26 does not follow.
	newerKeys = []string{"label_file", "models", "post_start", "pre_start", "pre_stop", "provider", "use_api_socket"}
	// guestDevices need no hardware.
	guestDevices = []string{"/dev/fuse", "/dev/kmsg", "/dev/log", "/dev/net", "/dev/net/tun", "/dev/null", "/dev/random", "/dev/shm", "/dev/urandom", "/dev/zero"}
	// guestPaths are mounted for what any system has there.
	guestPaths = regexp.MustCompile(`^/(|etc/localtime|proc|sys|run|var/run|var/log|var/lib/docker|lib/modules)(/|$)`)
)

const (
	noDevice  = "a guest gets no device of a host, because that would not survive a failover: remove it, or reach it over the network, as with ser2net"
	otherFile = "only one Compose file is read: merge them into a new one with docker compose config --no-path-resolution"
)

func (p *project) refuse(where, format string, args ...any) {
	p.err = cmp.Or(p.err, fmt.Errorf("%s: %s", where, fmt.Sprintf(format, args...)))
}

func (p *project) warn(where, format string, args ...any) {
	p.progress.Note(fmt.Sprintf("warning: %s: %s", where, fmt.Sprintf(format, args...)))
}

func sorted[V any](m map[string]V) []string { return slices.Sorted(maps.Keys(m)) }

// checkText finds what no longer shows once the file is loaded.
func (p *project) checkText(values map[string]any, env types.Mapping) {
	if values["include"] != nil {
		p.refuse(p.at("include"), otherFile)
	}
	if env["COMPOSE_FILE"] != "" {
		p.refuse("COMPOSE_FILE in .env", otherFile)
	}
	for _, ext := range []string{".yaml", ".yml"} {
		override := strings.TrimSuffix(p.file, filepath.Ext(p.file)) + ".override" + ext
		if _, err := os.Stat(override); err == nil {
			p.refuse(override, otherFile)
		}
	}
	services, _ := values["services"].(map[string]any)
	for _, name := range sorted(services) {
		s, _ := services[name].(map[string]any)
		if extends, _ := s["extends"].(map[string]any); extends["file"] != nil {
			p.refuse(p.at("services", name, "extends"), otherFile)
		}
		for _, key := range newerKeys {
			if s[key] != nil {
				p.refuse(p.at("services", name, key), "Debian's Compose does not support %s: remove it", key)
			}
		}
	}
	variables := template.ExtractVariables(values, nil)
	for _, name := range sorted(variables) {
		if _, set := env[name]; set || name == "COMPOSE_PROJECT_NAME" {
			continue
		}
		before := regexp.MustCompile(`\$\{?`+regexp.QuoteMeta(name)+`\b`).Split(string(p.text), 2)[0]
		where := fmt.Sprintf("%s:%d", p.file, 1+strings.Count(before, "\n"))
		if v := variables[name]; v.Required || v.DefaultValue == "" && os.Getenv(name) != "" {
			p.refuse(where, "the guest would not have the variable %s: set it in .env, beside the Compose file", name)
		} else if v.DefaultValue == "" || os.Getenv(name) != "" {
			p.warn(where, "the variable %s is not in .env, so it is not set in the guest", name)
		}
	}
}

// check refuses what can't work in a guest, and collects the paths to copy.
func (p *project) check() {
	if len(p.Services) == 0 {
		p.refuse(p.at("services"), "no service would start: add one, or set COMPOSE_PROFILES in .env")
	}
	for _, name := range p.ServiceNames() {
		p.checkService(p.Services[name])
	}
	used := p.WithoutUnnecessaryResources()
	resource := func(kind, name string, external types.External, file string) {
		if external {
			p.refuse(p.at(kind, name, "external"), "%s is external, and a new guest does not have it: remove external", name)
		}
		if file != "" {
			p.need(p.at(kind, name, "file"), file, true)
		}
	}
	for _, name := range sorted(used.Networks) {
		resource("networks", name, p.Networks[name].External, "")
		if parent := p.Networks[name].DriverOpts["parent"]; parent != "" && !strings.HasPrefix(parent, "eth") {
			p.refuse(p.at("networks", name, "driver_opts", "parent"), "the guest has no card %s: its first one is eth0", parent)
		}
	}
	for _, name := range sorted(used.Volumes) {
		resource("volumes", name, p.Volumes[name].External, "")
		if o := p.Volumes[name].DriverOpts; strings.Contains(o["o"], "bind") || strings.HasPrefix(o["device"], "/dev/") {
			p.need(p.at("volumes", name, "driver_opts", "device"), o["device"], true)
		}
	}
	for _, name := range sorted(used.Secrets) {
		resource("secrets", name, p.Secrets[name].External, p.Secrets[name].File)
	}
	for _, name := range sorted(used.Configs) {
		resource("configs", name, p.Configs[name].External, p.Configs[name].File)
	}
	slices.Sort(p.paths)
	p.paths = slices.Compact(p.paths)
}

func (p *project) checkService(s types.ServiceConfig) {
	at := func(keys ...string) string { return p.at(append([]string{"services", s.Name}, keys...)...) }
	switch {
	case s.Image == "":
		p.refuse(at("build"), "%v", errBuild)
	case strings.Contains(s.Image, "@"):
		p.refuse(at("image"), "Docker finds an image by its digest only if it has pulled it itself: name it by a tag alone")
	case s.Platform != "" && !slices.Contains([]string{"linux", "linux/amd64", "linux/x86_64"}, s.Platform):
		p.refuse(at("platform"), "the guest can't run %s: choose linux/amd64", s.Platform)
	case s.Runtime != "" && s.Runtime != "runc":
		p.refuse(at("runtime"), "the guest has only the runtime runc: remove this line")
	case len(s.Gpus) > 0:
		p.refuse(at("gpus"), noDevice)
	case s.Deploy != nil && s.Deploy.Resources.Reservations != nil && len(s.Deploy.Resources.Reservations.Devices) > 0:
		p.refuse(at("deploy", "resources", "reservations", "devices"), noDevice)
	}
	for i, d := range s.Devices {
		if !slices.Contains(guestDevices, d.Source) {
			p.refuse(at("devices", strconv.Itoa(i)), "%s: %s", d.Source, noDevice)
		}
	}
	for i, v := range s.Volumes {
		if v.Type == types.VolumeTypeBind {
			p.need(at("volumes", strconv.Itoa(i)), v.Source, v.Bind == nil || !bool(v.Bind.CreateHostPath))
		}
	}
	for i, f := range s.EnvFiles {
		p.need(at("env_file", strconv.Itoa(i)), f.Path, bool(f.Required))
	}
	for i, port := range s.Ports {
		if port.Published == "22" && port.Protocol == "tcp" {
			p.refuse(at("ports", strconv.Itoa(i)), "port 22 is that of the guest's own ssh server: publish another, such as 2222")
		}
	}
}

// need notes a path that the project reads or mounts. Docker makes a directory for one that is missing and not required.
func (p *project) need(where, name string, required bool) {
	name = path.Clean(name)
	if rest, ok := strings.CutPrefix(name+"/", guestDir+"/"); ok { // by $PWD
		name = path.Clean(rest)
	}
	switch {
	case guestPaths.MatchString(name), slices.Contains(guestDevices, name):
	case strings.HasPrefix(name+"/", "/dev/"):
		p.refuse(where, "%s: %s", name, noDevice)
	case path.IsAbs(name) && !required:
		p.warn(where, "%s is a path in the guest, and nothing is copied to it from this host", name)
	case !filepath.IsLocal(name) || strings.HasPrefix(name, "~"):
		p.refuse(where, "%s is outside the Compose file's directory, so the guest would not have it: move it there, and write ./%s", name, path.Base(name))
	default:
		if _, err := os.Stat(filepath.Join(p.dir, name)); err == nil {
			p.paths = append(p.paths, name)
		} else if required || !errors.Is(err, os.ErrNotExist) {
			p.refuse(where, "%s: %v: create it, or correct the path", name, fileio.Why(err))
		}
	}
}
