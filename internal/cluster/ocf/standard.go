// SPDX-License-Identifier: Apache-2.0

package ocf

import (
	"context"
	"encoding/xml"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"
	"time"

	"tandem/client"
)

// standard describes an agent of resource-agents 4.12 to 4.18.
type standard struct {
	address  string        // the parameter that gets the address
	suffix   string        // of its value
	timeout  time.Duration // that its metadata advises for start
	required []string
	optional []string // none of them names a program, or a file to write
	later    []string // further optional ones, which version 4.12 lacks and would ignore
	own      string   // a parameter whose value must differ for each address
}

const standardPrefix = "ocf:heartbeat:"

var standards = map[string]standard{
	"aliyun-vpc-move-ip": {address: "address", timeout: 180 * time.Second,
		required: []string{"routing_table"},
		optional: []string{"endpoint", "interface", "profile"}},
	"aws-vpc-move-ip": {address: "ip", timeout: 180 * time.Second,
		required: []string{"routing_table"},
		optional: []string{"interface", "lookup_type", "profile", "region", "routing_table_role"},
		later:    []string{"auth_type", "awscli_timeout", "curl_retries", "curl_sleep"}},
	"awsvip": {address: "secondary_private_ip", timeout: 30 * time.Second,
		optional: []string{"api_delay", "profile"},
		later:    []string{"auth_type", "curl_retries", "curl_sleep", "interface", "region"}},
	// Its default route_name is the same for all addresses, so each VM would delete the route of the other.
	"gcp-vpc-move-route": {address: "ip", timeout: 180 * time.Second, own: "route_name",
		required: []string{"route_name"},
		optional: []string{"interface", "project", "serviceaccount", "stackdriver_logging", "vpc_network"}},
	"gcp-vpc-move-vip": {address: "alias_ip", suffix: "/32", timeout: 300 * time.Second,
		optional: []string{"alias_range_name", "project", "serviceaccount", "stackdriver_logging"}},
	"ocivip": {address: "secondary_private_ip", timeout: 30 * time.Second,
		optional: []string{"api_delay", "cidr_netmask", "interface_alias"}},
}

// form is what the value of a standard agent's parameter must look like.
type form struct {
	pattern *regexp.Regexp
	text    string
}

var (
	number = form{regexp.MustCompile(`^\d{1,4}$`), "a whole number"}
	forms  = map[string]form{"auth_type": {regexp.MustCompile(`^(key|role)$`), "key or role"},
		"awscli_timeout": number, "curl_retries": number, "curl_sleep": number}
)

// StandardAgents lists the agents of resource-agents that can be chosen.
func StandardAgents() (names []string) {
	for _, name := range slices.Sorted(maps.Keys(standards)) {
		names = append(names, standardPrefix+name)
	}
	return names
}

func standardOf(agent string) (standard, bool) {
	name, hasPrefix := strings.CutPrefix(agent, standardPrefix)
	if s, known := standards[name]; hasPrefix && known {
		return s, true
	}
	return standard{}, false
}

// needs lists the parameters that an agent must have, given the others.
func (s standard) needs(parameters map[string]string) []string {
	if slices.Contains(s.later, "auth_type") && parameters["auth_type"] == "role" { // Without a profile, nothing else names the region.
		return append(slices.Clip(s.required), "region")
	}
	return s.required
}

// Clash returns a parameter with which the agents of two addresses would undo each other's work on some server, or "".
func Clash(a, b client.AddressAgent, servers ...string) (parameter string) {
	s, _ := standardOf(a.Agent)
	if s.own == "" || a.Agent != b.Agent {
		return ""
	}
	for _, here := range servers {
		for _, there := range servers {
			ours, theirs := parametersOn(a, here), parametersOn(b, there)
			if ours[s.own] == theirs[s.own] && ours["project"] == theirs["project"] {
				return s.own
			}
		}
	}
	return ""
}

// checkVersion refuses a parameter that the installed version of a standard agent does not list. That version would ignore the
// parameter and pass its validation, and then fail to move the address.
func (c Call) checkVersion(ctx context.Context, path string) error {
	s, _ := standardOf(c.Agent)
	given := parametersOn(c.AddressAgent, c.Server)
	unknown := slices.DeleteFunc(slices.Clone(s.later), func(name string) bool { return given[name] == "" })
	if len(unknown) == 0 {
		return nil
	}
	var metadata struct {
		Parameters []struct {
			Name string `xml:"name,attr"`
		} `xml:"parameters>parameter"`
	}
	text, _ := c.command(ctx, path, describe).Output() // The validation itself reports an agent that can't run.
	if xml.Unmarshal(text, &metadata) == nil {
		for _, p := range metadata.Parameters {
			unknown = slices.DeleteFunc(unknown, func(name string) bool { return name == p.Name })
		}
		if len(unknown) > 0 {
			return fmt.Errorf("this server's version of %s would ignore %s: install a newer resource-agents, or set the agent without that", c.Agent, strings.Join(unknown, " and "))
		}
	}
	return nil
}
