// SPDX-License-Identifier: Apache-2.0

package nodeapi

import (
	"context"
	"net/url"
	"strconv"
	"time"

	"tandem/host/control"
	"tandem/registry"
)

// VMEvent is what happened to a VM, on the stream.
type VMEvent struct {
	VM string `json:"vm"`
	registry.Event
}

// Gone names what is no more, on the stream: a VM or a node.
type Gone struct {
	Kind string `json:"kind"`
	Name string `json:"name"`
}

// Sample is how a VM's primary did for about a second.
type Sample struct {
	Time    time.Time `json:"time"`
	VM      string    `json:"vm"`
	Node    string    `json:"node"`
	Epoch   uint64    `json:"epoch"`
	State   string    `json:"state"`
	Lag     float64   `json:"execution_lag_seconds"`
	LogRate float64   `json:"log_bytes_per_second"`
	Delay   float64   `json:"output_delay_seconds"` // mean, of outputs released meanwhile
	Outputs float64   `json:"outputs_per_second"`
	Share   float64   `json:"cpu_share"`

	// Protected is what ft status would say, which takes more than a backup in lockstep. Daemons of
	// older versions leave it out.
	Protected *bool `json:"protected,omitempty"`

	// Of the guest; what a copy of an older version does not tell is left out.
	CPU         *float64 `json:"guest_cpu,omitempty"`          // part of one CPU of the host, which all of the guest's share; on KVM, of its vCPUs
	Memory      *float64 `json:"guest_memory_bytes,omitempty"` // that its process takes of the host's
	DiskRead    *float64 `json:"guest_disk_read_bytes_per_second,omitempty"`
	DiskWritten *float64 `json:"guest_disk_written_bytes_per_second,omitempty"`
	Received    *float64 `json:"guest_network_received_bytes_per_second,omitempty"`
	Sent        *float64 `json:"guest_network_sent_bytes_per_second,omitempty"`
	Answers     *bool    `json:"service_answers,omitempty"` // somebody does at the VM's service port

	Checkpoints *CheckpointSample `json:"checkpoints,omitempty"` // of a VM on KVM, if it has taken some
}

// CheckpointSample describes the checkpoints of a Sample.
type CheckpointSample struct {
	Rate  float64 `json:"per_second"`
	Pause float64 `json:"pause_seconds"` // mean
	Size  float64 `json:"bytes"`         // mean, compressed
}

// AddCheckpoints adds the checkpoints that were taken meanwhile.
func (x *Sample) AddCheckpoints(st, last control.Status, seconds float64) {
	if now, was := st.Checkpoints, last.Checkpoints; now != nil && was != nil && now.Count > was.Count {
		n := float64(now.Count - was.Count)
		x.Checkpoints = &CheckpointSample{Rate: n / seconds, Pause: (now.Paused - was.Paused) / n, Size: float64(now.Bytes-was.Bytes) / n}
	}
}

// Tick is what the stream says about every second.
type Tick struct {
	Samples []Sample `json:"samples"`
}

// AddGuest adds what the guest used meanwhile.
func (x *Sample) AddGuest(st, last control.Status, seconds float64) {
	if st.Guest == nil || last.Guest == nil || st.Guest.Busy < last.Guest.Busy {
		return
	}
	now, was := st.Guest, last.Guest
	rate := func(now, was uint64) *float64 { return new(float64(now-min(was, now)) / seconds) }
	threads := 1
	if st.Checkpoints != nil {
		threads = max(st.Checkpoints.Threads, 1)
	}
	x.CPU = new(min(1, (now.Busy-was.Busy)/seconds/float64(threads)))
	x.DiskRead, x.DiskWritten = rate(now.DiskRead, was.DiskRead), rate(now.DiskWritten, was.DiskWritten)
	x.Received, x.Sent = rate(now.Received, was.Received), rate(now.Sent, was.Sent)
}

// History is how a VM did.
type History struct {
	Step   float64 `json:"step_seconds"` // from point to point; where one is missing nobody ran
	Points []Past  `json:"points"`
}

// Past is how a VM did for a while, in the figures of a Sample. What is not known is left
// out.
type Past struct {
	Time    time.Time          `json:"time"`    // when it began
	Covered float64            `json:"seconds"` // of which the figures tell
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
