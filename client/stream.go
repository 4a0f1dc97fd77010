// SPDX-License-Identifier: Apache-2.0

package client

import (
	"context"
	"net/url"
	"strconv"
	"time"
)

// VMEvent is what happened to a VM, on the stream.
type VMEvent struct {
	VM string `json:"vm"` // empty for an event of the cluster
	Event
}

// Gone names what is no more, on the stream: a VM or a node.
type Gone struct {
	Kind string `json:"kind" jsonschema:"enum=vm,enum=node"`
	Name string `json:"name"`
}

// Sample is how a VM's primary did for about a second.
type Sample struct {
	Time    time.Time `json:"time"`
	VM      string    `json:"vm"`
	Node    string    `json:"node"`
	Epoch   uint64    `json:"epoch"`
	State   string    `json:"state"` // the primary's state
	Lag     float64   `json:"execution_lag_seconds"`
	LogRate float64   `json:"log_bytes_per_second"`
	Delay   float64   `json:"output_delay_seconds"` // the mean delay of the outputs that were released during this sample
	Outputs float64   `json:"outputs_per_second"`
	Share   float64   `json:"cpu_share"` // share of one CPU that flow control allows the guest

	// Protected is what ft status would say, which takes more than a backup in lockstep. Daemons of
	// older versions leave it out.
	Protected *bool `json:"protected,omitempty"`

	// Of the guest.
	CPU         *float64 `json:"guest_cpu,omitempty"`          // part of one CPU of the host, which all of the guest's share; on KVM, of its vCPUs
	Memory      *float64 `json:"guest_memory_bytes,omitempty"` // that its process takes of the host's
	DiskRead    *float64 `json:"guest_disk_read_bytes_per_second,omitempty"`
	DiskWritten *float64 `json:"guest_disk_written_bytes_per_second,omitempty"`
	Received    *float64 `json:"guest_network_received_bytes_per_second,omitempty"`
	Sent        *float64 `json:"guest_network_sent_bytes_per_second,omitempty"`
	// Whether the VM's service_port accepts connections; absent if no port is set or it has not been checked yet.
	Answers *bool `json:"service_answers,omitempty"`

	Checkpoints *CheckpointSample `json:"checkpoints,omitempty"` // The checkpoints of a VM on KVM, with their mean pause and compressed size.
}

// CheckpointSample describes the checkpoints of a Sample.
type CheckpointSample struct {
	Rate  float64 `json:"per_second"`
	Pause float64 `json:"pause_seconds"` // mean
	Size  float64 `json:"bytes"`         // mean, compressed
}

// Tick is what the stream says about every second.
type Tick struct {
	Samples []Sample `json:"samples"`
}

// History is how a VM did.
type History struct {
	Step   float64 `json:"step_seconds"` // the time between points; a point is missing if the VM was off
	Points []Past  `json:"points"`
}

// Past is how a VM did for a while, in the figures of a Sample. What is not known is left
// out.
type Past struct {
	Time    time.Time          `json:"time"`    // the start of the period
	Covered float64            `json:"seconds"` // how many seconds of the period were measured
	Mean    map[string]float64 `json:"mean"`
	Most    map[string]float64 `json:"most"`
}

// History is how a VM did since a time, or in the last day, as its daemon has kept it.
func (c *Client) History(ctx context.Context, name string, since time.Time, points int) (h History, err error) {
	q := url.Values{}
	if !since.IsZero() {
		q.Set("since", since.UTC().Format(time.RFC3339))
	}
	if points > 0 {
		q.Set("points", strconv.Itoa(points))
	}
	return h, c.call(ctx, "GET", "/vms/"+url.PathEscape(name)+"/history?"+q.Encode(), nil, &h)
}
