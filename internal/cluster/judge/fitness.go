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
	longer := max(hang-time.Duration(ft.DefaultHangTimeout), 0)
	for key, t := range TargetsOf([]client.VM{{Spec: s}}) {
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
	t := y.findingsOf(v, in.Primary.Host, y.snapshot.Proof(v))
	t.observeRehearsals(in)
	if in.Primary.State == cluster.Running {
		t.observeLAN(in)
	}
	in.Unfit = slices.Compact(slices.Sorted(slices.Values(in.Unfit)))
}

// failsEverywhere reports whether all hosts find a bridge cut off. Then the fault is not theirs, and a doubtful backup is
// better than none. That does not hold for the other needs, because no copy starts without them.
func (y Survey) failsEverywhere(subject string) bool {
	return client.LeadsToLAN(client.KindOf(subject)) && len(y.checks[subject]) > 1 && y.judge(client.Component{}, subject).State == client.Down
}

func hasProtectedBackup(in *cluster.Instance) bool {
	return slices.ContainsFunc(in.Backups(), func(b cluster.Copy) bool { return b.State == cluster.Protected })
}

// observeRehearsals adds the hosts whose backups fail a rehearsal that another copy passes. A primary reports the errors
// of its own disks, and needs the arbiter only when it has no backup to move to.
func (t *findings) observeRehearsals(in *cluster.Instance) {
	for _, o := range t.hosts {
		failed := o.faults()
		if hasProtectedBackup(in) { // so that a backup does not move back and forth between hosts that have the same fault
			failed = slices.AppendSeq(failed, o.former.All)
		}
		if o != t.primary && slices.ContainsFunc(failed, func(f registry.Finding) bool {
			return f.Test.IsRehearsal() && f.Unsuccessful() && t.provenBesides(o, f.Test, f.Segment())
		}) {
			in.Unfit = append(in.Unfit, o.name)
		}
	}
}

// observeLAN adds the hosts on which the guest is not reached, or would not be. Such a host may still get a VM's only
// backup, which keeps its disks current and shows when the fault has ended.
func (t *findings) observeLAN(in *cluster.Instance) {
	r := t.reach()
	retreat := t.retreat(r)
	leaves := r.Verdict == client.No || retreat != ""
	var unfit []string
	refuge := false
	for _, o := range t.hosts {
		_, barred := t.proof.Barred[o.name]
		asked := t.vm.Move != nil && !t.vm.Move.Ended() && t.vm.Move.To == o.name
		tested := o.asked.Owner != "" || o.rehearses
		bad := slices.ContainsFunc(t.segments, func(s registry.Segment) bool {
			return t.attachment(o, s).Verdict == client.No || leaves && tested && !t.isRefuge(o, s) ||
				leaves && hasProtectedBackup(in) && o.former.Find(client.TestFrames, s).Unsuccessful()
		})
		switch {
		case o == t.primary:
		case bad, !asked && o.name != retreat && (barred || !o.rehearses && slices.Contains(t.proof.Suspects, o.name)):
			unfit = append(unfit, o.name)
		default:
			refuge = true
		}
	}
	if !t.vm.FT || hasProtectedBackup(in) || refuge {
		in.Unfit = append(in.Unfit, unfit...)
	}
	if leaves && refuge {
		in.Unfit, in.Ailing = append(in.Unfit, t.primary.name), true
		in.Retreats = t.proof.Server != "" && t.proof.Server != t.primary.name
	}
}

// isRefuge reports whether there is evidence that a host is attached to a segment, or at least better than the primary's.
func (t *findings) isRefuge(o *observer, in registry.Segment) bool {
	a := t.attachment(o, in)
	return a.Verdict == client.Yes || a.Doubt != client.DoubtPending && o.hearsLAN(in) && t.outdone(t.primary, in)
}

// retreat returns the host that a guest goes back to, because it was reached there and has not been since it left.
// That host may be barred: if the guest is not reached on either, the test that barred it may have been at fault.
func (t *findings) retreat(r reach) string {
	last := t.proof.Server
	unheard := r.Doubt == client.DoubtPath && slices.ContainsFunc(t.segments, func(in registry.Segment) bool {
		return t.attachment(t.primary, in).Verdict == client.Yes && t.attachment(t.host(last), in).Verdict == client.Yes &&
			t.primary.find(client.TestAddress, in).Proven() && t.host(last).find(client.TestAddress, in).Unsuccessful()
	})
	conclusive := t.proof.Barred[last].Test == client.TestGuestMAC
	if last == t.primary.name || conclusive || r.Verdict != client.No && !unheard {
		return ""
	}
	return last
}

// StartHost is the host on which a VM should start, if that matters. While some host is known to cut the guest off, it is the last one that did not.
func StartHost(s *registry.Snapshot, v client.VM) string {
	p := s.Proof(v)
	bad := slices.AppendSeq(slices.Clone(p.Suspects), maps.Keys(p.Barred))
	if len(bad) == 0 || v.Spec.Host != "" && !slices.Contains(bad, v.Spec.Host) || slices.Contains(bad, p.Server) {
		return v.Spec.Host
	}
	return cmp.Or(p.Server, v.Spec.Host)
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
