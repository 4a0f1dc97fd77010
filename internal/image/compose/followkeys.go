// SPDX-License-Identifier: Apache-2.0

package compose

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/compose-spec/compose-go/v2/types"

	"tandem/internal/image/origin"
)

// This file follows the keys of a service that are more than one field of a container.

// followVariables compares the environment and the labels, which both add to the image's.
func (f *follower) followVariables(ctx context.Context) {
	env, labels := types.Mapping{}, types.Mapping{}
	for i, file := range f.service.EnvFiles {
		file.Required = false // if it is gone, its values are kept instead
		f.readValues(ctx, env, file, "services", f.service.Name, "env_file", strconv.Itoa(i))
	}
	for _, file := range f.service.LabelFiles {
		f.readValues(ctx, labels, types.EnvFile{Path: file}, "services", f.service.Name, "label_file")
	}
	inherited := variables(f.image.Config.Env)
	for name, value := range f.service.Environment {
		if delete(env, name); value != nil {
			env[name] = *value
		} else {
			delete(inherited, name)
		}
	}
	maps.Copy(labels, f.service.Labels)
	f.keepValues("environment", "env_file", inherited, env, variables(f.c.Config.Env))
	f.keepValues("labels", "label_file", variables(usersLabels(f.image.Config.Labels)), variables(usersLabels(labels)), variables(usersLabels(f.c.Config.Labels)))
}

// keepValues adds the values that differ. Compose can't take one away, so all are replaced if the files have one too many.
func (f *follower) keepValues(key, fileKey string, inherited, files, actual types.Mapping) {
	changed := func(from types.Mapping) object {
		o := object{}
		for name, value := range actual {
			if old, ok := from[name]; !ok || old != value {
				o[name] = value
			}
		}
		return o
	}
	values := changed(files.Clone().Merge(inherited))
	surplus := slices.DeleteFunc(sorted(files), func(name string) bool { _, ok := actual[name]; return ok })
	switch {
	case len(surplus) > 0:
		f.kept[key] = replacement{changed(inherited)}
		if f.files[fileKey] != nil {
			f.kept[fileKey] = replacement{}
		}
	case len(values) > 0:
		f.kept[key] = values
	default:
		return
	}
	f.details = append(f.details, fmt.Sprintf("%s (%.300s)", key, strings.Join(append(sorted(values), surplus...), " ")))
}

// variables leaves out the names without a value, which Docker does not set.
func variables(list []string) types.Mapping {
	values := types.Mapping{}
	for _, entry := range list {
		if name, value, ok := strings.Cut(entry, "="); ok {
			values[name] = value
		}
	}
	return values
}

// usersLabels lists the labels that are not Compose's own, as NAME=VALUE.
func usersLabels(labels map[string]string) (list []string) {
	for _, name := range sorted(labels) {
		if !strings.HasPrefix(name, "com.docker.compose.") && !strings.HasPrefix(name, "com.docker.volume.") {
			list = append(list, name+"="+labels[name])
		}
	}
	return list
}

// followProgram knows that a service with its own entrypoint does not get the image's command.
func (f *follower) followProgram() {
	words := func(list []string) []string {
		if slices.Equal(list, []string{""}) {
			return []string{}
		}
		return append([]string{}, list...)
	}
	entrypoint, command := f.service.Entrypoint, f.service.Command
	if len(entrypoint) == 0 && len(command) == 0 {
		command = f.image.Config.Cmd
	}
	if entrypoint == nil {
		entrypoint = f.image.Config.Entrypoint
	}
	differs := !slices.Equal(words(entrypoint), words(f.c.Config.Entrypoint))
	if differs {
		f.kept["entrypoint"], f.details = words(f.c.Config.Entrypoint), append(f.details, "entrypoint")
	}
	if differs || !slices.Equal(command, f.c.Config.Cmd) {
		f.kept["command"], f.details = append([]string{}, f.c.Config.Cmd...), append(f.details, "command")
	}
}

func (f *follower) followNames() {
	name := ""
	if len(f.stack.moved[f.service.Name]) == 1 {
		name = f.stack.guestName(f.c)
	}
	switch usual := usualName(f.c, 1); {
	case f.service.ContainerName == "" && name == usual:
	case f.service.ContainerName == "" && strings.ReplaceAll(name, "_", "-") == strings.ReplaceAll(usual, "_", "-"): // of Compose 1
		f.kept["container_name"] = name
	default:
		f.keep("container_name", f.service.ContainerName, name)
	}
	if f.service.Hostname != "" || !f.stack.hasGivenHostname(f.c) {
		f.keep("hostname", f.service.Hostname, f.c.Config.Hostname)
	}
}

// hasGivenHostname reports whether Docker has chosen a container's host name: a container's ID, or the name of what it shares a namespace with.
func (s *stack) hasGivenHostname(c origin.Container) bool {
	mode := c.HostConfig.NetworkMode
	return strings.HasPrefix(c.ID, c.Config.Hostname) || mode == "host" || strings.HasPrefix(mode, types.ContainerPrefix) || c.Get("HostConfig.UTSMode") == "host"
}

func (f *follower) followPorts() {
	var files, actual []object
	exposed := maps.Collect(maps.All(f.image.Config.ExposedPorts))
	port := func(address, published, target, protocol string) object {
		number, _ := strconv.Atoi(target)
		exposed[target+"/"+protocol] = struct{}{}
		o := object{"target": number, "protocol": protocol, "host_ip": address, "published": published}
		maps.DeleteFunc(o, func(_ string, v any) bool { return v == "" })
		return o
	}
	for _, target := range sorted(f.c.HostConfig.PortBindings) {
		for _, b := range f.c.HostConfig.PortBindings[target] {
			number, protocol, _ := strings.Cut(target, "/")
			actual = append(actual, port(b.HostIP, b.HostPort, number, cmp.Or(protocol, "tcp")))
		}
	}
	implied := portSet(sorted(exposed))
	for _, p := range f.service.Ports {
		files = append(files, port(p.HostIP, p.Published, strconv.Itoa(int(p.Target)), cmp.Or(p.Protocol, "tcp")))
	}
	f.keep("ports", files, actual)
	others := func(list []string) []string {
		return slices.DeleteFunc(portSet(list), func(p string) bool { _, found := slices.BinarySearch(implied, p); return found })
	}
	if entries := sorted(f.c.Config.ExposedPorts); f.keep("expose", others(f.service.Expose), others(entries)) { // a range stays one entry
		f.kept["expose"] = replace(slices.DeleteFunc(entries, func(entry string) bool { return len(others([]string{entry})) == 0 }))
	}
}

// portSet lists single ports with their protocols.
func portSet(list []string) []string {
	set := map[string]bool{}
	for _, entry := range list {
		numbers, protocol, _ := strings.Cut(entry, "/")
		first, last, _ := strings.Cut(numbers, "-")
		from, _ := strconv.ParseUint(first, 10, 16)
		to, _ := strconv.ParseUint(cmp.Or(last, first), 10, 16)
		for n := from; n <= to; n++ {
			set[fmt.Sprintf("%d/%s", n, cmp.Or(protocol, "tcp"))] = true
		}
	}
	return sorted(set)
}

// followHealthcheck knows that Docker takes each value that a service leaves out from the image.
func (f *follower) followHealthcheck() {
	describe := func(h origin.Healthcheck) object {
		o := object{"test": h.Test, "retries": h.Retries, "interval": duration(h.Interval), "timeout": duration(h.Timeout),
			"start_period": duration(h.StartPeriod), "start_interval": duration(h.StartInterval)}
		maps.DeleteFunc(o, func(_ string, v any) bool { return same(v, nil) })
		return o
	}
	files := describe(f.image.Config.Healthcheck)
	for key, value := range peek(f.files, "healthcheck") {
		if key == "disable" {
			continue
		} else if !same(value, nil) && value != "0s" {
			files[key] = value
		}
	}
	if f.files.Get("healthcheck.disable") == true {
		files["test"] = []string{"NONE"}
	}
	f.keep("healthcheck", files, describe(f.c.Config.Healthcheck))
}

func duration(d time.Duration) string {
	if d == 0 {
		return ""
	}
	return d.String()
}

// restartPolicy returns a container's policy as Compose and docker update write it, or "" for none.
func restartPolicy(c origin.Container) string {
	switch policy := c.HostConfig.RestartPolicy; {
	case policy.Name == types.RestartPolicyNo:
		return ""
	case policy.MaximumRetryCount > 0:
		return fmt.Sprintf("%s:%d", policy.Name, policy.MaximumRetryCount)
	default:
		return policy.Name
	}
}

func (f *follower) followRestart() {
	files, actual := f.service.Restart, restartPolicy(f.c)
	if actual == "" && !f.c.State.Running { // as the advice after an earlier build has left it
		return
	}
	twin := peek(f.files, "deploy", "restart_policy")
	if twin != nil {
		files, _ = twin["condition"].(string)
		if attempts := twin["max_attempts"]; attempts != nil {
			files += fmt.Sprint(":", attempts)
		}
	}
	if usual, ok := map[string]string{"no": "", "none": "", "any": types.RestartPolicyAlways}[files]; ok {
		files = usual
	}
	if f.keep("restart", files, actual) && twin != nil {
		reach(f.kept, "deploy")["restart_policy"] = replacement{}
	}
}

// followLogging leaves the rotation of Docker's usual log files to the guest, unless the files set it. A plugin is not in the guest.
func (f *follower) followLogging() {
	driver, _ := f.c.Get("HostConfig.LogConfig.Type").(string)
	options, _ := f.c.Get("HostConfig.LogConfig.Config").(object)
	files := cmp.Or(f.service.Logging, &types.LoggingConfig{})
	agrees := cmp.Or(files.Driver, "json-file") == cmp.Or(driver, "json-file")
	for name, value := range files.Options {
		agrees = agrees && options[name] == value
	}
	builtIn := []string{"json-file", "local", "none", "journald", "syslog", "gelf", "fluentd", "awslogs", "splunk", "gcplogs"}
	if !agrees && slices.Contains(builtIn, driver) {
		f.kept["logging"], f.details = replacement{object{"driver": driver, "options": maps.Collect(maps.All(options))}}, append(f.details, "logging")
	} else if !agrees {
		f.lost = append(f.lost, "logging")
	}
}

// followSecurity can't compare a profile of seccomp, which is a file in a service and that file's text in a container.
func (f *follower) followSecurity() {
	profile := ""
	options := func(list []string) (options []string) {
		for _, option := range securityOptions(list) {
			switch file, isSeccomp := strings.CutPrefix(option, "seccomp="); {
			case isSeccomp && strings.HasPrefix(file, "{") && profile == "":
				f.lost = append(f.lost, "security_opt (seccomp)")
				continue
			case isSeccomp && strings.HasPrefix(file, "{"):
				option = profile
			case isSeccomp && file != "unconfined" && file != "builtin":
				profile = option
			}
			options = append(options, option)
		}
		return options
	}
	files := options(f.service.SecurityOpt)
	f.keep("security_opt", files, options(securityOf(f.c)))
}

// securityOf returns a container's security options, with the one that clients turn into an empty list of masked paths.
func securityOf(c origin.Container) []string {
	options := securityOptions(texts(c.Get("HostConfig.SecurityOpt")))
	if masked, ok := c.Get("HostConfig.MaskedPaths").([]any); ok && len(masked) == 0 {
		options = append(options, "systempaths=unconfined")
	}
	return options
}

// securityOptions leaves out SELinux's labels, which Docker also adds by itself, and which mean nothing in the guest.
func securityOptions(list []string) (options []string) {
	for _, option := range list {
		if !strings.Contains(option, "=") {
			option = strings.Replace(option, ":", "=", 1)
		}
		if !strings.HasPrefix(option, "label=") {
			options = append(options, option)
		}
	}
	return options
}

// followSharing compares what a container shares with others, and its swap.
func (f *follower) followSharing() {
	if ipc := f.mode("IpcMode", f.service.Ipc); f.service.Ipc != "" || ipc != "private" && ipc != "shareable" {
		f.keep("ipc", f.shared(f.service.Ipc), ipc)
	}
	f.keep("pid", f.shared(f.service.Pid), f.mode("PidMode", f.service.Pid))
	var files, actual []string
	for _, from := range f.service.VolumesFrom {
		files = append(files, strings.TrimPrefix(f.shared(withoutMode(from)), types.ServicePrefix))
	}
	for _, from := range f.c.HostConfig.VolumesFrom {
		if other := f.stack.container(withoutMode(from)); f.stack.isMoved(other) { // the mounts of any other become the service's own
			actual = append(actual, other.Label("service"))
		}
	}
	f.keep("volumes_from", files, actual)
	memory, _ := f.c.Get("HostConfig.Memory").(float64)
	if swap, _ := f.c.Get("HostConfig.MemorySwap").(float64); f.service.MemSwapLimit != 0 || swap > 0 && swap != 2*memory { // Docker's default
		f.keep("memswap_limit", int64(f.service.MemSwapLimit), int64(swap))
	}
}

func withoutMode(from string) string {
	return strings.TrimSuffix(strings.TrimSuffix(from, ":ro"), ":rw")
}

// mode returns whose namespace the container has. If that was a container which has been replaced since, only the files can say.
func (f *follower) mode(field, files string) string {
	mode, _ := f.c.Get("HostConfig." + field).(string)
	if id, ok := strings.CutPrefix(mode, types.ContainerPrefix); ok && f.stack.container(id).ID == "" {
		mode = files
	}
	return f.shared(mode)
}

// shared turns container:ID into service:NAME or container:NAME.
func (f *follower) shared(mode string) string {
	name, isContainer := strings.CutPrefix(mode, types.ContainerPrefix)
	switch c := f.stack.container(name); {
	case !isContainer || c.ID == "":
		return mode
	case f.stack.isMoved(c):
		return types.ServicePrefix + c.Label("service")
	default:
		return types.ContainerPrefix + c.String()
	}
}
