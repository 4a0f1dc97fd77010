// SPDX-License-Identifier: Apache-2.0

package compose

import (
	"cmp"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/compose-spec/compose-go/v2/template"
	"github.com/compose-spec/compose-go/v2/types"
)

var (
	// guestDevices need no hardware.
	guestDevices   = regexp.MustCompile(`^/dev/(fuse|kmsg|log|net|net/tun|null|u?random|zero|full|loop-control|mqueue|hugepages|disk|shm(/.*)?)/?$`)
	guestPlatforms = regexp.MustCompile(`^(|linux|(linux/)?(amd64|x86[_-]64)(/v\d)?)$`)
	variableUse    = regexp.MustCompile(`\$\{?(\w+)`)
)

const noDevice = "a guest gets no device of a host, because that would not survive a failover: remove it, or reach it over the network, as with ser2net"

// check refuses hardware that a guest can't have, and warns of variables without a value.
func (p *project) check() {
	if len(p.Services) == 0 {
		p.refuse(p.at("services"), "no service would start: add one, or set COMPOSE_PROFILES in .env")
	}
	for _, name := range p.ServiceNames() {
		p.checkService(p.Services[name])
	}
	for _, d := range p.documents {
		p.checkVariables(d)
	}
}

func (p *project) checkService(s types.ServiceConfig) {
	at := func(keys ...string) string { return p.at(append([]string{"services", s.Name}, keys...)...) }
	switch {
	case !guestPlatforms.MatchString(s.Platform):
		p.refuse(at("platform"), "the guest can't run %s: choose linux/amd64", s.Platform)
	case len(s.Gpus) > 0:
		p.refuse(at("gpus"), noDevice)
	case s.Deploy != nil && s.Deploy.Resources.Reservations != nil && len(s.Deploy.Resources.Reservations.Devices) > 0:
		p.refuse(at("deploy", "resources", "reservations", "devices"), noDevice)
	}
	for i, d := range s.Devices {
		if !guestDevices.MatchString(d.Source) {
			p.refuse(at("devices", strconv.Itoa(i)), "%s: %s", d.Source, noDevice)
		}
	}
	unset := slices.DeleteFunc(sorted(s.Environment), func(name string) bool { return s.Environment[name] != nil })
	if len(unset) > 0 {
		p.warn(at("environment"), "neither .env nor the shell has a value for %s", strings.Join(unset, ", "))
	}
}

func (p *project) checkVariables(d *document) {
	variables := template.ExtractVariables(d.values, nil)
	firstLines := map[string]int{}
	for i, line := range strings.Split(string(d.text), "\n") {
		for _, use := range variableUse.FindAllStringSubmatch(line, -1) {
			firstLines[use[1]] = cmp.Or(firstLines[use[1]], i+1)
		}
	}
	for _, name := range sorted(variables) {
		where := fmt.Sprintf("%s:%d", d.name, cmp.Or(firstLines[name], 1))
		value, set := p.Environment[name]
		if shell := p.env.shell[name]; shell != "" && shell != value && name != "PWD" {
			p.warn(where, "the variable %s gets its value from .env, although the shell has another", name)
		} else if !set && variables[name].DefaultValue == "" {
			p.warn(where, "neither .env nor the shell has a value for %s", name)
		}
	}
}
