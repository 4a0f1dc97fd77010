// SPDX-License-Identifier: Apache-2.0

package samples

import (
	"tandem/client"
	"tandem/internal/host/control"
)

// addCheckpoints adds the checkpoints that were taken between two statuses.
func addCheckpoints(x *client.Sample, st, last control.Status, seconds float64) {
	if now, was := st.Checkpoints, last.Checkpoints; now != nil && was != nil && now.Count > was.Count {
		n := float64(now.Count - was.Count)
		x.Checkpoints = &client.CheckpointSample{Rate: n / seconds, Pause: (now.Paused - was.Paused) / n, Size: float64(now.Bytes-was.Bytes) / n}
	}
}

// addGuest adds what the guest has used between two statuses.
func addGuest(x *client.Sample, st, last control.Status, seconds float64) {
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
