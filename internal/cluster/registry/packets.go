// SPDX-License-Identifier: Apache-2.0

package registry

import (
	"crypto/sha256"
	"encoding/hex"
	"strings"

	"tandem/client"
)

// Packets is what the host of a VM's primary reports about that VM's packets. Only Rules is worth a write to etcd.
type Packets struct {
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

// timelessPackets leaves out the counters.
func timelessPackets(all map[string]Packets) map[string]Packets {
	var rules map[string]Packets
	for vm, p := range all {
		if p.Rules == "" {
			continue
		}
		if rules == nil {
			rules = map[string]Packets{}
		}
		rules[vm] = Packets{Rules: p.Rules}
	}
	return rules
}
