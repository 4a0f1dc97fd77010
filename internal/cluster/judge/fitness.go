// SPDX-License-Identifier: Apache-2.0

package judge

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"tandem/client"
	"tandem/internal/cluster"
	"tandem/internal/cluster/cpushare"
	"tandem/internal/cluster/registry"
	"tandem/internal/cluster/vmspec"
	"tandem/internal/core/ft"
	"tandem/internal/host/volume"
)

// This file tells the planner which hosts are unfit for a VM. The planner then moves the VM's copies away from them.
//
// A host is unfit while one of its own checks fails for something that the VM needs: a bridge, an uplink, a switch, a store, or
// the drives for replicated disks. It is also unfit while its backup fails a rehearsal that another host passes, while the guest is
// cut off there, and while its primary is starved of CPU time.
//
// The rule: a primary is given up (Instance.Ailing) only for a fault that has lasted, and only for a host that shows no such fault.
//
//  1. A check must have failed for its grace, which is longer than the other hosts need to report the same fault. So a fault
//     that all hosts share makes them all unfit before it moves anything.
//  2. Another host stays unfit for OtherGrace after its check passes again. So the end of a shared fault moves nothing either.
//  3. A failed test of the LAN counts only if its other end is known to work (lan.go), and a host that is tested must be attached
//     to each of the guest's segments, or at least better than the primary's host (isBetterHost).
//  4. Only the primary's host can be tested for filters on the guest's own addresses, so a move may make things worse. The guest
//     then returns to the last host that served it (fallbackHost), and the proof bars the host that failed (memory.go).
//
// A wrong verdict costs a move, but no data: a move is an ordinary handover (package ft). The rule assumes that the hosts
// check on time, and 1 and 2 assume that their clocks agree to well within OtherGrace. Rule 3 of test/truth checks the outcome.

const (
	// Hosts notice the start and the end of a shared fault at different moments. The graces cover that difference.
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

func needsOf(s vmspec.Spec) (list []need) {
	longer := max(s.Timers().Hang-time.Duration(ft.DefaultHangTimeout), 0)
	for key, t := range TargetsOf([]registry.VM{{Spec: s}}) {
		switch t.Kind {
		case client.KindBridge, client.KindUplink:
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
func (sv Survey) ObserveFitness(v registry.VM, in *cluster.Instance) {
	for _, n := range needsOf(v.Spec) {
		if in.Primary.State == cluster.Running && sv.failsEverywhere(n.subject) {
			continue
		}
		for host, check := range sv.checks[n.subject] {
			age, primary := sv.now.Sub(check.Since), host == in.Primary.Host
			recovering := !primary && age >= 0 && age < OtherGrace
			if check.Trouble != "" || recovering {
				in.Unfit = append(in.Unfit, host)
			}
			if primary && check.Trouble != "" && age >= n.grace {
				in.Ailing = true
			}
		}
	}
	ev := sv.evidenceOf(v, in.Primary.Host, sv.snapshot.Proof(v))
	ev.observeRehearsals(in)
	if in.Primary.State == cluster.Running {
		ev.observeLAN(in)
	}
	in.Unfit = slices.Compact(slices.Sorted(slices.Values(in.Unfit)))
}

// failsEverywhere reports whether all hosts find a bridge cut off. The fault is then in the LAN, and a backup that may be cut off is
// better than none. That does not hold for the other needs, because no copy starts without them.
func (sv Survey) failsEverywhere(subject string) bool {
	return client.LeadsToLAN(client.KindOf(subject)) && len(sv.checks[subject]) > 1 && sv.withState(client.Component{}, subject).State == client.Down
}

func hasProtectedBackup(in *cluster.Instance) bool {
	return slices.ContainsFunc(in.Backups(), func(b cluster.Copy) bool { return b.State == cluster.Protected })
}

// observeRehearsals adds the hosts whose backups fail a rehearsal that another copy passes. A primary reports the errors
// of its own disks, and needs the arbiter only when it has no backup to move to.
func (ev *vmEvidence) observeRehearsals(in *cluster.Instance) {
	for _, o := range ev.hosts {
		failed := o.faults()
		if hasProtectedBackup(in) { // so that a backup does not move back and forth between hosts that have the same fault
			failed = slices.AppendSeq(failed, o.former.All)
		}
		passesElsewhere := func(f registry.Finding) bool {
			return f.Test.IsRehearsal() && f.Unsuccessful() && ev.provenOnOtherHost(o, f.Test, f.Segment())
		}
		if o != ev.primary && slices.ContainsFunc(failed, passesElsewhere) {
			in.Unfit = append(in.Unfit, o.name)
		}
	}
}

// observeLAN adds the hosts on which the guest is not reached, or would not be. Such a host may still get a VM's only
// backup, which keeps its disks current and shows when the fault has ended.
func (ev *vmEvidence) observeLAN(in *cluster.Instance) {
	r := ev.reach()
	fallback := ev.fallbackHost(r)
	mustLeave := r.Verdict == client.No || fallback != ""
	var unfit []string
	hasFitHost := false
	for _, o := range ev.hosts {
		if o == ev.primary {
			continue
		}
		tested := o.asked.Owner != "" || o.rehearses
		failsIn := func(s registry.Segment) bool {
			noBetter := tested && !ev.isBetterHost(o, s)
			lastBackupFailed := hasProtectedBackup(in) && o.former.Find(client.TestFrames, s).Unsuccessful()
			return ev.attachment(o, s).Verdict == client.No || mustLeave && (noBetter || lastBackupFailed)
		}
		_, barred := ev.proof.Barred[o.name]
		failedBefore := barred || !o.rehearses && slices.Contains(ev.proof.Suspects, o.name)
		chosenByOperator := ev.vm.Move != nil && !ev.vm.Move.Ended() && ev.vm.Move.To == o.name
		mayTryAgain := chosenByOperator || o.name == fallback
		if slices.ContainsFunc(ev.segments, failsIn) || failedBefore && !mayTryAgain {
			unfit = append(unfit, o.name)
		} else {
			hasFitHost = true
		}
	}
	if !ev.vm.FT || hasProtectedBackup(in) || hasFitHost {
		in.Unfit = append(in.Unfit, unfit...)
	}
	if mustLeave && hasFitHost {
		in.Unfit, in.Ailing = append(in.Unfit, ev.primary.name), true
		in.Retreats = ev.proof.Server != "" && ev.proof.Server != ev.primary.name
	}
}

// isBetterHost reports whether there is evidence that a host is attached to a segment, or at least better attached than the primary's host.
func (ev *vmEvidence) isBetterHost(o *observer, in registry.Segment) bool {
	a := ev.attachment(o, in)
	if a.Verdict == client.Yes {
		return true
	}
	return a.Doubt != client.DoubtPending && o.hearsLAN(in) && ev.isWorseAttached(ev.primary, in)
}

// fallbackHost returns the host that a guest goes back to, because it was reached there and has not been reached since it left.
// That host may be barred: if the guest is reached on neither host, the test that barred it may have been at fault.
func (ev *vmEvidence) fallbackHost(r reach) string {
	last := ev.proof.Server
	unheardByLast := func(in registry.Segment) bool {
		bothAttached := ev.attachment(ev.primary, in).Verdict == client.Yes && ev.attachment(ev.host(last), in).Verdict == client.Yes
		return bothAttached && ev.primary.find(client.TestAddress, in).Proven() && ev.host(last).find(client.TestAddress, in).Unsuccessful()
	}
	unreached := r.Verdict == client.No || r.Doubt == client.DoubtPath && slices.ContainsFunc(ev.segments, unheardByLast)
	barredConclusively := ev.proof.Barred[last].Test == client.TestGuestMAC
	if last == ev.primary.name || barredConclusively || !unreached {
		return ""
	}
	return last
}

// StartHost returns the host on which a VM should start, if that matters. That is the host in its settings. But while some host is
// known to cut the guest off, and the settings name no other, it is the last host on which the guest was reached.
func StartHost(s *registry.Snapshot, v registry.VM) string {
	p := s.Proof(v)
	bad := slices.AppendSeq(slices.Clone(p.Suspects), maps.Keys(p.Barred))
	namesGoodHost := v.Spec.Host != "" && !slices.Contains(bad, v.Spec.Host)
	if len(bad) == 0 || namesGoodHost || slices.Contains(bad, p.Server) {
		return v.Spec.Host
	}
	return cmp.Or(p.Server, v.Spec.Host)
}

// drives lists the drives of the hosts that run a copy of a VM with replicated disks.
func (sv Survey) drives(i *registry.VMInfo, f Facts) (list []client.Component) {
	if !slices.ContainsFunc(i.Spec.Disks, volume.Disk.IsReplicated) {
		return nil
	}
	for _, c := range sv.onEachHost(i, f, client.Component{Kind: client.KindDrive}) {
		if c.State == client.Down { // while a drive works, the VM's disks are listed instead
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
	couldTakeOver := func(b cluster.Copy) bool {
		return b.State == cluster.Protected && supply(b) == cpushare.Enough && !slices.Contains(in.Unfit, b.Host)
	}
	if supply(in.Primary) != cpushare.Starved || !slices.ContainsFunc(in.Backups(), couldTakeOver) {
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
func WhyUnfit(s vmspec.Spec, checks []registry.Check) (why string) {
	needs := needsOf(s)
	for _, check := range checks {
		if check.Trouble != "" && slices.ContainsFunc(needs, func(n need) bool { return n.subject == check.Subject }) {
			why = cmp.Or(why, check.Subject+": "+check.Trouble)
		}
	}
	return why
}
