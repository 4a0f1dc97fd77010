// SPDX-License-Identifier: Apache-2.0

package node

import (
	"cmp"
	"slices"
	"time"

	"tandem/cluster"
	"tandem/registry"
	"tandem/replica"
	"tandem/vmspec"
)

// A host is unfit for a VM while one of its own checks fails for something that the VM needs: a bridge, a
// switch, a store, or the drives for replicated disks. The planner moves the VM away from it (cluster.Instance).

const (
	// Hosts notice a fault that they all have at different moments, and the end of it too. So a primary is
	// given up only after its fault has lasted for a while, and only for a host that has been well for a while.
	bridgeGrace = 1500 * time.Millisecond
	otherGrace  = 3 * time.Second
)

// need is something that a VM's hosts must be able to use.
type need struct {
	subject string // of the check
	grace   time.Duration
}

func needsOf(s registry.Spec) (list []need) {
	hang, _ := time.ParseDuration(s.HangTimeout)
	diskGrace := otherGrace + max(hang-time.Duration(replica.DefaultHangTimeout), 0)
	for key, t := range targetsOf([]registry.VM{{Spec: s}}) {
		switch t.kind {
		case KindBridge:
			list = append(list, need{key, bridgeGrace})
		case KindSwitch:
			list = append(list, need{key, otherGrace})
		default:
			for _, subject := range t.subjects() {
				list = append(list, need{subject, diskGrace})
			}
		}
	}
	return list
}

// observeFitness tells the planner which hosts can't serve a VM.
func (y survey) observeFitness(v registry.VM, in *cluster.Instance) {
	for _, n := range needsOf(v.Spec) {
		for host, check := range y.checks[n.subject] {
			age, primary := y.now.Sub(check.Since), host == in.Primary.Host
			recovering := !primary && age >= 0 && age < otherGrace
			if (check.Trouble != "" || recovering) && !slices.Contains(in.Unfit, host) {
				in.Unfit = append(in.Unfit, host)
			}
			in.Ailing = in.Ailing || primary && check.Trouble != "" && age >= n.grace
		}
	}
	slices.Sort(in.Unfit)
}

// whyUnfit says what this host lacks for a VM; it is empty if it lacks nothing.
func (h *health) whyUnfit(s registry.Spec) (why string) {
	needs := needsOf(s)
	for _, check := range h.checks() {
		if check.Trouble != "" && slices.ContainsFunc(needs, func(n need) bool { return n.subject == check.Subject }) {
			why = cmp.Or(why, check.Subject+": "+check.Trouble)
		}
	}
	return why
}

// lacksLAN reports whether the bridge of a VM's first card is down on this host.
func (h *health) lacksLAN(s registry.Spec) bool {
	bridge, has := bridgeOf(vmspec.FirstNetwork(s))
	return has && slices.ContainsFunc(h.checks(), func(c registry.Check) bool { return c.Subject == subject(KindBridge, bridge) && c.Trouble != "" })
}

// pressing reports whether one of this host's checks has changed so recently that a move may be about to become due.
func (h *health) pressing(now time.Time) bool {
	return slices.ContainsFunc(h.checks(), func(c registry.Check) bool { return now.Sub(c.Since).Abs() < 2*otherGrace })
}

// drives lists the drives of the hosts that run a copy of a VM with replicated disks.
func (y survey) drives(i *VMInfo, f vmFacts) (list []Component) {
	if !slices.ContainsFunc(i.Spec.Disks, hasReplicatedAddress) {
		return nil
	}
	for _, c := range y.onEachHost(i, f, Component{Kind: KindDrive}) {
		if c.State == Down { // while they work, the VM's disks stand for them
			list = append(list, c)
		}
	}
	return list
}

// laggardMemory is how long a backup that held its primary back counts against the next one.
const laggardMemory = 30 * time.Minute

// blameLaggard counts a backup that its primary has dropped for holding it back. Each new backup on a sick host
// costs the clients some seconds, so the wait before the next one grows faster than after other failures.
func blameLaggard(st *registry.State, b *registry.Backup, why string, now time.Time) {
	if now.Sub(time.Unix(st.FailedAt, 0)) > laggardMemory {
		st.Laggards = 0
	}
	b.Over, b.Lagged = "it held the VM back, because "+why, true
	st.Failures, st.FailedAt, st.FailedOn = 1+2*st.Laggards, now.Unix(), b.Host
	st.Laggards++
}

// laggardDetail says why a VM has lost a backup that was too slow, until another is ordered.
func laggardDetail(st registry.State) string {
	if b := st.Backup; b != nil && b.Lagged {
		return "the backup on " + b.Host + " was dropped: " + b.Over
	}
	return ""
}
