// SPDX-License-Identifier: Apache-2.0

package judge

import (
	"cmp"
	"net/netip"
	"slices"

	"tandem/client"
	"tandem/internal/cluster/condition"
	"tandem/internal/cluster/registry"
)

// Some warnings rest on what one copy or one daemon has seen. Its successor has not seen that yet, so a rule that finds nothing
// proves nothing. The cluster stores these warnings, and each lasts until its cause is shown to have ended. Most causes end
// when the VM is off. The others stay stored, and are shown again at its next start.

// inquiry is what can show that the cause of a warning has ended. The warning's own rule has found nothing.
type inquiry struct {
	*vmEvidence
	info  *registry.VMInfo
	facts Facts
	held  condition.Held
}

// hasEnded has the kinds that are held, each with the proof of its end.
var hasEnded = map[client.ConditionKind]func(inquiry) bool{
	condition.GuestFrozen:         inquiry.isThawed,
	condition.GuestLowSpace:       inquiry.knowsFileSystems,
	condition.CheckWarning:        inquiry.checkPasses,
	condition.AddressUnused:       inquiry.answersAtAddress,
	condition.SharedAddress:       inquiry.knowsAllAddresses,
	condition.AddressAgentFailing: inquiry.addressArrives,
	condition.FailoverSlow:        inquiry.knowsFailoverTime,
	condition.PrimaryStarved:      inquiry.knowsCPUShare,
	condition.ArchiveBehind:       inquiry.archiveWorks,
	condition.ArchiveAtRisk:       inquiry.archiveIsRehearsed,
}

// outlastStop are the kinds whose causes are in the disks or in the archive.
var outlastStop = []client.ConditionKind{condition.GuestLowSpace, condition.ArchiveBehind, condition.ArchiveAtRisk}

func isOff(i *registry.VMInfo) bool { return !i.Power || i.Off() }

// isDamage reports whether a warning matters while the VM is off too, because the archive may be needed then.
func isDamage(h condition.Held) bool {
	return h.Kind == condition.ArchiveAtRisk && client.RiskKind(h.Subject) == client.RiskDamage
}

// heldRule finds the stored warnings that still stand. A host without a current view speaks only of what it sees itself.
func (ev *vmEvidence) heldRule(i *registry.VMInfo, f Facts) (list []condition.Finding) {
	if ev.snapshot == nil {
		return nil
	}
	for _, h := range f.noted.Held[i.Name] {
		ended, known := hasEnded[h.Kind]
		if known && h.Made.Equal(i.Made) && (!isOff(i) || isDamage(h)) && !ended(inquiry{ev, i, f, h}) {
			list = append(list, condition.Finding{Kind: h.Kind, Subject: h.Subject, Host: h.Host, Component: h.Component, Summary: h.Summary,
				Evidence: "nothing has shown yet that this has ended"})
		}
	}
	return list
}

// Held returns the warnings of the view that have to be stored, by VM. A warning stays as it was first stored, so that changing
// figures cause no writes.
func (v *View) Held() map[string][]condition.Held {
	all := map[string][]condition.Held{}
	for _, i := range v.VMs {
		stored := v.Noted.Held[i.Name]
		for _, h := range stored {
			isShown := slices.ContainsFunc(i.Conditions, func(c client.Condition) bool { return c.Kind == h.Kind && c.Subject == h.Subject })
			if isOff(&i) && h.Made.Equal(i.Made) && slices.Contains(outlastStop, h.Kind) && !isDamage(h) && !isShown {
				all[i.Name] = append(all[i.Name], h)
			}
		}
		for _, c := range i.Conditions {
			if hasEnded[c.Kind] == nil || len(all) >= maxHeld || len(all[i.Name]) >= maxHeldOfVM {
				continue
			}
			h := condition.Held{Made: i.Made, Kind: c.Kind, Subject: c.Subject, Host: c.Host, Component: c.Component, Summary: c.Summary, Boot: bootOf(v.Facts[i.Name])}
			if at := slices.IndexFunc(stored, h.Is); at >= 0 && (c.Kind != condition.GuestFrozen || !v.Facts[i.Name].Primary.GuestFrozen) {
				h = stored[at]
			}
			all[i.Name] = append(all[i.Name], h)
		}
	}
	return all
}

// These keep the record below etcd's limit for a value. A guest chooses how many file systems it reports.
const maxHeld, maxHeldOfVM = 200, 8

func bootOf(f Facts) condition.Boot {
	return condition.Boot{Start: f.started, PowerOns: f.Primary.PowerOns}
}

// isThawed relies on the agent's client, which thaws the guest before it asks anything else.
func (q inquiry) isThawed() bool {
	boot := bootOf(q.facts)
	rebooted := boot.Start != q.held.Boot.Start || boot.PowerOns > q.held.Boot.PowerOns
	return q.info.Agent != nil || rebooted
}

func (q inquiry) knowsFileSystems() bool {
	return q.info.Agent != nil && len(q.info.Agent.FileSystems) > 0
}

func (q inquiry) checkPasses() bool {
	return !slices.ContainsFunc(q.allChecks(), func(c serviceCheck) bool { return c.name == q.held.Subject && c.warns && q.passingHost(c) == nil })
}

func (q inquiry) answersAtAddress() bool {
	ip, _ := netip.ParseAddr(q.held.Subject)
	for card, c := range q.cards {
		if slices.Contains(c.Network().Addresses(), ip) {
			return slices.Contains(q.primary.find(client.TestAddress, registry.Segment{Card: card}).Answering, ip)
		}
	}
	return true
}

// knowsAllAddresses needs the other VM too, which has the same warning.
func (q inquiry) knowsAllAddresses() bool {
	return !slices.ContainsFunc(q.snapshot.VMs, func(v registry.VM) bool {
		shares := slices.ContainsFunc(q.facts.noted.Held[v.Name], func(h condition.Held) bool { return h.Kind == q.held.Kind && h.Subject == q.held.Subject })
		return shares && v.Power && len(q.usedAddresses(v)) == 0
	})
}

func (q inquiry) addressArrives() bool {
	ip, _ := netip.ParseAddr(q.held.Subject)
	card, _ := q.info.Spec.Route()
	if !slices.Contains(card.Public(), ip) || q.snapshot.AgentOf(q.vm, ip).ID == "" {
		return true
	}
	of := client.RoutedAddress{VM: q.vm.Name, Address: ip}
	arrival := q.snapshot.AddressReport(q.primary.name, of).Arrival
	return arrival != "" && len(arrivalRule(of, q.primary.name, arrival)) == 0
}

func (q inquiry) knowsFailoverTime() bool { return !q.info.FT || q.info.FailoverSeconds > 0 }

func (q inquiry) knowsCPUShare() bool {
	return cmp.Or(q.info.Primary, &client.CopyInfo{}).Node != q.held.Host || q.facts.Primary.CPUKnown
}

func (q inquiry) archiveWorks() bool {
	a := q.info.Archive
	return a == nil || a.Trouble == "" && !a.Saved.IsZero()
}

func (q inquiry) archiveIsRehearsed() bool {
	switch a := q.info.Archive; {
	case a == nil, client.RiskKind(q.held.Subject) == client.RiskLostMoments, client.RiskKind(q.held.Subject) == client.RiskFailedChecks: // a record of its own has those
		return true
	case client.RiskKind(q.held.Subject) == client.RiskUnreadyHost:
		return !slices.ContainsFunc(q.nodes, func(h client.Node) bool {
			return !h.Witness && h.Name != q.primary.name && !q.snapshot.Alive[h.Name].Archived[q.vm.Name].Ready
		})
	case isDamage(q.held) && a.VerifyError == "" && a.Verified.After(q.facts.noted.Since[client.ConditionID(q.held.Kind, q.vm.Name, q.held.Subject)]):
		return true
	default:
		return !a.Proven.IsZero()
	}
}
