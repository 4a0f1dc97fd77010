// SPDX-License-Identifier: Apache-2.0

package judge

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	"tandem/client"
	"tandem/internal/cluster"
	"tandem/internal/cluster/node/specs"
	"tandem/internal/cluster/paths"
	"tandem/internal/cluster/registry"
	"tandem/internal/host/site"
)

// Facts are what a VM's health depends on, apart from its VMInfo and the checks.
type Facts struct {
	copies      map[string]registry.Copy // by host
	proof       registry.Proof
	voters      []string // hosts that have a vote in the embedded etcd
	DiskTrouble string   // that its primary reports
	Crash       string   // why its guest is down
	Waits       bool     // the only copy that this host knows of waits for a claim
	StartsOn    string   // the host on which it is about to start
}

// FactsOf collects the facts of a VM.
func FactsOf(s *registry.Snapshot, v client.VM, voters []string) Facts {
	f := Facts{copies: maps.Clone(s.Copies[v.Name]), voters: voters, proof: s.Proof(v)}
	if c := f.copies[s.Claims[v.Name].Node]; c.Alive {
		f.DiskTrouble, f.Crash = c.Trouble, c.Crash
	}
	return f
}

const waitsHere = "the copy on this host is waiting for etcd's permission to continue, and the other copy may or may not be serving"

// AddHealth lists what a VM depends on, gives the two answers, and corrects its status: a pair in
// lockstep is not protected if its disk or network is gone, or if it answers nobody.
func (y Survey) AddHealth(i *client.VMInfo, f Facts) {
	t := y.findingsOf(i.VM, cmp.Or(i.Primary, &client.CopyInfo{}).Node, f.proof)
	i.Health = slices.Concat(y.storage(i, f.DiskTrouble), y.drives(i, f), y.network(i, f), t.components(), y.conflicts[i.Name], y.brokenLinks(i), y.machines(i, f))
	i.SinglePoints = y.singlePoints(i, f)
	var silence string
	i.GuestAnswers, silence = t.guestAnswer(i, f.Crash)
	if f.Waits { // the other copy may have won the claim, and serve clients that this host can't see
		silence, i.GuestAnswers = "", client.Answer{Verdict: client.NotKnown, Doubt: client.DoubtPending, Detail: waitsHere, Evidence: i.GuestAnswers.Evidence}
	}
	i.FailoverWorks = t.failoverAnswer(i, f.Crash != "")
	if i.Power {
		explainStatus(i, f)
	}
	switch {
	case f.Crash != "":
		addCrash(i, f.Crash)
	case silence != "" && i.Power:
		addSilence(i, silence)
	case i.Protected:
		addDoubt(i, f.proof)
	}
}

// StatusUnproven is the status of a VM that fails a test, if it is not known what that means for its clients.
const StatusUnproven = "not protected: unproven"

// addDoubt takes the status protected from a VM that lacks a proof which it could have.
func addDoubt(i *client.VMInfo, p registry.Proof) {
	withhold := func(status string, details ...string) {
		i.Protected, i.Status, i.Detail = false, status, client.Joined(append(details, i.Detail)...)
	}
	switch guest, failover := i.GuestAnswers, i.FailoverWorks; {
	case isWorrying(guest, p):
		withhold(StatusUnproven, guest.Detail, howToAccept(i))
	case failover.Doubt.Serious() && !failover.Accepted:
		withhold(StatusUnproven, failover.Detail, howToAccept(i))
	case failover.Doubt == client.DoubtStarting:
		withhold(cluster.IsStarting.String(), failover.Detail)
	case guest.Doubt == client.DoubtStarting && (p.Port != 0 || len(p.Addresses) > 0 || p.Unwell),
		guest.Doubt == client.DoubtPending && (p.Unwell || p.Server != "" && p.Server != i.Primary.Node):
		withhold(cluster.IsStarting.String(), guest.Detail)
	}
}

// isWorrying reports whether a doubt about the guest rests on a test that fails, or that failed when it could last be made.
func isWorrying(a client.Answer, p registry.Proof) bool {
	return !a.Accepted && (a.Doubt.Serious() || a.Doubt == client.DoubtNoAddress && p.Unwell)
}

func howToAccept(i *client.VMInfo) string {
	return "if that is as it should be, run tandem ft accept " + i.Name
}

// explainStatus names the components that have failed, and corrects the status by them.
func explainStatus(i *client.VMInfo, f Facts) {
	if i.Status == cluster.IsStarting.String() && i.Backup != nil && i.Next == nil && cannotReach(i, i.Backup.Node) {
		// The backup was ordered before the failure was known, and will never start.
		i.Status = cluster.NeedsBackup.String()
		i.Detail = strings.TrimPrefix(strings.TrimPrefix(i.Detail, cluster.InProgress.String()), "; ")
	}
	var reasons []string
	for _, c := range i.Health {
		if c.Kind == client.KindAddress {
			reasons = append(reasons, c.String())
		}
		if c.State != client.Down || c.Cause != "" || c.Kind == client.KindDisk && c.Detail == f.DiskTrouble {
			continue // Detail has the disk's trouble already
		}
		if !i.Protected || stopsVM(c) {
			reasons = append(reasons, c.String())
		}
	}
	i.Detail = client.Joined(append(reasons, i.Detail)...)
	if at := slices.IndexFunc(i.Health, stopsVM); at >= 0 && i.Status != cluster.NotRunning.String() {
		i.Protected, i.Status = false, statusWithout(i.Health[at].Kind)
	}
}

// statusWithout is the status of a VM that lacks a kind of component.
func statusWithout(kind string) string {
	switch kind {
	case client.KindEtcd:
		return cluster.NoArbiter.String()
	case client.KindTap:
		kind = client.KindBridge
	}
	return "not protected: " + kind + " down"
}

// cannotReach reports whether a host is down, or cut off from the VM's primary.
func cannotReach(i *client.VMInfo, host string) bool {
	return slices.ContainsFunc(i.Health, func(c client.Component) bool {
		cut := c.Kind == client.KindLink && i.Primary != nil && c.Name == LinkName(i.Primary.Node, host, paths.First)
		return c.State == client.Down && (cut || c.Kind == client.KindHost && c.Name == host)
	})
}

// stopsVM reports whether a VM that has this component, or its backup after a failover, is left
// without a disk, a network or an arbiter.
func stopsVM(c client.Component) bool {
	kinds := []string{client.KindStore, client.KindSwitch, client.KindBridge, client.KindTap, client.KindDisk, client.KindDrive, client.KindEtcd}
	return c.State == client.Down && c.Cause == "" && slices.Contains(kinds, c.Kind)
}

// HostsOfCopies are those on which a copy of the VM runs or is about to.
func HostsOfCopies(i *client.VMInfo) (list []string) {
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
func (y Survey) serverFor(i *client.VMInfo, kind, address string) client.Component {
	c := y.server(kind, address)
	if c.State == client.Degraded && slices.ContainsFunc(HostsOfCopies(i), func(h string) bool { return y.checks[c.Subject()][h].Trouble != "" }) {
		c.State = client.Down
	}
	return c
}

// storage lists a VM's disks, then their stores.
func (y Survey) storage(i *client.VMInfo, trouble string) []client.Component {
	var disks, stores []client.Component
	for slot, disk := range i.Spec.Disks {
		if disk.IsEmpty() {
			continue
		}
		c := client.Component{Kind: client.KindDisk, Name: i.Name + "/" + strconv.Itoa(slot), State: client.Unknown}
		if address, export, ok := specs.StoreOf(disk); ok {
			store := y.serverFor(i, client.KindStore, address)
			if !slices.Contains(stores, store) {
				stores = append(stores, store)
			}
			c = y.judge(c, client.Subject(client.KindExport, address+"/"+export))
			if store.State == client.Down {
				c.State, c.Since, c.Detail, c.Cause = client.Down, store.Since, "its store is down", store.Subject()
			}
		} else if site.IsReplicated(disk.Address()) && len(i.DiskCopies) > 0 {
			c = replicatedDisk(c, i)
		} else if i.Primary != nil && i.Primary.State == cluster.Running.String() {
			c.State = client.Up // the primary has opened it, and reports its errors
		}
		if c.State != client.Down && strings.Contains(trouble, fmt.Sprintf("disk in slot %d ", slot)) {
			c.State, c.Detail = client.Down, trouble
		}
		disks = append(disks, c)
	}
	return append(disks, stores...)
}

// network lists a VM's switch, or the bridge on the host of each copy.
func (y Survey) network(i *client.VMInfo, f Facts) (list []client.Component) {
	for _, address := range specs.ServersOf(i.Spec, site.Card.SwitchServer) {
		list = append(list, y.serverFor(i, client.KindSwitch, address))
	}
	for _, bridge := range specs.ServersOf(i.Spec, site.Card.Bridge) {
		list = append(list, y.onEachHost(i, f, client.Component{Kind: client.KindBridge, Name: bridge})...)
	}
	return list
}

// onEachHost lists a part that every host has of its own, for the host of each copy. While the VM lacks a
// backup the hosts of its former copies count too, because a broken part keeps a backup from starting.
func (y Survey) onEachHost(i *client.VMInfo, f Facts, part client.Component) (list []client.Component) {
	hosts := HostsOfCopies(i)
	if i.Power && i.FT && len(hosts) < 2 {
		hosts = slices.AppendSeq(hosts, maps.Keys(f.copies))
	}
	slices.Sort(hosts)
	for _, host := range slices.Compact(hosts) {
		c := client.Component{Kind: part.Kind, Name: strings.TrimSpace(part.Name + " on " + host), Host: host, State: client.Unknown}
		if k, checked := y.checks[part.Subject()][host]; checked {
			c.State, c.Since, c.Detail = client.Up, k.Since, k.Trouble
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
func (y Survey) machines(i *client.VMInfo, f Facts) (list []client.Component) {
	lacking := i.Power && !i.Protected && (i.FT || i.Status == cluster.NotRunning.String())
	for _, h := range y.nodes {
		c := y.Node(h)
		votes := i.FT && slices.Contains(f.voters, h.Name)
		missed := lacking && c.State == client.Down && (f.copies[h.Name].Alive || votes || slices.ContainsFunc(i.DiskCopies, func(c client.DiskCopy) bool { return c.Host == h.Name }))
		if missed || slices.Contains(HostsOfCopies(i), h.Name) || h.Witness && votes {
			list = append(list, c)
		}
	}
	return list
}

// singlePoints finds the machines that a VM cannot do without.
func (y Survey) singlePoints(i *client.VMInfo, f Facts) (list []client.SinglePoint) {
	if p, ok := y.onlyCopy(i, f.StartsOn); ok {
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
		if device, ok := site.Device(disk.Address()); ok {
			add("the storage behind "+device, "disk "+strconv.Itoa(slot))
		}
	}
	if i.FT && len(y.nodes) < registry.ArbiterVoters { // a third node gets its vote in a moment
		for _, voter := range f.voters {
			add(voter, "a vote that etcd needs for its quorum")
		}
	}
	return list
}

// affectedBy reports whether a component's outage costs the VM its protection or its service now.
func affectedBy(i *client.VMInfo, subject string) bool {
	return i.Power && !i.Protected && slices.ContainsFunc(i.Health, func(c client.Component) bool { return c.State == client.Down && c.Subject() == subject })
}

// dependsOn reports whether an outage while etcd was unavailable would have affected the VM.
func dependsOn(i *client.VMInfo, subject string) bool {
	kind := client.KindOf(subject)
	quorum := kind == client.KindEtcd || kind == client.KindHost || kind == client.KindWitness
	return i.Power && (quorum && i.FT || slices.ContainsFunc(i.Health, func(c client.Component) bool { return c.Subject() == subject }))
}

// addSilence marks a VM whose guest has stopped answering.
func addSilence(i *client.VMInfo, why string) {
	c := client.Component{Kind: client.KindService, Name: i.Name, State: client.Down, Detail: why}
	if i.Health, i.Detail = append(i.Health, c), client.Joined(c.String(), i.Detail); i.Protected {
		i.Protected, i.Status = false, statusWithout(c.Kind)
	}
}

// statusCrashed is the status of a VM whose guest is down.
const statusCrashed = "not protected: guest crashed"

// addCrash marks a VM whose primary reports that the guest is down, for the given reason.
func addCrash(i *client.VMInfo, reason string) {
	c := client.Component{Kind: client.KindGuest, Name: i.Name, State: client.Down, Detail: reason}
	i.Health = append(i.Health, c)
	i.Protected, i.Status = false, statusCrashed
	i.Detail = client.Joined(c.String(), "tandem console "+i.Name+" shows its last messages", i.Detail)
}
