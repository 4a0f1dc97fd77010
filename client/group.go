// SPDX-License-Identifier: Apache-2.0

package client

import (
	"context"
	"fmt"
	"strings"
	"time"
)

// GroupRequest makes several VMs as they were at one moment, at which none has received a packet that another has not yet sent.
type GroupRequest struct {
	Archive string    `json:"archive,omitempty"` // the default is that of each VM, or else the only one
	Time    time.Time `json:"time,omitzero"`     // the default is the latest
	AsOf    time.Time `json:"as_of,omitzero"`    // read the bucket as it was then

	VMs []GroupMember `json:"vms,omitempty"`
	// Restore creates the VMs that the cluster lacks, and takes back the work of those that another site has replaced. Without it,
	// the VMs are rewound in place.
	Restore bool `json:"restore,omitempty"`
	// All restores every VM of the archive that was not deleted, and the targets of notifications. VMs then only gives settings.
	All bool `json:"all,omitempty"`

	Yes   bool `json:"yes,omitempty"` // to rewind in place, to accept the conflicts, or to start VMs whose originals still write to the archive
	Boot  bool `json:"boot,omitempty"`
	Start bool `json:"start,omitempty"`

	DiscardPresent bool `json:"discard_present,omitempty"` // as in RewindRequest
	RewriteDisks   bool `json:"rewrite_disks,omitempty"`   // as in RewindRequest
}

// GroupMember names a VM of a GroupRequest.
type GroupMember struct {
	Name     string   `json:"name"`
	Branch   string   `json:"branch,omitempty"`
	Networks []string `json:"networks,omitempty"` // of a VM that is created, instead of those that it had
}

// GroupPlan says what a GroupRequest does.
type GroupPlan struct {
	Task string      `json:"task,omitempty"` // that does it; in a plan, only if an earlier request is still being carried out
	VMs  []PlannedVM `json:"vms"`            // in their start order

	Secrets   []SecretItem `json:"secrets,omitempty" api:"opaque"` // that come back too
	Warnings  []string     `json:"warnings,omitempty"`
	Conflicts []string     `json:"conflicts,omitempty"` // the ways in which VMs would disagree; these need a yes
}

// PlannedVM is what a GroupPlan does with one VM.
type PlannedVM struct {
	Name   string     `json:"name"`
	Action PlanAction `json:"action"`
	Why    string     `json:"why,omitempty"` // it is left out, stays off, or serves late

	Replaced   bool     `json:"replaced,omitempty"` // the cluster keeps it, although another site has replaced it
	Moment     Moment   `json:"moment,omitzero"`
	Partners   []string `json:"partners,omitempty"`    // the VMs of the plan with which it has exchanged packets
	LeftBehind []string `json:"left_behind,omitempty"` // its partners that the plan does not take
	Host       string   `json:"host,omitempty"`        // on which it is made
	Networks   []string `json:"networks,omitempty"`
	StartOrder int      `json:"start_order,omitempty"`
	Start      bool     `json:"start,omitempty"`
	Task       string   `json:"task,omitempty"` // its own part of the work
}

// PlanAction is the kind of a PlannedVM.
type PlanAction string

// The actions.
const (
	PlanRewind   PlanAction = "rewind"
	PlanRestore  PlanAction = "restore"
	PlanTakeBack PlanAction = "take-back" // it is rewound in place to the end of another site's branch, also after an earlier restore
	PlanContinue PlanAction = "continue"  // an earlier request has restored it, and it has not run yet
	PlanKeep     PlanAction = "keep"      // the cluster has it
	PlanLeave    PlanAction = "leave"     // it was deleted, or did not write to the archive
	PlanRefuse   PlanAction = "refuse"    // it should come back, but can't
)

// Succession is how a VM relates to others that have had its name in its archive, as after the loss of a site.
type Succession struct {
	Restored Moment       `json:"restored,omitzero"` // of another branch, which this VM last continued
	Settled  time.Time    `json:"settled,omitzero"`  // takeovers up to this time are the VM's own, or were overruled by an operator
	Replaced *Replacement `json:"replaced,omitempty"`
	Staged   *Staging     `json:"staged,omitempty"` // it means nothing once the VM has started
}

// Staging is what was known when a VM was restored. Until the VM starts, its original may do more.
type Staging struct {
	Epoch  uint64    `json:"epoch"`        // of its last start before that
	Branch uint32    `json:"branch"`       // of the original
	End    time.Time `json:"end,omitzero"` // of that branch; absent if the operator has chosen the moment, or accepted that the original runs
}

// Replacement says that a VM was restored elsewhere and has run there, so the one in this cluster is outdated.
type Replacement struct {
	Time    time.Time `json:"time"` // by the clock of the archive's storage
	Branch  string    `json:"branch"`
	Hosts   []string  `json:"hosts,omitempty"`
	Stale   bool      `json:"stale,omitempty"`   // this VM was restored in advance, and Time is the end of its original's work
	Beside  bool      `json:"beside,omitempty"`  // this VM was not lost then, as in a drill
	Stopped bool      `json:"stopped,omitempty"` // the cluster has switched its VM off, or has not started it
}

// String describes the replacement as the end of a sentence about the VM.
func (r Replacement) String() string {
	if r.Stale {
		return fmt.Sprintf("was restored in advance, and its original has run on until %s UTC", r.Time.UTC().Format(time.DateTime))
	}
	where := "elsewhere"
	if len(r.Hosts) > 0 {
		where = "in the cluster of " + strings.Join(r.Hosts, " and ")
	}
	return fmt.Sprintf("was restored %s at %s UTC, and has run there as the branch %s", where, r.Time.UTC().Format(time.DateTime), r.Branch)
}

// PlanGroup says what RewindGroup would do.
func (c *Client) PlanGroup(ctx context.Context, q GroupRequest) (p GroupPlan, err error) {
	return p, c.call(ctx, "POST", "/rewinds/plan", q, &p)
}

// RewindGroup begins to make several VMs as they were at one moment.
func (c *Client) RewindGroup(ctx context.Context, q GroupRequest) (p GroupPlan, err error) {
	return p, c.call(ctx, "POST", "/rewinds", q, &p)
}

// AwaitArchived waits a while until a VM's archive has its present state. For a VM that is off, that is all that it has done.
// It returns the VMs that it has recently talked to.
func (c *Client) AwaitArchived(ctx context.Context, vm string) (partners []string, err error) {
	return partners, c.call(ctx, "GET", archivePath(vm, "/present"), nil, &partners)
}
