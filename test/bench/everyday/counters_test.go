// SPDX-License-Identifier: Apache-2.0

//go:build e2e

package everyday

import (
	"github.com/prometheus/procfs"

	"tandem/internal/host/control"
	"tandem/test/lab"
)

// counter is a figure that only grows. Its name says what it is once it has been divided by the requests.
type counter struct {
	name  string
	value float64
}

// count reads the counters of a VM's copies. The guest runs on the main thread of the primary.
func (s site) count(copies []replica) []counter {
	primary := copies[0]
	thread := lab.Must(lab.Must(procfs.NewProc(primary.pid)).Thread(primary.pid))
	io := lab.Must(thread.IO())
	status := lab.Must(control.NewClient(s.Path(primary.host, "run", "vms", vmName, "control.sock")).Status())
	list := []counter{
		{"reads and writes of the guest's thread, for 100 requests", 100 * float64(io.SyscR+io.SyscW)},
		{"its wake-ups, for 100 requests", 100 * float64(lab.Must(thread.NewStatus()).VoluntaryCtxtSwitches)},
		{"exits from translated code, for 100 requests", 100 * float64(status.Engine.Entries)},
		{"log entries, for 100 requests", 100 * float64(status.Entries)},
	}
	for i, c := range copies {
		list = append(list, counter{"the " + roles[i] + "'s CPU, in µs a request", float64(lab.CPUTime(c.pid).Microseconds())})
	}
	return list
}
