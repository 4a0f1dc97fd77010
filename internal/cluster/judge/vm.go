// SPDX-License-Identifier: Apache-2.0

package judge

import (
	"cmp"
	"maps"
	"slices"

	"tandem/client"
	"tandem/internal/cluster"
	"tandem/internal/cluster/condition"
	"tandem/internal/cluster/cpushare"
	"tandem/internal/cluster/observe"
	"tandem/internal/cluster/registry"
)

// Facts are what a VM's conditions depend on, apart from its VMInfo and the checks.
type Facts struct {
	Plan     cluster.Status
	Primary  registry.Copy // zero unless it runs
	StartsOn string        // the host on which it is about to start

	// These texts become the evidence of conditions.
	Obstacle string // why the planner does nothing, if its Hold does not say all
	Arbiter  string // what etcd lacks
	Waiting  string // why the only copy that this host knows of waits for a claim

	copies      map[string]registry.Copy // by host
	proof       registry.Proof
	noted       condition.Memory
	voters      []string // hosts that have a vote in the embedded etcd
	unasked     bool     // its guest has powered off, and nobody asked for that
	due         bool     // it should run, even if its last primary has powered off
	puttingBack bool
	alarms      registry.Alarms
	started     uint64 // the epoch of its last start
	damage      []client.Damage
	setAside    string // names the copies of its disks that were set aside
	away        string // where its disks are, if no host that is up has them
	lost        bool   // they have left the cluster with their server
}

// FactsOf collects the facts of a VM that the records hold.
func FactsOf(s *registry.Snapshot, v registry.VM, voters []string) Facts {
	f := Facts{copies: maps.Clone(s.Copies[v.Name]), voters: voters, proof: s.Proof(v), noted: s.Noted, setAside: observe.SetAsideCopies(s, v.Name)}
	if c := f.copies[s.Claims[v.Name].Node]; c.Alive {
		f.Primary = c
	}
	f.unasked, f.due, f.alarms = poweredOffUnasked(s, v), observe.IsOn(s, v), s.States[v.Name].Alarms
	f.damage = observe.DamageOf(s, v)
	f.started = s.States[v.Name].Epoch
	_, f.puttingBack = s.TaskOf(v.Name, client.TaskPutBack)
	if len(v.Spec.ReplicatedDisks()) > 0 && len(observe.UpHosts(s, observe.CurrentHosts(s, v))) == 0 {
		f.away, f.lost = observe.WhereDisksAre(s, v), observe.HasLostDisks(s, v)
	}
	return f
}

// Alone returns the facts that still hold for a host that has lost etcd. No copy could claim the VM then.
func (f Facts) Alone() Facts {
	return Facts{Plan: cluster.Status{Word: cluster.NoArbiter}, copies: f.copies, proof: f.proof, noted: f.noted, voters: f.voters, damage: f.damage, started: f.started}
}

// poweredOffUnasked reports whether a VM is off only because its guest has powered off.
func poweredOffUnasked(s *registry.Snapshot, v registry.VM) bool {
	return s.Copies[v.Name][s.Claims[v.Name].Node].Unasked && v.Power && !observe.IsOn(s, v)
}

// Describe completes a VM: what it depends on, its conditions, and the status and answers that follow from the conditions.
func (sv Survey) Describe(i *registry.VMInfo, f Facts) {
	ev := sv.evidenceOf(i.VM, cmp.Or(i.Primary, &client.CopyInfo{}).Node, f.proof)
	if f.Plan.Word == cluster.NotRunning && ev.servesUnreported() {
		f.Plan.Word = cluster.NeedsBackup
	}
	links := sv.brokenLinks(i, f.Plan.Word == cluster.IsProtected)
	i.Health = slices.Concat(sv.storage(i, f.Primary), sv.drives(i, f), sv.network(i, f), ev.components(), sv.conflicts[i.Name], links, sv.machines(i, f))
	i.SinglePoints = sv.singlePoints(i, f)
	i.Address = ev.shownAddress(i.Address)

	found := slices.Concat(
		copyRules(i, f), primaryRules(i, f), dataRules(i, f), archiveRules(i.Archive), replacedRule(i), ev.conflictRule(), partRule(i, f.Primary), stuckTakeoverRule(i, f),
		waitingRule(f), sv.tieRules(i, f), ev.addressRules(i), ev.guestRules(), ev.warningRules(), ev.lanRules(), ev.blockedRule(i.Health),
		ev.hindranceRules(f), guestSpaceRule(i, f), alarmRule(i, f),
	)
	proofs := condition.Proofs{Guest: ev.guestProof(), Fence: sv.fenceProof(i.Name)}
	for _, b := range i.Backups() {
		// While the primary runs, a backup's silent host may only have lost its daemon. Without a primary, its last report proves nothing.
		lostWithHost := f.Plan.Word == cluster.NotRunning && isDown(i, client.Subject(client.KindHost, b.Node))
		if b.State == cluster.Protected.String() && !lostWithHost {
			o := ev.host(b.Node)
			found = append(found, ev.takeoverRules(o)...)
			proofs.Backups = append(proofs.Backups, ev.takeoverProof(o))
		}
	}

	if len(proofs.Backups) > 0 {
		took, slow := ev.failoverTime(f)
		i.FailoverSeconds, found = took.Seconds(), append(found, slow...)
	}
	found = append(found, ev.heldRule(i, f)...) // last, because the first finding with an ID counts
	i.Conditions = condition.List(i.Name, condition.Standing(found))
	f.noted.Apply(i.Conditions, sv.now)
	muteAccepted(i.Conditions, f.proof)
	muteTrial(i)
	condition.Sum(&i.VMStatus, proofs)
	i.Survives = sv.survives(i, f)
	i.Health = append(i.Health, guestComponents(i)...)
	ev.addEvidence(i)
}

// waitingRule finds a copy that waits for a claim. The other copy may have won it, and serve clients that this host can't see.
func waitingRule(f Facts) []condition.Finding {
	if f.Waiting == "" {
		return nil
	}
	return []condition.Finding{{Kind: condition.WaitsForEtcd, Summary: "the copy on this host waits for etcd", Evidence: f.Waiting}}
}

// muteAccepted mutes the doubts that an operator has accepted under release 0.6.
func muteAccepted(list client.Conditions, p registry.Proof) {
	for at, c := range list {
		if !condition.Accepted(c) && slices.Contains(p.Accepted, condition.Of(c.Kind).Doubt) {
			list[at].Muted = &client.Mute{Condition: c.ID, Reason: AcceptedReason}
		}
	}
}

// muteTrial mutes all of a trial, as a mute of the whole VM does.
func muteTrial(i *registry.VMInfo) {
	for at, c := range i.Conditions {
		if i.IsTrial() && c.Muted == nil {
			i.Conditions[at].Muted = &client.Mute{Condition: i.Name, Reason: "the VM is a trial"}
		}
	}
}

// AcceptedReason is the reason of the mutes that tandem ft accept makes.
const AcceptedReason = "accepted with tandem ft accept"

// guestComponents lists the service and the guest, which are components only while they are down.
func guestComponents(i *registry.VMInfo) (list []client.Component) {
	for _, kind := range []string{client.KindService, client.KindGuest} {
		c := client.Component{Kind: kind, Name: i.Name, State: client.Down}
		about := i.Conditions.Where(func(other client.Condition) bool { return other.Component == c.Subject() })
		if len(about) == 0 || !i.Power {
			continue
		}
		c.Detail = about[0].Text()
		if about[0].Kind == condition.GuestCrashed {
			c.Detail = about[0].Evidence
		}
		list = append(list, c)
	}
	return list
}

// primaryRules find what the primary reports about itself.
func primaryRules(i *registry.VMInfo, f Facts) (list []condition.Finding) {
	host := cmp.Or(i.Primary, &client.CopyInfo{}).Node
	if f.Primary.Crash != "" {
		guest := client.Subject(client.KindGuest, i.Name)
		list = append(list, condition.Finding{Kind: condition.GuestCrashed, Summary: "the guest has crashed", Evidence: f.Primary.Crash, Component: guest})
	}
	if f.Primary.GuestFrozen {
		list = append(list, condition.Finding{Kind: condition.GuestFrozen, Summary: "the guest may be frozen and unable to write", Evidence: "its agent has not confirmed a thaw"})
	}
	if cpushare.Supply(f.Primary.CPU) == cpushare.Starved {
		list = append(list, condition.Finding{Kind: condition.PrimaryStarved, Host: host, Summary: "the primary on " + host + " gets less than a tenth of the CPU time that it needs"})
	}
	if f.Primary.LinkLimits {
		list = append(list, condition.Finding{Kind: condition.LinkLimits, Summary: "the guest is slowed down, because it writes faster than the link to its backup carries"})
	}
	return list
}
