// SPDX-License-Identifier: Apache-2.0

package client

import (
	"cmp"
	"context"
	"fmt"
	"net"
	"strings"
)

// Trial says how a VM's copy has done, when a verification started it with the VMs that it talks to.
type Trial struct {
	Partners int          `json:"partners"`        // how many other VMs have run
	Error    string       `json:"error,omitempty"` // why the copy did not run
	Checks   []TrialCheck `json:"checks,omitempty"`
}

// TrialCheck is the outcome of one of a VM's checks in a Trial.
type TrialCheck struct {
	Name  string `json:"name"`
	Error string `json:"error,omitempty"` // empty if it has passed
	Doubt string `json:"doubt,omitempty"` // why the failure may be the trial's fault, so that it raises no alarm
}

// Failing describes the failures that the trial can't be blamed for. t may be nil.
func (t *Trial) Failing() string {
	var list []string
	for _, c := range cmp.Or(t, &Trial{}).Checks {
		if c.Error != "" && c.Doubt == "" {
			list = append(list, c.Name+" ("+c.Error+")")
		}
	}
	return strings.Join(list, ", ")
}

// Lines describes the trial and each check. t may be nil.
func (t *Trial) Lines() (lines []string) {
	switch {
	case t == nil:
		return nil
	case t.Error != "":
		return []string{"its copy could not be started, so its checks were not run: " + t.Error}
	case t.Partners == 0:
		lines = []string{"its copy has run alone"}
	default:
		lines = []string{fmt.Sprintf("its copy has run with %d of the VMs that it talks to", t.Partners)}
	}
	for _, c := range t.Checks {
		switch {
		case c.Error == "":
			lines = append(lines, "the check "+c.Name+" passes")
		case c.Doubt == "":
			lines = append(lines, fmt.Sprintf("the check %s fails: %s", c.Name, c.Error))
		default:
			lines = append(lines, fmt.Sprintf("the check %s does not pass (%s), but %s", c.Name, c.Error, c.Doubt))
		}
	}
	return lines
}

// OpenTrial runs copies of some VMs that reach only each other, for as long as the connection lasts. It uses the name and the branch of
// each, and needs at least one. The OpenAPI document describes its protocol.
func (c *Client) OpenTrial(ctx context.Context, vms []GroupMember, at Moment) (net.Conn, error) {
	at.Branch = vms[0].Branch
	query := at.query()
	for _, m := range vms[1:] {
		query.Add("with", strings.TrimSuffix(m.Name+"="+m.Branch, "="))
	}
	return c.upgrade(ctx, "/v1"+archivePath(vms[0].Name, "/trial?"+query.Encode()))
}
