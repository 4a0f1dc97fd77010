// SPDX-License-Identifier: Apache-2.0

package registry

import (
	"crypto/sha256"
	"encoding/hex"
	"strings"

	"tandem/client"
)

// Packets is what the host of a VM's copy reports about that VM's packets. The counters are not worth a write to etcd.
type Packets struct {
	Route       RouteDigest      `json:"route,omitempty"` // of the routed card; a backup reports only this and MTU
	MTU         int              `json:"mtu,omitempty"`
	Rules       RulesDigest      `json:"rules,omitempty"` // of those in force
	Connections int              `json:"connections,omitempty"`
	Dropped     []client.Dropped `json:"dropped,omitempty"`
}

// RulesDigest stands for the rules of a firewall. It is empty if there are none.
type RulesDigest string

// DigestRules returns the digest of rules as a replica gets them.
func DigestRules(rules []string) RulesDigest {
	if len(rules) == 0 {
		return ""
	}
	sum := sha256.Sum256([]byte(strings.Join(rules, "\n")))
	return RulesDigest(hex.EncodeToString(sum[:8]))
}

// RouteDigest stands for the settings of a routed card. It is empty if there are none.
type RouteDigest string

// DigestRoute returns the digest of a routed card's settings as a replica reports them.
func DigestRoute(settings string) RouteDigest {
	return RouteDigest(DigestRules(strings.Fields(settings)))
}

// timelessPackets leaves out the counters.
func timelessPackets(all map[string]Packets) map[string]Packets {
	var rules map[string]Packets
	for vm, p := range all {
		if p.Rules == "" && p.Route == "" {
			continue
		}
		if rules == nil {
			rules = map[string]Packets{}
		}
		rules[vm] = Packets{Route: p.Route, MTU: p.MTU, Rules: p.Rules}
	}
	return rules
}
