// SPDX-License-Identifier: Apache-2.0

// Package fence runs the standard fence agents, which switch the power of a server through its BMC or a switched socket.
// An agent reads lines of NAME=VALUE, so no password shows in the list of processes.
package fence

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"os/exec"
	"regexp"
	"slices"
	"strings"
	"unicode"

	"tandem/client"
	"tandem/internal/base/child"
)

// Action is what an agent is asked for.
type Action string

// The actions.
const (
	Status Action = "status"
	Off    Action = "off"
	On     Action = "on"
)

const (
	maxValue = 1024 // bytes of an option
	exitOff  = 2    // the exit code of Status for a server that is off, and also that for a wrong option
)

var agentName = regexp.MustCompile(`^fence_[a-z0-9_]{1,40}$`)

// The options that an agent may get. The agent runs as root, and its other options can name a program, name a file to write, or
// let a silent device count as off.
var (
	passwords     = []string{"password", "snmp_priv_passwd"}
	secretOptions = append([]string{"hexadecimal_kg", "community"}, passwords...)
	plainOptions  = []string{"auth", "cipher", "identity_file", "inet4_only", "inet6_only", "ip", "ipport", "lanplus", "login_timeout", "plug", "power_timeout", "power_wait",
		"privlvl", "redfish_uri", "shell_timeout", "snmp_auth_prot", "snmp_priv_prot", "snmp_sec_level", "snmp_version", "ssh", "ssl", "ssl_insecure",
		"ssl_secure", "switch", "systems_uri", "target", "username"}
	// Some agents put these values into a command line without quotes.
	plainValue = regexp.MustCompile(`^[\w/\[:][\w./:@,%+\[\]-]*$`)
	hexValue   = regexp.MustCompile(`^(0[xX])?[[:xdigit:]]+$`)
)

// Check says why a device can't be used.
func Check(d client.FenceDevice) error {
	if !agentName.MatchString(d.Agent) {
		return fmt.Errorf("%.60q is not the name of a fence agent: give one such as fence_ipmilan or fence_redfish, without a directory", d.Agent)
	}
	for _, name := range slices.Sorted(maps.Keys(d.Options)) {
		switch value, secret := d.Options[name], slices.Contains(secretOptions, name); {
		case !secret && !slices.Contains(plainOptions, name):
			return fmt.Errorf("the option %.40q is not allowed: choose from %s", name, strings.Join(slices.Concat(plainOptions, secretOptions), ", "))
		case len(value) > maxValue || strings.ContainsFunc(value, unicode.IsControl):
			return fmt.Errorf("the option %s is not valid: give one line of at most %d bytes", name, maxValue)
		case name == "hexadecimal_kg" && !hexValue.MatchString(value):
			return fmt.Errorf("the option %s is not valid: give only hexadecimal digits", name)
		case !secret && !plainValue.MatchString(value):
			return fmt.Errorf("the option %s is not valid: give one word, without quotes or a leading hyphen", name)
		}
	}
	return nil
}

// Public returns a device without its secrets.
func Public(d client.FenceDevice) client.FenceDevice { return without(d, secretOptions) }

// IsSame reports whether two devices differ at most in their passwords. Any other option may select another machine.
func IsSame(a, b client.FenceDevice) bool {
	return a.Agent == b.Agent && maps.Equal(without(a, passwords).Options, without(b, passwords).Options)
}

func without(d client.FenceDevice, options []string) client.FenceDevice {
	d.Options = maps.Collect(maps.All(d.Options))
	maps.DeleteFunc(d.Options, func(name, _ string) bool { return slices.Contains(options, name) })
	return d
}

// Run runs a device's agent. Only Status reports off, and only if the device has said so. When ctx ends, so do all the agent's processes.
func Run(ctx context.Context, d client.FenceDevice, action Action) (off bool, _ error) {
	if err := Check(d); err != nil {
		return false, err
	}
	input := "action=" + string(action) + "\n"
	for name, value := range d.Options {
		input += name + `="` + value + "\"\n" // an agent removes one pair of quotes, and the spaces outside it
	}
	var stdout, stderr child.Tail
	cmd := child.Command(ctx, d.Agent)
	cmd.Stdin, cmd.Stdout, cmd.Stderr = strings.NewReader(input), &stdout, &stderr
	switch err := cmd.Run(); {
	case err == nil:
		return false, nil
	case errors.Is(err, exec.ErrNotFound):
		return false, fmt.Errorf("%s is not installed: install the package fence-agents on both servers", d.Agent)
	case ctx.Err() != nil:
		return false, fmt.Errorf("%s got no answer in time: check the device's address, network and power", d.Agent)
	case action == Status && cmd.ProcessState.ExitCode() == exitOff && lastLine(stdout) == "Status: OFF":
		return true, nil
	default:
		why := cmp.Or(lastError(stderr), lastError(stdout), lastLine(stderr), err.Error())
		return false, fmt.Errorf("%s has failed (%.200s): check the device's address, user and password", d.Agent, redact(why, d))
	}
}

var (
	// errorLine matches what an agent logs as an error, after the time. Its further lines are advice.
	errorLine = regexp.MustCompile(`(?m)^(?:[\d :,-]+ (?:ERROR|CRITICAL): |Failed: )(?:Failed: )?(.+)`)
	// noiseLine matches the warnings of Python, the source code that it quotes, and the advice to read the agent's usage.
	noiseLine = regexp.MustCompile(`^\s|^\S+:\d+: \w*Warning: |'-h' for usage`)
)

// lastError returns the last message that an agent has marked as an error.
func lastError(t child.Tail) (last string) {
	for _, match := range errorLine.FindAllSubmatch(t, -1) {
		if !noiseLine.Match(match[1]) {
			last = strings.TrimSpace(string(match[1]))
		}
	}
	return last
}

func lastLine(t child.Tail) (last string) {
	for line := range strings.Lines(string(t)) {
		if !noiseLine.MatchString(line) {
			last = strings.TrimSpace(line)
		}
	}
	return last
}

// redact removes the secrets of a device from a text, and its control characters.
func redact(text string, d client.FenceDevice) string {
	for _, name := range secretOptions {
		if secret := strings.TrimSpace(d.Options[name]); secret != "" {
			text = strings.ReplaceAll(text, secret, "…")
		}
	}
	return strings.Join(strings.FieldsFunc(text, unicode.IsControl), " ")
}
