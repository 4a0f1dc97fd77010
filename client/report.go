// SPDX-License-Identifier: Apache-2.0

package client

import (
	"context"
	"net/url"
	"strconv"
	"time"
)

// Report says how the VMs have served their clients in a period. Its times are in the daemon's time zone.
type Report struct {
	From time.Time      `json:"from"`
	To   time.Time      `json:"to"`
	VMs  []Availability `json:"vms"`
}

// Availability is one VM's part of a Report.
type Availability struct {
	VM      string      `json:"vm"`
	From    time.Time   `json:"from"` // later than the report's, if the VM's record begins later
	Seconds Seconds     `json:"seconds"`
	Days    []ReportDay `json:"days"`
	Outages []Outage    `json:"outages"`
	Pauses  []Pause     `json:"pauses"`
	// UnlistedPauses counts those that did not fit into their day's record.
	UnlistedPauses int `json:"unlisted_pauses,omitempty"`
	TimesDown      int `json:"times_down,omitempty"`      // the outages in which it was down
	Spared         int `json:"failures_spared,omitempty"` // the unplanned pauses outside an outage
}

// ServiceState says how a VM has spent a moment.
type ServiceState string

// Every moment is in one of these states.
const (
	StateServed     ServiceState = "served"
	StateDown       ServiceState = "down"
	StateOff        ServiceState = "off"        // on purpose
	StateUnobserved ServiceState = "unobserved" // no server could tell
)

// Seconds is the time that a VM has spent in each state.
type Seconds struct {
	Served     float64 `json:"served"`
	Down       float64 `json:"down"`
	Off        float64 `json:"off"` // on purpose
	Unobserved float64 `json:"unobserved"`
	Protected  float64 `json:"protected"` // a part of `served`
}

// Expected is the time in which the VM should have served.
func (s Seconds) Expected() float64 { return s.Served + s.Down + s.Unobserved }

// ReportDay is one day of an Availability.
type ReportDay struct {
	Date    string  `json:"date" jsonschema:"format=date"` // such as 2027-01-31
	Seconds Seconds `json:"seconds"`
}

// Outage is a stretch of time in which a VM was down or unobserved. It is cut off at the ends of the report.
type Outage struct {
	From    time.Time    `json:"from"`
	To      time.Time    `json:"to"`
	State   ServiceState `json:"state"`
	Seconds float64      `json:"seconds"`          // less than its length if it stands for several short outages
	Causes  []Cause      `json:"causes,omitempty"` // kinds of conditions or of pauses, `copies-lost` or `intermittent`
	Ongoing bool         `json:"ongoing,omitempty"`
	Text    string       `json:"text,omitempty"` // its state and its causes, for people
}

// Cause says why a VM was down. It is the kind of a condition, of a Pause, or one of the following.
type Cause string

// The causes that are neither conditions nor pauses.
const (
	CauseCopiesLost   Cause = "copies-lost"  // the VM had to boot again, and no server saw it end
	CauseIntermittent Cause = "intermittent" // the record has only the sum of many short outages
)

// Pause is a failure or a move through which a VM kept running, and kept its connections.
type Pause struct {
	Time         time.Time `json:"time"` // when it ended
	Kind         PauseKind `json:"kind"`
	Host         string    `json:"host"`                   // on which the VM continued
	Milliseconds int64     `json:"milliseconds,omitempty"` // a copy of a release before 0.8 does not measure them
	InOutage     bool      `json:"in_outage,omitempty"`    // the VM counts as down during it, so its clients were not spared
	Planned      bool      `json:"planned,omitempty"`      // a move or a test, and no failure
	Text         string    `json:"text,omitempty"`         // what has happened, for people
}

// PauseKind says what a VM has paused for.
type PauseKind string

// The kinds of Pause.
const (
	PauseFailover   PauseKind = "failover"
	PauseBackupLost PauseKind = "backup-lost"
	PauseMove       PauseKind = "move"
)

// ReportRequest chooses what a Report covers. Without Month and Days, that is the current month.
type ReportRequest struct {
	VM    string // default: all
	Month string // such as 2027-01
	Days  int    // the last ones, including today
}

// Report reads the cluster's record of outages.
func (c *Client) Report(ctx context.Context, q ReportRequest) (r Report, err error) {
	query := url.Values{"vm": {q.VM}, "month": {q.Month}}
	if q.Days != 0 {
		query.Set("days", strconv.Itoa(q.Days))
	}
	return r, c.call(ctx, "GET", "/report?"+query.Encode(), nil, &r)
}

// RestoreOutages adds a VM's entry of Backup.Outages to its record.
func (c *Client) RestoreOutages(ctx context.Context, vm string, parts [][]byte) error {
	for _, part := range parts {
		if err := c.call(ctx, "POST", "/vms/"+url.PathEscape(vm)+"/outages", OutagesRequest{part}, nil); err != nil {
			return err
		}
	}
	return nil
}

// OutagesRequest restores a part of a VM's record of outages.
type OutagesRequest struct {
	Part []byte `json:"part"` // one item of the VM's entry in the backup's `outages`
}
