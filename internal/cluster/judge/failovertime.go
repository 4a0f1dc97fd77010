// SPDX-License-Identifier: Apache-2.0

package judge

import (
	"fmt"
	"slices"
	"time"

	"tandem/client"
	"tandem/internal/cluster/condition"
	"tandem/internal/cluster/observe"
	"tandem/internal/cluster/registry"
)

// slowFailover is the factor by which a failover may exceed the VM's failover time without a warning.
const slowFailover = 4

// failoverTime adds up how long the loss of one of a VM's servers would interrupt it, and finds whether that is far too long.
// The time is 0 until something has been measured.
func (ev *vmEvidence) failoverTime(f Facts) (time.Duration, []condition.Finding) {
	var mark, claim time.Duration
	var slowestDisk, slowestVoter string // for the evidence
	for _, o := range ev.hosts {
		if took := o.find(client.TestDisk, registry.Segment{}).Took; took > mark {
			mark, slowestDisk = took, " on "+o.name
		}
		claim = max(claim, o.find(client.TestArbiter, registry.Segment{}).Took)
	}
	var flush time.Duration
	for _, h := range ev.nodes {
		votes := len(f.voters) == 0 || slices.Contains(f.voters, h.Name)
		if took := time.Duration(h.FlushSeconds * float64(time.Second)); votes && took > flush {
			flush, slowestVoter = took, fmt.Sprintf("; a flush of etcd on %s takes %d ms", h.Name, took.Milliseconds())
		}
	}
	claim = max(claim, 2*flush) // a claim may wait for the flush in progress, and then for its own
	if claim == 0 {
		return 0, nil
	}
	timers := observe.TimersOf(ev.vm.Spec, f.alarms)
	total := max(timers.Timeout, timers.MaxLag) + mark + claim
	if total <= slowFailover*timers.Failover {
		return total, nil
	}
	return total, []condition.Finding{{Kind: condition.FailoverSlow, Summary: fmt.Sprintf("a failover would take far longer than %v", timers.Failover.Round(time.Millisecond)),
		Evidence: fmt.Sprintf("marking the disks takes %d ms%s, and a claim at least %d ms%s", mark.Milliseconds(), slowestDisk, claim.Milliseconds(), slowestVoter)}}
}

// alarmRule finds a VM that has had so many false alarms that it runs with a longer timeout, or would if it could.
func alarmRule(i *registry.VMInfo, f Facts) []condition.Finding {
	wanted := i.Spec.Timers()
	if !f.Primary.Alive || !i.FT || !f.alarms.AreMany(wanted.Timeout) {
		return nil
	}
	evidence := fmt.Sprintf("a copy that was only slow was taken for dead %d times, last on %s", f.alarms.Count, f.alarms.Host)
	if f.Primary.Timeout > wanted.Timeout {
		evidence += fmt.Sprintf(", so the copies wait for %v instead of %v", f.Primary.Timeout, wanted.Timeout)
	}
	return []condition.Finding{{Kind: condition.FalseAlarms, Summary: "false alarms keep it from its failover time", Evidence: evidence}}
}
