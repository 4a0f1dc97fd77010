// SPDX-License-Identifier: Apache-2.0

package doctor

import (
	"context"
	"fmt"
	"slices"
	"time"

	"tandem/client"
	"tandem/internal/cluster/vmspec"
	"tandem/internal/host"
)

// failover says whether the hosts keep the --failover-time of the VMs that have one.
func (d *Doctor) failover(context.Context) (grade, found, remedy string) {
	if d.cluster.unknown != nil {
		return d.cluster.unchecked("the cluster's VMs").merge()
	}
	vms := slices.DeleteFunc(slices.Clone(d.cluster.vms), func(v client.VMInfo) bool { return !vmspec.Parse(v.Spec).Timers().Urgent })
	if len(vms) == 0 {
		return gradeOK, "no VM has a --failover-time", ""
	}
	return judgeFailovers(vms, longestStall(2*time.Second))
}

func judgeFailovers(vms []client.VMInfo, stall time.Duration) (grade, found, remedy string) {
	var fs findings
	fs.add(gradeOK, "", "this host wakes a thread up to %.1f ms late", 1000*stall.Seconds())
	for _, v := range vms {
		timers := vmspec.Parse(v.Spec).Timers()
		needs := fmt.Sprintf("%s needs %.0f of its %d ms", v.Name, 1000*v.FailoverSeconds, timers.Failover.Milliseconds())
		switch {
		case v.FailoverSeconds == 0:
			fs.add(gradeSkipped, "", "the time of %s is not measured yet", v.Name)
		case v.FailoverSeconds > timers.Failover.Seconds():
			fs.add(gradeWarning, "give the servers and the witness drives that flush faster, or give "+v.Name+" a longer --failover-time", "%s", needs)
		default:
			fs.add(gradeOK, "", "%s", needs)
		}
		if stall > timers.Timeout/3 {
			fs.add(gradeWarning, "reserve CPUs for "+v.Name+" with --host-cpus, or give it a longer --failover-time: such delays cause false alarms", "")
		}
	}
	return fs.merge()
}

// longestStall measures how late a sleeping thread with a copy's priority wakes up.
func longestStall(during time.Duration) (longest time.Duration) {
	_ = host.PrioritizeFully() // without the right, the delays only look worse
	for end := time.Now().Add(during); time.Now().Before(end); {
		began := time.Now()
		time.Sleep(time.Millisecond)
		longest = max(longest, time.Since(began)-time.Millisecond)
	}
	return longest
}
