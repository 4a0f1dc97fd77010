// SPDX-License-Identifier: Apache-2.0

package client

import "time"

// VMPast is what a VM's events and its record of outages amount to. All lists have the oldest first.
type VMPast struct {
	Primaries []Tenure   `json:"primaries"`
	Protected []Period   `json:"protected"`
	Incidents []Incident `json:"incidents"`
}

// Period is a stretch of time.
type Period struct {
	From time.Time `json:"from"`
	To   time.Time `json:"to,omitzero"` // absent while it lasts
}

// Tenure is the time in which one host ran a VM's primary in one epoch.
type Tenure struct {
	Period
	Host  string `json:"host"`
	Epoch uint64 `json:"epoch"`
}

// Incident is something that an operator would want to know of afterwards.
type Incident struct {
	Time    time.Time    `json:"time"`
	Kind    IncidentKind `json:"kind"`
	Planned bool         `json:"planned,omitempty"` // somebody has asked for it
	Text    string       `json:"text"`              // what has happened, for people
	Why     string       `json:"why,omitempty"`

	PauseMillis int64     `json:"pause_ms,omitempty"` // how long clients were not answered
	Ended       time.Time `json:"ended,omitzero"`     // of an outage; absent while it lasts
}

// IncidentKind says what an Incident is.
type IncidentKind string

// The kinds of Incident.
const (
	IncidentFailover   IncidentKind = "failover"
	IncidentTest       IncidentKind = "test-failover"
	IncidentMove       IncidentKind = "move"
	IncidentBackupLost IncidentKind = "backup-lost"
	IncidentOutage     IncidentKind = "outage" // of the VM in a VMPast; of a host, a store or another component in the cluster's Incidents
	IncidentRestart    IncidentKind = "restart"
	IncidentReboot     IncidentKind = "reboot"
	IncidentReset      IncidentKind = "reset"
	IncidentCrash      IncidentKind = "crash"
	IncidentDivergence IncidentKind = "divergence"
)

// Incidents are those of the whole cluster.
type Incidents struct {
	Newest    []Incident `json:"newest"`    // outages, crashes and restarts, the oldest first
	Failovers int        `json:"failovers"` // the unplanned ones of the last 24 hours
}
