// SPDX-License-Identifier: Apache-2.0

package compose

import (
	"context"
	"errors"
	"io/fs"
	"maps"
	"math"
	"slices"
	"strconv"
	"strings"

	"github.com/compose-spec/compose-go/v2/types"

	"tandem/internal/base/textfile"
	"tandem/internal/image"
)

// adapt changes what the guest needs in another form, mostly because Debian's Compose is older than the user's. The rehearsal judges the result.
func (p *project) adapt(ctx context.Context) {
	all := p.AllServices()
	for _, name := range sorted(all) {
		s, model := all[name], reach(p.model, "services", name)
		p.adaptEnvironment(ctx, s, model)
		p.adaptLabels(ctx, s, model)
		if policy, _, _ := s.GetPullPolicy(); policy == types.PullPolicyRefresh || s.PullPolicy == types.PullPolicyRefresh {
			p.drop("services", name, "pull_policy")
		}
		for _, network := range sorted(s.Networks) {
			p.drop("services", name, "networks", network, "interface_name")
			p.drop("services", name, "networks", network, "gw_priority")
		}
	}
	for _, name := range p.NetworkNames() {
		if parent := p.Networks[name].DriverOpts["parent"]; guestCard(parent) != parent {
			p.warn(p.at("networks", name, "driver_opts", "parent"), "the guest has no card %s, so the network uses %s", parent, guestCard(parent))
			reach(p.changes, "networks", name, "driver_opts")["parent"] = guestCard(parent)
		}
	}
	for kind, value := range map[string]string{"secrets": types.SecretConfigXValue, "configs": "content"} {
		for name := range peek(p.model, kind) {
			if variable, ok := peek(p.model, kind, name)["environment"].(string); ok {
				p.env.get(variable)
				delete(peek(p.model, kind, name), value) // which compose-go has filled in
			}
		}
	}
	for _, name := range p.ServiceNames() {
		p.adaptGuest(p.Services[name])
	}
	p.merged = p.merged || p.env.usesLogin() || len(p.documents) > 2
}

// drop removes a key that a service can run without.
func (p *project) drop(keys ...string) {
	if o, key := peek(p.model, keys[:len(keys)-1]...), keys[len(keys)-1]; o[key] != nil {
		p.warn(p.at(keys...), "%s: %v is left out, because the guest's Compose is too old for it", key, o[key])
		delete(o, key)
		p.merged = true
	}
}

// guestCard replaces the name of a host's network card, and keeps its VLAN.
func guestCard(name string) string {
	if card, _, _ := strings.Cut(name, "."); card != "" && !strings.HasPrefix(card, "eth") {
		return "eth0" + name[len(card):]
	}
	return name
}

// adaptEnvironment finds the shell's variables that a service takes, and replaces the files that have a format by their values.
func (p *project) adaptEnvironment(ctx context.Context, s types.ServiceConfig, model object) {
	values := types.Mapping{}
	for i, f := range s.EnvFiles {
		p.readValues(ctx, values, f, "services", s.Name, "env_file", strconv.Itoa(i))
	}
	for _, name := range sorted(s.Environment) {
		value := s.Environment[name]
		if value == nil {
			continue
		}
		if values[name] = *value; *value == p.env.shell[name] && !p.assigns(s.Name, name) {
			p.env.get(name)
		}
	}
	if slices.ContainsFunc(s.EnvFiles, func(f types.EnvFile) bool { return f.Format != "" }) {
		p.warn(p.at("services", s.Name, "env_file"), "the guest's Compose is too old for format: raw, so the values are written into environment")
		model["environment"], p.merged = values, true
		delete(model, "env_file")
	}
}

// assigns reports whether the last file that gives a service an environment has a value for a variable, and not only its name.
func (list documents) assigns(service, name string) bool {
	for _, d := range slices.Backward(list) {
		switch env := peek(d.values, "services", service)["environment"].(type) {
		case object:
			return env[name] != nil
		case []any:
			return slices.ContainsFunc(env, func(v any) bool { text, _ := v.(string); return strings.HasPrefix(text, name+"=") })
		}
	}
	return false
}

func (p *project) adaptLabels(ctx context.Context, s types.ServiceConfig, model object) {
	if len(s.LabelFiles) == 0 {
		return
	}
	values := types.Mapping{}
	for _, file := range s.LabelFiles {
		p.readValues(ctx, values, types.EnvFile{Path: file, Required: true}, "services", s.Name, "label_file")
	}
	maps.Copy(values, s.Labels)
	p.warn(p.at("services", s.Name, "label_file"), "the guest's Compose is too old for label_file, so the values are written into labels")
	model["labels"], p.merged = values, true
	delete(model, "label_file")
}

// readValues adds the values of a file, which a service names at some keys.
func (p *project) readValues(ctx context.Context, values types.Mapping, f types.EnvFile, keys ...string) {
	if p.err != nil {
		return
	}
	raw, err := p.from.ReadFile(ctx, p.resolve(f.Path))
	if _, enabled := p.Services[keys[1]]; errors.Is(err, fs.ErrNotExist) && (!enabled || !bool(f.Required)) {
		return
	}
	if err != nil {
		p.refuse(p.at(keys...), "%s: %v: create it, or correct the path", f.Path, err)
	}
	if f.Format == "" {
		more, err := p.effort.variables(string(textfile.Text(raw)), func(name string) (string, bool) {
			if value, ok := values[name]; ok {
				return value, true
			}
			return p.env.lookup(name)
		})
		if maps.Copy(values, more); err != nil {
			p.refuse(f.Path, "%v: correct the file", err)
		}
		return
	}
	if !p.effort.spend(fileCost + len(raw)) {
		p.refuse(f.Path, "%v: correct the file", errVariables)
	}
	for line := range strings.Lines(string(textfile.Text(raw))) {
		name, value, ok := strings.Cut(strings.TrimLeft(strings.TrimRight(line, "\r\n"), " \t"), "=")
		if !ok {
			value, ok = p.env.lookup(name)
		}
		if ok && !strings.HasPrefix(name, "#") {
			values[name] = value
		}
	}
}

// adaptGuest makes the guest fit a service.
func (p *project) adaptGuest(s types.ServiceConfig) {
	cpus := float64(s.CPUS) // Docker refuses a limit above what the machine has
	if s.Deploy != nil && s.Deploy.Resources.Limits != nil {
		cpus = max(cpus, float64(s.Deploy.Resources.Limits.NanoCPUs))
	}
	for number := range strings.FieldsFuncSeq(s.CPUSet, func(r rune) bool { return r == ',' || r == '-' }) {
		n, _ := strconv.Atoi(number)
		cpus = max(cpus, float64(n+1))
	}
	if cpus > float64(max(1, p.cpus)) {
		p.cpus = int(min(math.Ceil(cpus), image.MaxCPUs))
		p.warn(p.at("services", s.Name), "%s starts only with %d or more CPUs, so a VM gets that many by default: remove its limit of cpus to use fewer", s.Name, p.cpus)
	}
	for i, port := range s.Ports {
		where := p.at("services", s.Name, "ports", strconv.Itoa(i))
		if port.Published == "22" && port.Protocol == "tcp" {
			p.hasSSH = true
			p.warn(where, "%s takes port 22, so the guest's own ssh server gets another: log in with tandem ssh --port %s", s.Name, otherSSHPort)
		}
		if !slices.Contains([]string{"", "0.0.0.0", "::", "::1"}, port.HostIP) && !strings.HasPrefix(port.HostIP, "127.") {
			p.warn(where, "%s starts only if the guest has the address %s: give the VM that address, or take it out of the port", s.Name, port.HostIP)
		}
	}
}
