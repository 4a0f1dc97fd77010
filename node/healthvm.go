// SPDX-License-Identifier: Apache-2.0

package node

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	"tandem/cluster"
	"tandem/host/paths"
	"tandem/host/site"
	"tandem/registry"
)

// SinglePoint is a machine whose loss stops a VM, although the VM may be protected from the loss of
// a host.
type SinglePoint struct {
	Machine string   `json:"machine"` // a node's name, an address, or a shared device
	Roles   []string `json:"roles"`   // what it is to the VM, such as "the store 10.0.0.9:10809"

	// Temporary says that the cluster removes it by itself, by making a second copy of the disks.
	Temporary bool `json:"temporary,omitempty"`
}

// String is a phrase such as "w, which has the store 10.0.0.9:10809 and the switch 10.0.0.9:7077".
func (p SinglePoint) String() string {
	return p.Machine + ", which has " + strings.Join(p.Roles, " and ")
}

// vmFacts are what a VM's health depends on, apart from its VMInfo and the checks.
type vmFacts struct {
	copies      map[string]registry.Copy // by host
	voters      []string                 // hosts that have a vote in the embedded etcd
	diskTrouble string                   // that its primary reports
	startsOn    string                   // the host on which it is about to start
}

// addHealth lists what a VM depends on, and corrects its status: a pair in lockstep is not
// protected if its disk or network is gone.
func (y survey) addHealth(i *VMInfo, f vmFacts) {
	i.Health = slices.Concat(y.storage(i, f.diskTrouble), y.drives(i, f), y.network(i, f), y.brokenLinks(i), y.machines(i, f))
	i.SinglePoints = y.singlePoints(i, f)
	if !i.Power {
		return
	}
	if i.Status == cluster.IsStarting.String() && i.Backup != nil && i.Next == nil && i.cannotReach(i.Backup.Node) {
		// The backup was ordered before the failure was known, and will never start.
		i.Status = cluster.NeedsBackup.String()
		i.Detail = strings.TrimPrefix(strings.TrimPrefix(i.Detail, cluster.InProgress.String()), "; ")
	}
	var reasons []string
	for _, c := range i.Health {
		if c.State != Down || c.Cause != "" || c.Kind == KindDisk && c.Detail == f.diskTrouble {
			continue // Detail has the disk's trouble already
		}
		if !i.Protected || c.stopsVM() {
			reasons = append(reasons, c.String())
		}
	}
	i.Detail = joined(append(reasons, i.Detail)...)
	if at := slices.IndexFunc(i.Health, Component.stopsVM); at >= 0 && i.Status != cluster.NotRunning.String() {
		i.Protected, i.Status = false, "not protected: "+i.Health[at].Kind+" down"
	}
}

// cannotReach reports whether a host is down, or cut off from the VM's primary.
func (i *VMInfo) cannotReach(host string) bool {
	return slices.ContainsFunc(i.Health, func(c Component) bool {
		cut := c.Kind == KindLink && i.Primary != nil && c.Name == linkName(i.Primary.Node, host, paths.First)
		return c.State == Down && (cut || c.Kind == KindHost && c.Name == host)
	})
}

// stopsVM reports whether a VM that has this component, or its backup after a failover, is left
// without a disk or a network.
func (c Component) stopsVM() bool {
	return c.State == Down && c.Cause == "" && slices.Contains([]string{KindStore, KindSwitch, KindBridge, KindDisk, KindDrive}, c.Kind)
}

// hosts are those on which a copy of the VM runs or is about to.
func (i *VMInfo) hosts() (list []string) {
	for _, c := range i.Copies() {
		ended := c == nil || c.State == cluster.Dead.String() || c.State == cluster.Lost.String() || c.State == cluster.PoweredOff.String()
		if !ended && !slices.Contains(list, c.Node) {
			list = append(list, c.Node)
		}
	}
	return list
}

// serverFor is the state of a store or switch for one VM. It is down if the host of either copy
// cannot reach it; other hosts do not matter.
func (y survey) serverFor(i *VMInfo, kind, address string) Component {
	c := y.server(kind, address)
	if c.State == Degraded && slices.ContainsFunc(i.hosts(), func(h string) bool { return y.checks[c.Subject()][h].Trouble != "" }) {
		c.State = Down
	}
	return c
}

// storage lists a VM's disks, then their stores.
func (y survey) storage(i *VMInfo, trouble string) []Component {
	var disks, stores []Component
	for slot, disk := range i.Spec.Disks {
		if disk == registry.EmptyDrive {
			continue
		}
		c := Component{Kind: KindDisk, Name: i.Name + "/" + strconv.Itoa(slot), State: Unknown}
		if address, export, ok := storeOf(disk); ok {
			store := y.serverFor(i, KindStore, address)
			if !slices.Contains(stores, store) {
				stores = append(stores, store)
			}
			c = y.judge(c, subject(kindExport, address+"/"+export))
			if store.State == Down {
				c.State, c.Since, c.Detail, c.Cause = Down, store.Since, "its store is down", store.Subject()
			}
		} else if site.IsReplicated(disk.Address()) && len(i.DiskCopies) > 0 {
			c = replicatedDisk(c, i)
		} else if i.Primary != nil && i.Primary.State == cluster.Running.String() {
			c.State = Up // the primary has opened it, and reports its errors
		}
		if c.State != Down && strings.Contains(trouble, fmt.Sprintf("disk in slot %d ", slot)) {
			c.State, c.Detail = Down, trouble
		}
		disks = append(disks, c)
	}
	return append(disks, stores...)
}

// network lists a VM's switch, or the bridge on the host of each copy.
func (y survey) network(i *VMInfo, f vmFacts) (list []Component) {
	for _, address := range serversOf(i.Spec, switchOf) {
		list = append(list, y.serverFor(i, KindSwitch, address))
	}
	for _, bridge := range serversOf(i.Spec, bridgeOf) {
		list = append(list, y.onEachHost(i, f, Component{Kind: KindBridge, Name: bridge})...)
	}
	return list
}

// onEachHost lists a part that every host has of its own, for the host of each copy. While the VM lacks a
// backup the hosts of its former copies count too, because a broken part keeps a backup from starting.
func (y survey) onEachHost(i *VMInfo, f vmFacts, part Component) (list []Component) {
	hosts := i.hosts()
	if i.Power && i.FT && len(hosts) < 2 {
		hosts = slices.AppendSeq(hosts, maps.Keys(f.copies))
	}
	slices.Sort(hosts)
	for _, host := range slices.Compact(hosts) {
		c := Component{Kind: part.Kind, Name: strings.TrimSpace(part.Name + " on " + host), State: Unknown}
		if k, checked := y.checks[part.Subject()][host]; checked {
			c.State, c.Since, c.Detail = Up, k.Since, k.Trouble
		}
		if c.Detail != "" {
			c.State = Down
		}
		list = append(list, c)
	}
	return list
}

// machines lists the hosts of a VM's copies and the witnesses. While the VM lacks protection, it
// also lists the lost hosts that had a copy or a vote.
func (y survey) machines(i *VMInfo, f vmFacts) (list []Component) {
	lacking := i.Power && !i.Protected && (i.FT || i.Status == cluster.NotRunning.String())
	for _, h := range y.nodes {
		c := y.node(h)
		votes := i.FT && slices.Contains(f.voters, h.Name)
		missed := lacking && c.State == Down && (f.copies[h.Name].Alive || votes || slices.ContainsFunc(i.DiskCopies, func(c DiskCopy) bool { return c.Host == h.Name }))
		if missed || slices.Contains(i.hosts(), h.Name) || h.Witness && votes {
			list = append(list, c)
		}
	}
	return list
}

// singlePoints finds the machines that a VM cannot do without.
func (y survey) singlePoints(i *VMInfo, f vmFacts) (list []SinglePoint) {
	if p, ok := y.onlyCopy(i, f.startsOn); ok {
		list = append(list, p)
	}
	add := func(machine, role string) {
		at := slices.IndexFunc(list, func(p SinglePoint) bool { return p.Machine == machine })
		if at < 0 {
			at, list = len(list), append(list, SinglePoint{Machine: machine})
		}
		list[at].Roles, list[at].Temporary = append(list[at].Roles, role), false
	}
	for _, c := range i.Health {
		if c.Kind == KindStore || c.Kind == KindSwitch {
			add(cmp.Or(c.Machine, "its host"), "the "+c.Subject())
		}
	}
	for slot, disk := range i.Spec.Disks {
		if device, ok := site.Device(disk.Address()); ok {
			add("the storage behind "+device, "disk "+strconv.Itoa(slot))
		}
	}
	if i.FT && len(y.nodes) < arbiterVoters { // a third node gets its vote in a moment
		for _, voter := range f.voters {
			add(voter, "a vote that etcd needs for its quorum")
		}
	}
	return list
}

// affectedBy reports whether a component's outage costs the VM its protection or its service now.
func (i *VMInfo) affectedBy(subject string) bool {
	return i.Power && !i.Protected && slices.ContainsFunc(i.Health, func(c Component) bool { return c.State == Down && c.Subject() == subject })
}

// dependsOn reports whether an outage while etcd was unavailable would have affected the VM.
func (i *VMInfo) dependsOn(subject string) bool {
	kind, _, _ := strings.Cut(subject, " ")
	quorum := kind == KindEtcd || kind == KindHost || kind == KindWitness
	return i.Power && (quorum && i.FT || slices.ContainsFunc(i.Health, func(c Component) bool { return c.Subject() == subject }))
}
