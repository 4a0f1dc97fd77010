// SPDX-License-Identifier: Apache-2.0

package control

import "net/url"

// CmdAllow replaces the rules of the firewall.
const CmdAllow Command = "allow"

// Firewall is the state of a copy's firewall.
type Firewall struct {
	Rules       []string `json:"rules,omitempty"`
	Connections int      `json:"connections,omitempty"`
}

// SetRules changes the rules of a primary and its backups.
type SetRules struct{ Rules []string }

// Request implements Order.
func (o SetRules) Request() (Command, url.Values) { return CmdAllow, url.Values{"rule": o.Rules} }
