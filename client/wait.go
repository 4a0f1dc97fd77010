// SPDX-License-Identifier: Apache-2.0

package client

import (
	"context"
	"net/url"
	"time"
)

// Until is a state of a VM that a client can wait for.
type Until string

// The conditions.
const (
	UntilFilled    Until = "filled" // its disks are complete
	UntilRunning   Until = "running"
	UntilProtected Until = "protected" // by all the backups that it should have
	UntilPaired    Until = "paired"    // see VMInfo.Paired
	UntilOff       Until = "off"
	UntilGone      Until = "gone"
)

// Wait returns when a VM meets a condition. After the timeout its error has the reason api.NotYet.
func (c *Client) Wait(ctx context.Context, name string, until Until, timeout time.Duration) (v VMInfo, err error) {
	query := url.Values{"for": {string(until)}, "timeout": {timeout.String()}}
	return v, c.call(ctx, "GET", "/vms/"+url.PathEscape(name)+"/wait?"+query.Encode(), nil, &v)
}

// CopyRunning is the state of a primary whose guest runs.
const CopyRunning = "running"

// The states of a copy that has ended.
const (
	CopyDead       = "dead"
	CopyPoweredOff = "powered off"
)

// Off reports whether the VM has been stopped or has powered itself off, and its primary has ended.
func (i VMInfo) Off() bool { return i.IsOff(i.Power) }

// IsOff is VMInfo.Off, for a VM that should run if power is set.
func (i VMStatus) IsOff(power bool) bool {
	if i.Primary == nil || i.Primary.State == CopyDead {
		return !power
	}
	return i.Primary.State == CopyPoweredOff
}
