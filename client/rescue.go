// SPDX-License-Identifier: Apache-2.0

package client

import (
	"context"
	"time"
)

// DeadRequest confirms that machines are off, and asks for all the steps that let their VMs continue.
type DeadRequest struct {
	Off        []string `json:"off"`                   // names of the machines that are off
	DryRun     bool     `json:"dry_run,omitempty"`     // only check the request, and say what would happen
	AcceptRisk bool     `json:"accept_risk,omitempty"` // needed if the answer to a dry run has a risk
	FromStale  bool     `json:"from_stale,omitempty"`  // also start the VMs whose fate is FateStale
	StaleVMs   []string `json:"stale_vms,omitempty"`   // limits from_stale to these VMs
}

// Rescue says what a DeadRequest has done, or would do.
type Rescue struct {
	Continued
	Risk string     `json:"risk,omitempty"`     // what happens if a machine is not really off
	VMs  []Forecast `json:"vms" api:"nullable"` // that should run, and depend on the lost machines
}

// Forecast is what becomes of one VM.
type Forecast struct {
	VM   string `json:"vm"`
	Fate Fate   `json:"fate"`
	Host string `json:"host,omitempty"` // on which it continues
	Text string `json:"text"`           // its fate and what could be lost, for people
}

// Fate says how a VM continues.
type Fate string

// The fates.
const (
	FateRuns      Fate = "runs"      // it is serving already
	FateContinues Fate = "continues" // a copy that waits takes over, without a reboot
	FateRestarts  Fate = "restarts"  // it boots from disks that are current
	FateStale     Fate = "stale"     // it can boot only from a copy that may lack the latest writes
	FateWaits     Fate = "waits"     // it stays off
)

// Dead confirms that machines are off.
func (c *Client) Dead(ctx context.Context, q DeadRequest) (r Rescue, err error) {
	return r, c.call(ctx, "POST", "/cluster/dead", q, &r)
}

// Advice is what an operator should do first.
type Advice struct {
	Down    []string `json:"down,omitempty"` // the VMs that should run, and serve no client as far as this host can see
	Text    string   `json:"text"`
	Command string   `json:"command,omitempty"` // which the text leads up to
}

// String is one line.
func (a Advice) String() string {
	if a.Command == "" {
		return a.Text
	}
	return a.Text + ": " + a.Command
}

// Machine is a server or a witness, with the key that it keeps through all rotations.
type Machine struct {
	Name    string `json:"name"`
	Address string `json:"address"`
	Join    string `json:"join,omitempty"` // as in Node
	Witness bool   `json:"witness,omitempty"`
	Key     string `json:"key"` // Node.MachineKey
}

// Origin is a cluster whose VMs another cluster has recovered.
type Origin struct {
	Cluster  string    `json:"cluster"`
	Machines []Machine `json:"machines,omitempty"`
	// Voucher is a signature by one of those machines. It shows them that its holder has a backup of their cluster.
	Voucher []byte    `json:"voucher,omitempty"`
	At      time.Time `json:"at,omitzero"` // of the recovery; in a Backup, a time that the recovery must be later than
}

// SucceedRequest announces the recovery of a backup.
type SucceedRequest struct {
	Origins []Origin `json:"origins"`
	Force   bool     `json:"force,omitempty"` // even if a server of the old cluster answers, and would stop its VMs
}

// Succeeded names the servers of the old cluster that have not joined this one.
type Succeeded struct {
	Rejoin    []string `json:"rejoin,omitempty"`    // they know this host, and join by themselves
	Strangers []string `json:"strangers,omitempty"` // they don't
}

// Succeed makes this cluster the successor of those in a backup.
func (c *Client) Succeed(ctx context.Context, q SucceedRequest) (s Succeeded, err error) {
	return s, c.call(ctx, "POST", "/cluster/succeed", q, &s)
}
