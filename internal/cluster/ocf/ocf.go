// SPDX-License-Identifier: Apache-2.0

// Package ocf runs the agents that move an address at a provider, as the OCF resource agent API 1.0 describes it: the
// action is the only argument, and the parameters are in the environment, which other users can't read.
//
// An agent runs as root, and many of resource-agents run whatever a parameter names. So a request can choose only an agent
// of the table in standard.go, with the parameters that are listed there, or a program that root has put into a directory.
//
// The action stop is never used. The server that would need it may be dead, and a late stop would take the address from
// the new primary. Each agent of the table takes the address from another server by itself.
package ocf

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"
	"time"
	"unicode"

	"tandem/client"
)

// DefaultPrograms is the directory in which root installs other agents.
const DefaultPrograms = "/etc/tandem/address-agents"

const (
	defaultTimeout = 2 * time.Minute
	longestTimeout = 600  // seconds
	maxValues      = 32   // in one set of parameters or secrets
	maxValue       = 256  // bytes of a parameter
	maxSecret      = 4096 // bytes
)

var (
	programName   = regexp.MustCompile(`^[a-zA-Z0-9][\w.-]{0,62}$`)
	parameterName = regexp.MustCompile(`^[a-z][a-z0-9_]{0,39}$`)
	// Agents put values into command lines without quotes, and some pass those to eval.
	plainValue = regexp.MustCompile(`^[\w/][\w./:@,+=-]*$`)
)

// Timeout returns how long a call may take.
func Timeout(a client.AddressAgent) time.Duration {
	s, _ := standardOf(a.Agent)
	return cmp.Or(time.Duration(a.Timeout)*time.Second, s.timeout, defaultTimeout)
}

// Public returns an agent with only the names of its secrets.
func Public(a client.AddressAgent) client.AddressAgent {
	a.Secrets = maps.Clone(a.Secrets)
	for name := range a.Secrets {
		a.Secrets[name] = ""
	}
	return a
}

// Check says why an agent can't be used on some servers. Its errors quote no value.
func Check(a client.AddressAgent, servers ...string) error {
	s, isStandard := standardOf(a.Agent)
	switch {
	case !isStandard && strings.HasPrefix(a.Agent, "ocf:"):
		return fmt.Errorf("the agent %.60q is not allowed: choose from %s, or install it in %s and give its name there", a.Agent, strings.Join(StandardAgents(), ", "), DefaultPrograms)
	case !isStandard && !programName.MatchString(a.Agent):
		return fmt.Errorf("%.60q is not the name of an agent: give one such as ocf:heartbeat:awsvip, or that of a program in %s without the directory", a.Agent, DefaultPrograms)
	case a.Timeout < 0 || a.Timeout > longestTimeout:
		return fmt.Errorf("the timeout is not valid: give 1 to %d seconds", longestTimeout)
	case isStandard && !a.Address.Is4():
		return fmt.Errorf("%s moves only IPv4 addresses: use a program of your own for %v", a.Agent, a.Address)
	case isStandard && len(a.Secrets) > 0:
		return fmt.Errorf("%s takes no secrets: give each server its credentials, as the provider's own tools expect them", a.Agent)
	}
	err := cmp.Or(checkValues(a.Secrets, checkSecret), checkValues(a.Parameters, s.checkParameter))
	for _, server := range slices.Sorted(maps.Keys(a.ServerParameters)) {
		err = cmp.Or(err, checkValues(a.ServerParameters[server], s.checkParameter))
	}
	for _, server := range servers {
		given := parametersOn(a, server)
		for _, name := range s.needs(given) {
			if err == nil && given[name] == "" {
				err = fmt.Errorf("%s needs the parameter %s on %s: add %[2]s=VALUE", a.Agent, name, server)
			}
		}
	}
	return err
}

func checkValues(values map[string]string, check func(name, value string) error) error {
	if len(values) > maxValues {
		return fmt.Errorf("there are too many parameters or secrets: give at most %d", maxValues)
	}
	for _, name := range slices.Sorted(maps.Keys(values)) {
		switch {
		case !parameterName.MatchString(name):
			return errors.New("the name of a parameter or secret is not valid: use at most 40 lowercase letters, digits and underscores, and begin with a letter")
		case strings.HasPrefix(name, "trace_"): // the agents' library would write all values to a file of the caller's choice
			return fmt.Errorf("the name %s is reserved for tracing agents: choose another", name)
		}
		if err := check(name, values[name]); err != nil {
			return err
		}
	}
	return nil
}

func checkSecret(name, value string) error {
	if value == "" || len(value) > maxSecret || strings.ContainsFunc(value, unicode.IsControl) {
		return fmt.Errorf("the secret %s is not valid: give one line of 1 to %d bytes", name, maxSecret)
	}
	return nil
}

// checkParameter allows any name if s is the zero value, which stands for a program.
func (s standard) checkParameter(name, value string) error {
	f, hasForm := forms[name]
	switch allowed := slices.Concat(s.required, s.optional, s.later); {
	case name == s.address:
		return fmt.Errorf("tandem sets the parameter %s to the VM's address: leave it out", name)
	case s.address != "" && !slices.Contains(allowed, name):
		return fmt.Errorf("the parameter %s is not allowed: choose from %s", name, strings.Join(allowed, ", "))
	case len(value) > maxValue || !plainValue.MatchString(value):
		return fmt.Errorf("the parameter %s is not valid: give one word of at most %d bytes, without quotes or a leading hyphen", name, maxValue)
	case hasForm && !f.pattern.MatchString(value) && s.address != "":
		return fmt.Errorf("the parameter %s is not valid: give %s", name, f.text)
	}
	return nil
}

// parametersOn returns all that an agent gets on a server, including its secrets.
func parametersOn(a client.AddressAgent, server string) map[string]string {
	all := map[string]string{}
	maps.Copy(all, a.Parameters)
	maps.Copy(all, a.ServerParameters[server])
	maps.Copy(all, a.Secrets)
	if s, isStandard := standardOf(a.Agent); isStandard {
		all[s.address] = a.Address.String() + s.suffix
	}
	return all
}
