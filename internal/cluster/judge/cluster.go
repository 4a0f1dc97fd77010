// SPDX-License-Identifier: Apache-2.0

package judge

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	"tandem/client"
	"tandem/internal/base/release"
	"tandem/internal/cluster"
	"tandem/internal/cluster/condition"
	"tandem/internal/cluster/observe"
	"tandem/internal/cluster/registry"
)

// machineKinds are the conditions of the components that VMs share, besides stores and switches.
var machineKinds = map[string]client.ConditionKind{
	client.KindHost:    condition.HostDown,
	client.KindWitness: condition.WitnessDown,
	client.KindLink:    condition.LinkDown,
}

// ComponentRule finds the cluster's components that have failed, or that nobody has checked.
func ComponentRule(components []client.Component) (list []condition.Finding) {
	for _, c := range components {
		kind := cmp.Or(machineKinds[c.Kind], partKinds[c.Kind])
		switch {
		case c.Kind == client.KindEtcd: // the daemon raises NoQuorum itself, with the reason
		case c.Failed():
			list = append(list, failureOf(kind, c))
		case c.State == client.Unknown:
			list = append(list, condition.Finding{Kind: condition.NotChecked, Subject: c.Subject(), Summary: c.Title() + " has not been checked yet", Component: c.Subject()})
		}
	}
	return list
}

// clusterConditions lists the conditions that are about no single VM.
func (sv Survey) clusterConditions(v *View, voters []string) client.Conditions {
	found := slices.Concat(ComponentRule(v.Components), sv.spaceRule(v), damageRule("", observe.LeftoverDamage(sv.snapshot)), sv.uncheckedRule(), sv.lossRule(), sv.tunnelRule(), sv.expiryRules(), sv.targetRule(), sv.pulseRule(v), sv.fenceRule(), sv.orderRules(), sv.upgradeRule(), sv.releaseRule(), sv.rotationRule())
	for _, h := range sv.nodes {
		if !slices.ContainsFunc(found, func(f condition.Finding) bool { return f.Kind == condition.SplitBrain }) {
			found = append(found, SplitRule(sv.snapshot.Alive[h.Name].Health)...)
		}
		found = append(found, FullRule(sv.snapshot.Alive[h.Name].Health)...)
		host := client.Subject(client.KindHost, h.Name)
		switch state, needs := sv.Maintenance(h, voters); state {
		case client.MaintenanceEntering:
			found = append(found, condition.Finding{Kind: condition.MaintenanceEntering, Subject: h.Name, Component: host,
				Summary: host + " is being evacuated, and must stay on", Evidence: needs})
		case client.MaintenanceReady:
			found = append(found, condition.Finding{Kind: condition.Maintenance, Subject: h.Name, Component: host,
				Summary: host + " is evacuated, and safe to switch off"})
		}
	}
	list := condition.List("", found)
	sv.snapshot.Noted.Apply(list, sv.now)
	return list
}

// SplitRule finds a split brain that a server's peer query has shown. The report may be nil.
func SplitRule(r *registry.Report) []condition.Finding {
	if r == nil || r.Split == "" {
		return nil
	}
	return []condition.Finding{{Kind: condition.SplitBrain, Summary: "there is a second cluster with the same VMs", Evidence: r.Split}}
}

// FullRule finds the machines that have told a server that their drive is full. The report may be nil.
func FullRule(r *registry.Report) (list []condition.Finding) {
	for _, machine := range cmp.Or(r, &registry.Report{}).Full {
		list = append(list, condition.Finding{Kind: condition.DriveFull, Subject: machine, Summary: "the drive of " + machine + " is full", Evidence: "it has no space left for its state directory"})
	}
	return list
}

// rotationRule announces the rotation that ends an upgrade.
func (sv Survey) rotationRule() []condition.Finding {
	if !sv.snapshot.IsRotationDue() {
		return nil
	}
	return []condition.Finding{{Kind: condition.RotationDue, Summary: "the cluster replaces its CA once all machines have been up for ten minutes"}}
}

// hadCondition reports whether the records list a condition of the cluster as current.
func (sv Survey) hadCondition(kind client.ConditionKind, subject string) bool {
	_, was := sv.snapshot.Noted.Since[client.ConditionID(kind, "", subject)]
	return was
}

// Maintenance says how far a host's evacuation has come, and what still needs the host.
func (sv Survey) Maintenance(h client.Node, voters []string) (state client.Maintenance, needs string) {
	if h.Evacuation == "" {
		return "", ""
	}
	s := sv.snapshot
	for _, v := range s.VMs {
		in := observe.InstanceOf(s, v)
		here := func(c cluster.Copy) bool { return c.Host == h.Name && observe.MayRun(s, c) }
		if here(in.Primary) {
			needs = client.Joined(needs, "it runs the primary of "+v.Name)
		} else if slices.ContainsFunc(slices.Concat(in.Copies(), observe.Dismissed(s, in)), here) {
			needs = client.Joined(needs, "it runs a backup of "+v.Name)
		}
	}
	if needs == "" && observe.IsEvacuating(s, h.Name) {
		needs = "its disks and snapshots are being copied"
	}
	needs = client.Joined(needs, sv.ingressNeeds(h.Name))
	if sv.isNeededForQuorum(h, voters) {
		needs = client.Joined(needs, "etcd would lose its quorum without it")
	}
	if needs != "" {
		return client.MaintenanceEntering, needs
	}
	return client.MaintenanceReady, ""
}

func (sv Survey) isNeededForQuorum(h client.Node, voters []string) bool {
	others := 0
	for _, other := range sv.nodes {
		if other.Name != h.Name && slices.Contains(voters, other.Name) && sv.Node(other).State == client.Up {
			others++
		}
	}
	return slices.Contains(voters, h.Name) && 2*others <= len(voters)
}

// releaseRule finds the machines that are up with a release that is too old or too new.
func (sv Survey) releaseRule() (list []condition.Finding) {
	for _, h := range sv.nodes {
		err := release.Check(h.Name, registry.RunningRelease(h, sv.snapshot.Alive[h.Name]))
		if err != nil && sv.Node(h).State == client.Up {
			list = append(list, condition.Finding{Kind: condition.WrongRelease, Subject: h.Name, Summary: h.Name + " runs an unsupported release", Evidence: err.Error()})
		}
	}
	return list
}

// upgradeRule finds the machines that run an older release than another.
func (sv Survey) upgradeRule() []condition.Finding {
	_, older := sv.snapshot.OldestRelease()
	if len(older) == len(sv.nodes) {
		return nil
	}
	return []condition.Finding{{Kind: condition.UpgradeUnfinished, Summary: "an upgrade is half done", Evidence: "an older release runs on " + strings.Join(older, ", ")}}
}

// A file system is short of space below the first of these percentages, until it is back at the second.
const lowSpace, enoughSpace = 10, 15

// isShort reports whether a file system is short of space. wasShort gives the hysteresis.
func isShort(free, size float64, wasShort bool) bool {
	return 100*free < lowSpace*size || wasShort && 100*free < enoughSpace*size
}

// spaceRule finds the hosts and stores whose file system for disks is filling up. A host or store that is down keeps its last state.
func (sv Survey) spaceRule(v *View) (list []condition.Finding) {
	checkSpace := func(subject string, space registry.Space) {
		const gib = 1 << 30
		f := condition.Finding{Kind: condition.LowSpace, Subject: subject, Component: subject, Summary: subject + " is running out of disk space"}
		was := sv.hadCondition(f.Kind, f.Subject)
		if free, size := float64(space.Free), float64(space.Size); isShort(free, size, was) {
			f.Evidence = fmt.Sprintf("%.1f of %.1f GiB (%d %%) are free", free/gib, size/gib, int(100*free/size))
			list = append(list, f)
		} else if space.Size == 0 && was {
			list = append(list, f)
		}
	}
	for _, h := range sv.nodes {
		checkSpace(client.Subject(client.KindHost, h.Name), v.Space[h.Name])
	}
	for _, subject := range slices.Sorted(maps.Keys(v.Targets)) {
		if t := v.Targets[subject]; t.Kind == client.KindStore {
			checkSpace(subject, v.StoreSpace[t.Name])
		}
	}
	return list
}

// spaceOf returns the space for the replicated disks of each live host, and that of each store as the first host that knows it reports it.
func spaceOf(s *registry.Snapshot) (hosts, stores map[string]registry.Space) {
	hosts, stores = map[string]registry.Space{}, map[string]registry.Space{}
	for _, host := range slices.Backward(slices.Sorted(maps.Keys(s.Alive))) {
		if st := s.Storage[host]; st.Size > 0 {
			hosts[host] = registry.Space{Free: st.Free, Size: st.Size}
		}
		if report := s.Alive[host].Health; report != nil {
			maps.Copy(stores, report.Stores)
		}
	}
	return hosts, stores
}
