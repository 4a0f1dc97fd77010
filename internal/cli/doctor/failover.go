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
func (d *Doctor) failover(ctx context.Context) (grade, found, remedy string) {
	ctx, cancel := context.WithTimeout(ctx, 3*time.Second)
	defer cancel()
	vms, err := client.NewClient(d.Run).VMs(ctx)
	if err != nil { // the check of the daemon tells of that
		return gradeOK, "not checked, because no daemon lists the VMs", ""
	}
	vms = slices.DeleteFunc(vms, func(v client.VMInfo) bool { return !vmspec.TimersOf(v.Spec).Urgent })
	if len(vms) == 0 {
		return gradeOK, "no VM has a --failover-time", ""
	}
	return judgeFailovers(vms, longestStall(2*time.Second))
}

func judgeFailovers(vms []client.VMInfo, stall time.Duration) (grade, found, remedy string) {
	grade, found = gradeOK, fmt.Sprintf("this host wakes a thread up to %.1f ms late", 1000*stall.Seconds())
	for _, v := range vms {
		timers := vmspec.TimersOf(v.Spec)
		if v.FailoverSeconds == 0 {
			found += "; the time of " + v.Name + " is not measured yet"
		} else {
			found += fmt.Sprintf("; %s needs %.0f of its %d ms", v.Name, 1000*v.FailoverSeconds, timers.Failover.Milliseconds())
		}
		switch {
		case stall > timers.Timeout/3:
			grade, remedy = gradeWarning, "reserve CPUs for "+v.Name+" with --host-cpus, or give it a longer --failover-time: such delays cause false alarms"
		case v.FailoverSeconds > timers.Failover.Seconds():
			grade, remedy = gradeWarning, "give the servers and the witness drives that flush faster, or give "+v.Name+" a longer --failover-time"
		}
	}
	return grade, found, remedy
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
