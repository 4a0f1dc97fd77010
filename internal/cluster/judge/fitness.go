// SPDX-License-Identifier: Apache-2.0

package judge

import (
	"cmp"
	"slices"
	"time"

	"tandem/client"
	"tandem/internal/cluster"
	"tandem/internal/cluster/cpushare"
	"tandem/internal/cluster/registry"
	"tandem/internal/cluster/vmspec"
	"tandem/internal/core/replica"
)

// A host is unfit for a VM while one of its own checks fails for something that the VM needs: a bridge, a
// switch, a store, or the drives for replicated disks. It is unfit too while its copy fails a rehearsal. The planner moves the VM away from it (cluster.Instance).

const (
	// Hosts notice a fault that they all have at different moments, and the end of it too. So a primary is
	// given up only after its fault has lasted for a while, and only for a host that has been well for a while.
	bridgeGrace = 1500 * time.Millisecond
	OtherGrace  = 3 * time.Second
	// A fault dates from the first check that it failed. If a store or a switch falls silent, the checks must time
	// out before any host reports it, and the other hosts may have begun theirs later.
	RemoteGrace = FailuresToReport*(CheckTime+CheckEvery) + OtherGrace
)

// need is something that a VM's hosts must be able to use.
type need struct {
	subject string // of the check
	grace   time.Duration
}

func needsOf(s client.Spec) (list []need) {
	hang, _ := time.ParseDuration(s.HangTimeout)
	longer := max(hang-time.Duration(replica.DefaultHangTimeout), 0)
	for key, t := range TargetsOf([]client.VM{{Spec: s}}) {
		switch t.Kind {
		case client.KindBridge:
			list = append(list, need{key, bridgeGrace})
		case client.KindSwitch:
			list = append(list, need{key, RemoteGrace})
		case client.KindDrive:
			list = append(list, need{key, OtherGrace + longer})
		default:
			for _, subject := range t.Subjects() {
				list = append(list, need{subject, RemoteGrace + longer})
			}
		}
	}
	return list
}

// ObserveFitness tells the planner which hosts can't serve a VM.
func (y Survey) ObserveFitness(v client.VM, in *cluster.Instance) {
	for _, n := range needsOf(v.Spec) {
		if in.Primary.State == cluster.Running && y.failsEverywhere(n.subject) {
			continue
		}
		for host, check := range y.checks[n.subject] {
			age, primary := y.now.Sub(check.Since), host == in.Primary.Host
			recovering := !primary && age >= 0 && age < OtherGrace
			if check.Trouble != "" || recovering {
				in.Unfit = append(in.Unfit, host)
			}
			in.Ailing = in.Ailing || primary && check.Trouble != "" && age >= n.grace
		}
	}
	y.findingsOf(v, in.Primary.Host).observe(in)
	in.Unfit = slices.Compact(slices.Sorted(slices.Values(in.Unfit)))
}

// failsEverywhere reports whether all hosts find a bridge cut off. Then the fault is not theirs, and a doubtful backup is
// better than none. That does not hold for the other needs, because no copy starts without them.
func (y Survey) failsEverywhere(subject string) bool {
	return client.KindOf(subject) == client.KindBridge && len(y.checks[subject]) > 1 && y.judge(client.Component{}, subject).State == client.Down
}

// observe adds the hosts whose copies fail a rehearsal that another copy passes, and that of a primary that is cut off from the LAN.
func (t findings) observe(in *cluster.Instance) {
	for _, host := range hostsOf(t.rehearsed) {
		for _, f := range t.faults(host) {
			// A primary reports the errors of its own disks, and needs the arbiter only when it has no backup to move to.
			if f.Steady && len(t.provenOn(f, host)) > 0 && (host != t.primary || f.Test == client.TestFrames) {
				in.Unfit, in.Ailing = append(in.Unfit, host), in.Ailing || host == t.primary
			}
		}
	}
	if s, is := t.cutOff(); is && !s.Earlier { // if it has answered only before its last move, another would not help
		in.Unfit, in.Ailing = append(in.Unfit, t.primary), true
	}
	if !slices.ContainsFunc(in.Backups(), func(b cluster.Copy) bool { return b.State == cluster.Protected }) {
		return
	}
	for host, e := range t.former { // so that a backup does not move back and forth between hosts that have the same fault
		if slices.ContainsFunc(e.Findings, func(f registry.Finding) bool { return f.Unsuccessful() && len(t.provenOn(f, host)) > 0 }) {
			in.Unfit = append(in.Unfit, host)
		}
	}
}

// drives lists the drives of the hosts that run a copy of a VM with replicated disks.
func (y Survey) drives(i *client.VMInfo, f Facts) (list []client.Component) {
	if !slices.ContainsFunc(i.Spec.Disks, vmspec.HasReplicatedAddress) {
		return nil
	}
	for _, c := range y.onEachHost(i, f, client.Component{Kind: client.KindDrive}) {
		if c.State == client.Down { // while they work, the VM's disks stand for them
			list = append(list, c)
		}
	}
	return list
}

// StarvedText completes a sentence about a primary.
const StarvedText = "gets less than a tenth of the CPU time that it needs: check that host's load and memory"

// ObserveCopies makes the host of a primary unfit if the primary is starved and some backup has enough CPU time.
func ObserveCopies(copies map[string]registry.Copy, in *cluster.Instance) {
	supply := func(c cluster.Copy) cpushare.Supply { return cpushare.Supply(copies[c.Host].CPU) }
	refuge := func(b cluster.Copy) bool {
		return b.State == cluster.Protected && supply(b) == cpushare.Enough && !slices.Contains(in.Unfit, b.Host)
	}
	if supply(in.Primary) != cpushare.Starved || !slices.ContainsFunc(in.Backups(), refuge) {
		return
	}
	for _, c := range append(in.Backups(), in.Primary) {
		if supply(c) != cpushare.Enough {
			in.Unfit = append(in.Unfit, c.Host)
		}
	}
	in.Unfit, in.Ailing = slices.Compact(slices.Sorted(slices.Values(in.Unfit))), true
}

// WhyUnfit says which of a host's checks fails for something that a VM needs; it is empty if none does.
func WhyUnfit(s client.Spec, checks []registry.Check) (why string) {
	needs := needsOf(s)
	for _, check := range checks {
		if check.Trouble != "" && slices.ContainsFunc(needs, func(n need) bool { return n.subject == check.Subject }) {
			why = cmp.Or(why, check.Subject+": "+check.Trouble)
		}
	}
	return why
}
