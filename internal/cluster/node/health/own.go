// SPDX-License-Identifier: Apache-2.0

package health

import (
	"slices"
	"time"

	"tandem/client"
	"tandem/internal/cluster/judge"
	"tandem/internal/cluster/probe"
	"tandem/internal/cluster/registry"
	"tandem/internal/cluster/vmspec"
)

// Own is the evidence that this host has collected (package evidence).
type Own struct {
	Evidence map[string]registry.Evidence // by VM
	At       time.Time
	Reflects bool     // see registry.Report
	Heard    []string // the machines that have just answered a test frame
	Served   []string // the VMs that have no copy on this host, and answer at their addresses while it has no quorum
}

// SetEvidence replaces this host's evidence.
func (hm *Monitor) SetEvidence(own Own) { hm.own.Store(&own) }

func (hm *Monitor) evidence() Own {
	if own := hm.own.Load(); own != nil {
		return *own
	}
	return Own{}
}

// ServiceAnswers reports whether a VM passes its checks, or its service port answers every host that checks it. It returns nil if that is not known.
func (hm *Monitor) ServiceAnswers(vm string) *bool {
	i, _ := hm.VM(vm)
	if i.Spec.Service == 0 && i.Spec.HasCheck() && i.GuestAnswers.Verdict != client.NotKnown {
		return new(i.GuestAnswers.Verdict == client.Yes)
	}
	f := hm.evidence().Evidence[vm].Find(client.TestPort, registry.Segment{})
	if f.Result == "" || f.Result == client.Pending {
		return nil
	}
	return new(f.Result == client.Passed && (hm.records.Trouble() != nil || i.GuestAnswers.Verdict != client.No))
}

// NoteAlive notes a sign of life from another server on the clients' network, other than a test frame.
func (hm *Monitor) NoteAlive(server string, at time.Time) {
	hm.mu.Lock()
	defer hm.mu.Unlock()
	if hm.alive == nil {
		hm.alive = map[string]time.Time{}
	}
	if at.After(hm.alive[server]) {
		hm.alive[server] = at
	}
}

// AliveAt returns the time of the last such sign. It is zero if there was none.
func (hm *Monitor) AliveAt(server string) time.Time {
	hm.mu.Lock()
	defer hm.mu.Unlock()
	return hm.alive[server]
}

// StillRunning returns the machines in a list that have just given a sign of life on the clients' network.
func (hm *Monitor) StillRunning(machines []string) []string {
	heard := hm.evidence().Heard
	return slices.DeleteFunc(slices.Clone(machines), func(name string) bool {
		return !slices.Contains(heard, name) && time.Since(hm.AliveAt(name)) >= probe.HeardTime
	})
}

// ServedElsewhere lists the VMs that answer from another host while this host has no quorum.
func (hm *Monitor) ServedElsewhere() []string { return hm.evidence().Served }

// LacksLAN reports whether this host has bridges or uplinks for VMs, and none of them reaches its LAN.
func (hm *Monitor) LacksLAN() bool {
	bridges := slices.DeleteFunc(hm.Checks(), func(c registry.Check) bool { return !client.LeadsToLAN(client.KindOf(c.Subject)) })
	return len(bridges) > 0 && !slices.ContainsFunc(bridges, func(c registry.Check) bool { return c.Trouble == "" })
}

// FailingChecks lists this host's checks that fail.
func (hm *Monitor) FailingChecks() []registry.Check {
	return slices.DeleteFunc(hm.Checks(), func(c registry.Check) bool { return c.Trouble == "" })
}

// CutOffSince returns when one of a VM's bridges or uplinks on this host has last reached its LAN. It is zero while all of them do.
// failing is the result of FailingChecks, which serves for all VMs.
func (hm *Monitor) CutOffSince(s vmspec.Spec, failing []registry.Check) time.Time {
	if len(failing) == 0 {
		return time.Time{}
	}
	targets := judge.TargetsOf([]registry.VM{{Spec: s}})
	for _, c := range failing {
		if t, used := targets[c.Subject]; used && client.LeadsToLAN(t.Kind) {
			return c.Since.Add(-hm.local.LAN.Timeout)
		}
	}
	return time.Time{}
}

// JustLostEtcd reports whether etcd answered so recently that this host may not have noticed yet that it has lost its LAN too.
func (hm *Monitor) JustLostEtcd(now time.Time) bool {
	read := hm.read.Load()
	return read != nil && now.Sub(*read) < hm.local.LAN.Timeout+judge.OtherGrace
}

// Pressing reports whether one of this host's checks has changed so recently that a move may be about to become due.
func (hm *Monitor) Pressing(now time.Time) bool {
	return slices.ContainsFunc(hm.Checks(), func(c registry.Check) bool { return now.Sub(c.Since).Abs() < judge.RemoteGrace+judge.OtherGrace })
}

// WhyUnfit says what this host lacks for a VM; it is empty if it lacks nothing.
func (hm *Monitor) WhyUnfit(s vmspec.Spec) string { return judge.WhyUnfit(s, hm.Checks()) }
