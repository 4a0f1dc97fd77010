// SPDX-License-Identifier: Apache-2.0

package client

import "context"

// ShutdownRequest shuts guests down: all of the cluster for a power cut, or those that can't leave a host before its reboot.
type ShutdownRequest struct {
	// For each guest, after which it is powered off; the default is 120.
	Timeout int64 `json:"timeout_seconds,omitempty" jsonschema:"maximum=3600" api:"no-format"`
	// Before a reboot, for all moves; the default is 120.
	MoveTimeout int64 `json:"move_timeout_seconds,omitempty" jsonschema:"maximum=3600" api:"no-format"`
}

// Outcome says what has become of a VM.
type Outcome string

// The outcomes of a shutdown.
const (
	ShutDown   Outcome = "shut down"
	PoweredOff Outcome = "powered off" // the guest did not shut down in time
	Moved      Outcome = "moved"
	FailsOver  Outcome = "fails over" // it could not be handed over, but has a backup
	StillRuns  Outcome = "still running"

	// AddressStays is a further outcome of a VM whose routed address may still arrive through the host. Error names the address.
	AddressStays Outcome = "address not moved"
)

// VMOutcome is the outcome for one VM.
type VMOutcome struct {
	VM      string  `json:"vm"`
	Outcome Outcome `json:"outcome"`
	Error   string  `json:"error,omitempty"`
}

// ShutDownCluster shuts all guests down in order, and returns when they are off. They start again when a server boots.
func (c *Client) ShutDownCluster(ctx context.Context, q ShutdownRequest) (list []VMOutcome, err error) {
	return list, c.call(ctx, "POST", "/cluster/shutdown", q, &list)
}

// StartCluster starts the VMs that ShutDownCluster has shut down, and returns their names.
func (c *Client) StartCluster(ctx context.Context) (vms []string, err error) {
	return vms, c.call(ctx, "POST", "/cluster/start", nil, &vms)
}

// PrepareReboot returns when the VMs of this host have moved or were shut down.
func (c *Client) PrepareReboot(ctx context.Context, q ShutdownRequest) (list []VMOutcome, err error) {
	return list, c.call(ctx, "POST", "/here/prepare-reboot", q, &list)
}
