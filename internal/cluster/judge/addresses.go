// SPDX-License-Identifier: Apache-2.0

package judge

import (
	"fmt"
	"net/netip"
	"slices"
	"time"

	"tandem/client"
	"tandem/internal/cluster"
	"tandem/internal/cluster/condition"
	"tandem/internal/cluster/registry"
	"tandem/internal/host/nic"
)

// addressRules find where a VM's routed addresses arrive, and what is wrong with their agents.
func (ev *vmEvidence) addressRules(i *registry.VMInfo) (list []condition.Finding) {
	sv, s := ev.Survey, ev.snapshot
	if s == nil {
		return nil
	}
	card, _ := i.Spec.Route()
	for _, address := range card.Public() {
		of := client.RoutedAddress{VM: i.Name, Address: address}
		agent, primary := s.AgentOf(i.VM, address), s.Claims[i.Name].Node
		if !sv.alive[primary] || !s.Copies[i.Name][primary].Alive {
			continue
		}
		r := s.AddressReport(primary, of)
		if silent, _ := isSilentAt(s, i.VM, address); !silent || isForwarded(r.Arrival) {
			list = append(list, ev.judgeArrival(of, primary, r.Arrival, agent)...)
		}
		if agent.ID == "" {
			continue
		}
		if r.Agent == agent.ID && r.Arrival != "" && r.Trouble != "" {
			list = append(list, condition.Finding{Kind: condition.AddressAgentFailing, Subject: address.String(), Host: primary,
				Summary: fmt.Sprintf("the agent fails to move %v to %s", address, primary), Evidence: r.Trouble})
		}
		for _, b := range i.Backups() {
			if b.State == cluster.Protected.String() && sv.alive[b.Node] {
				list = append(list, agentRehearsalRule(of, b.Node, agent, s.AddressReport(b.Node, of))...)
			}
		}
	}
	return list
}

// isForwarded reports whether the packets for an address reach the primary through another server.
func isForwarded(a client.Arrival) bool {
	return a == client.ArrivalMoving || a == client.ArrivesElsewhere
}

// judgeArrival is arrivalRule with what the other machines know. A lack of packets alone may only mean that the VM is idle. But
// the witness keeps sending probes, so the guest is cut off if no packet comes although the witness has reached it before.
func (ev *vmEvidence) judgeArrival(of client.RoutedAddress, primary string, a client.Arrival, agent registry.AddressAgent) []condition.Finding {
	list := arrivalRule(of, primary, a)
	if len(list) == 0 {
		return nil
	}
	f, hasAgent := &list[0], agent.ID != ""
	f.Values = map[string]string{"primary": primary}
	lacksServer := slices.ContainsFunc(ev.nodes, func(h client.Node) bool { return !h.Witness && !ev.alive[h.Name] })
	mayGoToLostServer := a == client.ArrivalAwaited && hasAgent && lacksServer
	switch {
	case a == client.ArrivesElsewhere && hasAgent:
		f.Variant = condition.WithAgent
	case (a == client.ArrivalUnproven || mayGoToLostServer) && ev.witnessMisses():
		f.Kind, f.Component = condition.CutOff, client.Subject(client.KindService, of.VM)
		f.Summary = fmt.Sprintf("the network does not deliver %v to %s", of.Address, primary)
		f.Variant = condition.OnRoutedCard
		if hasAgent {
			f.Variant = condition.WithAgent
		}
	}
	return list
}

// witnessMisses reports whether the witness's probes of a routed guest go unanswered, although some have been answered before.
func (ev *vmEvidence) witnessMisses() bool {
	return slices.ContainsFunc(ev.proof.Passed, func(h registry.HostTest) bool {
		result := ev.primary.find(h.Test, h.Segment).Result
		return h.Test == client.TestWitness && (result == client.Failed || result == client.Ignored)
	})
}

// isSilentAt reports whether a guest does not answer its own host at a routed address, and whether that has lasted. A LAN
// sends no packets to such an address, so a lack of packets says nothing about the network.
func isSilentAt(s *registry.Snapshot, v registry.VM, address netip.Addr) (silent, steady bool) {
	claim := s.Claims[v.Name]
	report := s.Alive[claim.Node].Health
	if report == nil || report.Evidence[v.Name].Owner != claim.Owner {
		return false, false
	}
	card := slices.IndexFunc(v.Spec.Cards, func(c nic.Card) bool { return slices.Contains(c.Network().Addresses(), address) })
	f := report.Evidence[v.Name].Find(client.TestAddress, registry.Segment{Card: card})
	unanswered := f.Result == client.Failed || f.Result == client.Ignored
	answersOnlyElsewhere := f.Passes() && !slices.Contains(f.Answering, address)
	silent = unanswered || answersOnlyElsewhere || v.Spec.Cards[card].Down
	return silent, silent && (f.Steady || f.Result == "")
}

// arrivalRule finds an address whose packets do not come directly to the primary's server.
func arrivalRule(of client.RoutedAddress, primary string, a client.Arrival) []condition.Finding {
	f := condition.Finding{Subject: of.Address.String()}
	switch a {
	case client.ArrivesHere:
		return nil
	case client.ArrivalMoving:
		f.Kind, f.Summary = condition.AddressMoving, f.Subject+" is on its way to "+primary+", and another server forwards its packets"
	case client.ArrivesElsewhere:
		f.Kind, f.Summary = condition.AddressElsewhere, f.Subject+" still arrives at another server than "+primary
	case client.ArrivalUnproven:
		f.Kind, f.Summary = condition.AddressUnproven, "nothing proves that "+f.Subject+" arrives at "+primary
	default:
		f.Kind, f.Summary = condition.AddressAwaited, f.Subject+" has not arrived at "+primary+" yet"
	}
	return []condition.Finding{f}
}

// agentRehearsalRule finds a backup's server that has not shown that it could move an address.
func agentRehearsalRule(of client.RoutedAddress, backup string, agent registry.AddressAgent, r registry.AddressReport) []condition.Finding {
	f := condition.Finding{Subject: of.Address.String() + "@" + backup, Host: backup}
	switch {
	case r.Agent != agent.ID || r.Arrival != "":
		f.Kind, f.Summary = condition.BackupUntested, fmt.Sprintf("%s has not rehearsed the agent of %v yet", backup, of.Address)
	case r.Trouble != "":
		f.Kind, f.Summary, f.Evidence = condition.AddressImmovable, fmt.Sprintf("%s could not move %v after a failover", backup, of.Address), r.Trouble
	default:
		return nil
	}
	return []condition.Finding{f}
}

// AddressesThrough lists the routed addresses of running VMs that may arrive through a server. A primary does not know
// which server forwards its packets. So an address counts for all servers until it has arrived at the primary's own server, or
// an operator has accepted that it does not.
func AddressesThrough(s *registry.Snapshot, host string, now time.Time) (list []client.RoutedAddress) {
	_, up := s.Alive[host]
	if h, _ := s.Node(host); !up || h.Witness {
		return nil
	}
	for _, v := range s.VMs {
		card, _ := v.Spec.Route()
		primary := s.Claims[v.Name].Node
		if !s.Copies[v.Name][primary].Alive {
			continue
		}
		for _, address := range card.Public() {
			of := client.RoutedAddress{VM: v.Name, Address: address}
			r := s.AddressReport(primary, of)
			found := condition.List(v.Name, arrivalRule(of, primary, r.Arrival))
			s.Noted.Apply(found, now)
			_, steadilySilent := isSilentAt(s, v, address)
			unused := steadilySilent && s.AgentOf(v, address).ID == "" && !isForwarded(r.Arrival)
			mayArriveElsewhere := !r.Settled && !unused && !slices.ContainsFunc(found, isAcceptedByOperator)
			if primary == host || mayArriveElsewhere {
				list = append(list, of)
			}
		}
	}
	return list
}

func isAcceptedByOperator(c client.Condition) bool { return c.Muted != nil && condition.Accepted(c) }

// ingressNeeds says which addresses keep a server from being switched off, after the primaries have left it.
func (sv Survey) ingressNeeds(host string) (needs string) {
	for _, a := range AddressesThrough(sv.snapshot, host, sv.now) {
		if sv.snapshot.Claims[a.VM].Node != host {
			needs = client.Joined(needs, fmt.Sprintf("the address %v of %s may still arrive through it", a.Address, a.VM))
		}
	}
	return needs
}
