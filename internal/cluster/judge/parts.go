// SPDX-License-Identifier: Apache-2.0

package judge

import (
	"cmp"
	"maps"
	"path"
	"slices"
	"strconv"
	"strings"

	"tandem/client"
	"tandem/internal/cluster"
	"tandem/internal/cluster/condition"
	"tandem/internal/cluster/registry"
	"tandem/internal/cluster/specs"
	"tandem/internal/host/control"
	"tandem/internal/host/volume"
)

// partKinds are the conditions of the components that a VM cannot do without.
var partKinds = map[string]client.ConditionKind{
	client.KindStore:  condition.StoreDown,
	client.KindDisk:   condition.DiskDown,
	client.KindDrive:  condition.DriveDown,
	client.KindSwitch: condition.SwitchDown,
	client.KindBridge: condition.BridgeDown,
	client.KindUplink: condition.UplinkDown,
	client.KindTap:    condition.TapDown,
	client.KindEtcd:   condition.ClaimFails,
}

// partRule finds the components that are down. A VM that is off needs none.
func partRule(i *registry.VMInfo, primary registry.Copy) (list []condition.Finding) {
	if !i.Power || i.Off() {
		return nil
	}
	for _, c := range i.Health {
		kind, needed := partKinds[c.Kind]
		if !needed || c.State != client.Down {
			continue
		}
		if c.Cause != "" {
			kind = condition.DiskUnreachable
		}
		f := failureOf(kind, c)
		if c.Kind == client.KindDisk {
			f.Subject = path.Base(c.Name) // its slot
			if primary.DiskFull && f.Subject == strconv.Itoa(primary.TroubledSlot()) {
				f.Kind, f.Summary, f.Evidence = condition.DiskFull, "it is paused until there is space for disk "+f.Subject, primary.Trouble
			}
		}
		list = append(list, f)
	}
	return list
}

func failureOf(kind client.ConditionKind, c client.Component) condition.Finding {
	return condition.Finding{
		Kind:      kind,
		Subject:   c.Name,
		Summary:   c.Title() + " is " + c.State,
		Evidence:  c.Detail,
		Host:      c.Host,
		Component: c.Subject(),
		Cause:     c.Cause,
	}
}

// HostsOfCopies lists the hosts on which a copy of the VM runs or is about to run.
func HostsOfCopies(i *registry.VMInfo) (list []string) {
	for _, c := range i.Copies() {
		if isRunning(c) && !slices.Contains(list, c.Node) {
			list = append(list, c.Node)
		}
	}
	return list
}

// serverFor is the state of a store or switch for one VM. It is down if the host of either copy
// cannot reach it; other hosts do not matter.
func (sv Survey) serverFor(i *registry.VMInfo, kind, address string) client.Component {
	c := sv.server(kind, address)
	if c.State == client.Degraded && slices.ContainsFunc(HostsOfCopies(i), func(h string) bool { return sv.checks[c.Subject()][h].Trouble != "" }) {
		c.State = client.Down
	}
	return c
}

// storage lists a VM's disks, then their stores.
func (sv Survey) storage(i *registry.VMInfo, primary registry.Copy) []client.Component {
	var disks, stores []client.Component
	for slot, disk := range i.Spec.Disks {
		if disk.IsEmpty() {
			continue
		}
		c := client.Component{Kind: client.KindDisk, Name: i.Name + "/" + strconv.Itoa(slot), State: client.Unknown}
		if address, export, ok := specs.StoreOf(disk); ok {
			store := sv.serverFor(i, client.KindStore, address)
			if !slices.Contains(stores, store) {
				stores = append(stores, store)
			}
			c = sv.withState(c, client.Subject(client.KindExport, address+"/"+export))
			if store.State == client.Down {
				c.State, c.Since, c.Detail, c.Cause = client.Down, store.Since, "its store is down", store.Subject()
			}
		} else if disk.IsReplicated() && len(i.DiskCopies) > 0 {
			c = replicatedDisk(c, i)
		} else if i.Primary != nil && i.Primary.State == cluster.Running.String() {
			c.State = client.Up // the primary has opened it, and reports its errors
		}
		if c.State != client.Down && primary.Trouble != "" && primary.TroubledSlot() == slot {
			c.State, c.Detail = client.Down, primary.Trouble
		}
		disks = append(disks, c)
	}
	return append(disks, stores...)
}

// network lists a VM's switch, or the bridge or uplink on the host of each copy.
func (sv Survey) network(i *registry.VMInfo, f Facts) (list []client.Component) {
	for _, p := range i.Spec.Paths() {
		if client.LeadsToLAN(p.Kind) {
			list = append(list, sv.onEachHost(i, f, client.Component{Kind: p.Kind, Name: p.Name})...)
		} else {
			list = append(list, sv.serverFor(i, p.Kind, p.Name))
		}
	}
	return list
}

// onEachHost lists a local component, such as a bridge, once for the host of each copy. While the VM lacks a
// backup the hosts of its former copies count too, because a broken part keeps a backup from starting.
func (sv Survey) onEachHost(i *registry.VMInfo, f Facts, part client.Component) (list []client.Component) {
	hosts := HostsOfCopies(i)
	if i.Power && i.FT && len(hosts) < 2 {
		hosts = slices.AppendSeq(hosts, maps.Keys(f.copies))
	}
	slices.Sort(hosts)
	for _, host := range slices.Compact(hosts) {
		c := client.Component{Kind: part.Kind, Name: strings.TrimSpace(part.Name + " on " + host), Host: host, State: client.Unknown}
		if check, checked := sv.checks[part.Subject()][host]; checked {
			c.State, c.Since, c.Detail = client.Up, check.Since, check.Trouble
		}
		if c.Detail != "" {
			c.State = client.Down
		}
		list = append(list, c)
	}
	return list
}

// machines lists the hosts of a VM's copies and the witnesses. While the VM lacks protection, it
// also lists the lost hosts that had a copy or a vote.
func (sv Survey) machines(i *registry.VMInfo, f Facts) (list []client.Component) {
	lacking := i.Power && f.Plan.Word != cluster.IsProtected && f.Plan.Word != cluster.Disabled
	for _, h := range sv.nodes {
		c := sv.Node(h)
		votes := i.FT && slices.Contains(f.voters, h.Name)
		hadCopy := f.copies[h.Name].Alive || slices.ContainsFunc(i.DiskCopies, func(c client.DiskCopy) bool { return c.Host == h.Name })
		missed := lacking && c.State == client.Down && (hadCopy || votes)
		votingWitness := h.Witness && votes
		if missed || votingWitness || slices.Contains(HostsOfCopies(i), h.Name) {
			list = append(list, c)
		}
	}
	return list
}

// singlePoints finds the machines that a VM cannot do without.
func (sv Survey) singlePoints(i *registry.VMInfo, f Facts) (list []client.SinglePoint) {
	if p, ok := sv.onlyCopy(i, f.StartsOn); ok {
		list = append(list, p)
	}
	add := func(machine, role string) {
		at := slices.IndexFunc(list, func(p client.SinglePoint) bool { return p.Machine == machine })
		if at < 0 {
			at, list = len(list), append(list, client.SinglePoint{Machine: machine})
		}
		list[at].Roles, list[at].Temporary = append(list[at].Roles, role), false
	}
	for _, c := range i.Health {
		if c.Kind == client.KindStore || c.Kind == client.KindSwitch {
			add(cmp.Or(c.Machine, "its host"), "the "+c.Subject())
		}
	}
	for slot, disk := range i.Spec.Disks {
		if volume.IsFixed(disk.Volume()) {
			add("the storage behind "+disk.Address(), "disk "+strconv.Itoa(slot))
		}
	}
	hasTieBreaker := sv.snapshot != nil && sv.snapshot.IsPair()
	if i.FT && len(sv.nodes) < registry.ArbiterVoters && !hasTieBreaker { // a third node gets its vote in a moment
		for _, voter := range f.voters {
			add(voter, "a vote that etcd needs for its quorum")
		}
	}
	return list
}

// affectedBy reports whether a component's outage costs the VM its protection or its service now.
func affectedBy(i *registry.VMInfo, subject string) bool {
	return i.Power && !i.Paired && isDown(i, subject)
}

// isDown reports whether one of a VM's components is down.
func isDown(i *registry.VMInfo, subject string) bool {
	return slices.ContainsFunc(i.Health, func(c client.Component) bool { return c.State == client.Down && c.Subject() == subject })
}

// stuckTakeoverRule finds a backup that has won the claim, and waits for a store or a switch before it goes live.
func stuckTakeoverRule(i *registry.VMInfo, f Facts) []condition.Finding {
	for _, part := range i.Health {
		if part.State != client.Down || part.Kind != client.KindStore && part.Kind != client.KindSwitch {
			continue
		}
		for host, c := range f.copies {
			if c.Alive && c.State == control.Fencing {
				return []condition.Finding{{Kind: condition.TakeoverWaits, Host: host, Summary: "the VM is down, because its backup on " + host + " needs the " + part.Kind + " " + part.Name + " to take over"}}
			}
		}
	}
	return nil
}
