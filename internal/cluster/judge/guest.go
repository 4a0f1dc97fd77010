// SPDX-License-Identifier: Apache-2.0

package judge

import (
	"cmp"
	"fmt"
	"net/netip"
	"slices"
	"strconv"
	"strings"
	"time"

	"tandem/client"
	"tandem/internal/cluster/condition"
	"tandem/internal/cluster/registry"
	"tandem/internal/host/nic"
)

// guestRules find out whether the guest itself works, whatever lies between it and its clients.
func (ev *vmEvidence) guestRules() []condition.Finding {
	return slices.Concat(ev.withRoutedVariant(ev.addressRule()), ev.unusedRule(), ev.routerRule(), ev.duplicateRule(), ev.checkRules())
}

// unanswered completes a finding that the guest does not answer. Just after a start, it reports instead that the guest is still booting.
func (ev *vmEvidence) unanswered(f condition.Finding) []condition.Finding {
	switch {
	case !ev.proof.Starting:
		if condition.Of(f.Kind).Doubt == "" {
			f.Component = client.Subject(client.KindService, ev.vm.Name)
		}
		return []condition.Finding{f}
	case len(ev.serviceChecks()) > 0, ev.serviceAddress.IsValid(), len(ev.proof.Addresses) > 0, ev.proof.Unwell:
		starting := condition.Finding{Kind: condition.GuestStarting, Summary: "the guest has not answered yet"}
		if f.Kind == condition.CheckFailing {
			starting.Evidence = "so far, " + f.Summary
		}
		return []condition.Finding{starting}
	}
	return []condition.Finding{{Kind: condition.GuestNew, Summary: "the guest has not answered yet"}}
}

// pending returns a finding that a test has no result yet. A guest that has moved, was reset or was down is not protected meanwhile.
func (ev *vmEvidence) pending(summary string) condition.Finding {
	if moved := ev.proof.Server != "" && ev.proof.Server != ev.primary.name; moved || ev.proof.Unwell || ev.wasReset() {
		return condition.Finding{Kind: condition.GuestRetested, Summary: summary}
	}
	return condition.Finding{Kind: condition.GuestTested, Summary: summary}
}

// wasReset reports whether the guest has yet to pass a test again that it had passed before its last crash or reset.
func (ev *vmEvidence) wasReset() bool {
	for _, o := range ev.hosts {
		for f := range o.asked.All {
			if f.Result == client.Pending && f.Earlier {
				return true
			}
		}
	}
	return false
}

// duplicates lists the other machines that use an address of the guest.
func (ev *vmEvidence) duplicates() (list []registry.Station) {
	for f := range ev.primary.asked.All {
		if f.Test == client.TestUnique && f.Result == client.Failed {
			list = append(list, f.Station)
		}
	}
	return list
}

func (ev *vmEvidence) duplicateRule() (list []condition.Finding) {
	for _, duplicate := range ev.duplicates() {
		list = append(list, condition.Finding{
			Kind:      condition.DuplicateAddress,
			Subject:   duplicate.IP.String(),
			Summary:   fmt.Sprintf("another machine, %s, also answers at %s", duplicate.MAC, duplicate.IP),
			Component: client.Subject(client.KindAddress, duplicate.IP.String()),
		})
	}
	for _, in := range ev.segments {
		if ev.proof.Unwell && ev.primary.find(client.TestUnique, in).Result == client.Pending {
			list = append(list, ev.pending("the guest is being asked for its addresses"))
		}
	}
	return list
}

// addressFinding returns the result of asking for the guest's addresses in a segment. The result of the primary's host is preferred,
// because that host asks the guest directly. Over the LAN, a switch may answer from its table on behalf of a guest that hangs.
func (ev *vmEvidence) addressFinding(in registry.Segment) registry.Finding {
	best := ev.primary.find(client.TestAddress, in)
	if best.Result != "" {
		return best
	}
	for _, o := range ev.hosts {
		f := o.find(client.TestAddress, in)
		if f.Passes() {
			return f
		}
		if best.Result == "" && ev.attachment(o, in).Verdict == client.Yes {
			best = f
		}
	}
	return best
}

// addressing is how the guest answers where its clients look for it.
type addressing struct {
	now, lost []netip.Addr // the addresses at which it answers, and those at which it no longer does
	pending   bool
	checked   time.Time
}

// addressing compares the guest's addresses with the --service-address. Without that setting, the guest has to keep
// one of the addresses that it has had in each segment.
func (ev *vmEvidence) addressing() (a addressing) {
	asked, steady := false, true
	for _, in := range ev.segments {
		f, had := ev.addressFinding(in), ev.proof.AddressesIn(in)
		if answering := slices.DeleteFunc(slices.Clone(f.Answering), func(ip netip.Addr) bool { return !usable(ip) }); len(answering) > 0 {
			a.now, a.checked = append(a.now, answering...), f.At
		}
		if f.Result != "" {
			asked, steady = true, steady && f.Steady
		}
		switch kept := slices.ContainsFunc(had, func(ip netip.Addr) bool { return slices.Contains(f.Answering, ip) }); {
		case len(had) == 0, kept, ev.serviceAddress.IsValid():
		case f.Steady:
			a.lost = append(a.lost, had[0])
		default:
			a.pending = true
		}
	}
	switch {
	case !ev.serviceAddress.IsValid(), slices.Contains(a.now, ev.serviceAddress):
	case asked && steady:
		a.lost = []netip.Addr{ev.serviceAddress}
	default:
		a.pending = asked || ev.primary.asked.Owner == "" // its host has not reported yet
	}
	return a
}

func (ev *vmEvidence) addressRule() []condition.Finding {
	a := ev.addressing()
	if len(a.lost) > 0 && len(a.now) > 0 && !ev.serviceAddress.IsValid() {
		summary := fmt.Sprintf("the guest answers at %s, but no longer at %s", joinAddresses(a.now), joinAddresses(a.lost))
		return []condition.Finding{{Kind: condition.AddressChanged, Summary: summary}}
	}
	checked := len(ev.serviceChecks()) > 0
	unplugged := slices.IndexFunc(ev.cards, func(c nic.Card) bool { return c.Down })
	switch {
	case ev.servesOverLAN().Verdict == client.Yes: // a guest that serves may still ignore the hosts' ARP requests
	case len(a.lost) > 0:
		f := condition.Finding{Kind: condition.GuestSilent, Summary: "the guest does not answer at " + joinAddresses(a.lost)}
		if len(a.now) > 0 {
			f.Evidence = "it answers at " + joinAddresses(a.now)
		}
		return ev.unanswered(f)
	case a.pending:
		return ev.unanswered(ev.pending("the guest is being asked for its addresses"))
	case len(a.now) > 0:
	case slices.ContainsFunc(ev.cards, isAsked):
		found := ev.unanswered(condition.Finding{Kind: condition.NoAddress, Summary: "the guest has answered at no address, or only at a link-local one"})
		if ev.proof.Unwell {
			found = append(found, ev.unanswered(condition.Finding{Kind: condition.NotRecovered, Summary: "the guest was down, and has not answered since"})...)
		}
		return found
	case checked && unplugged >= 0 && !slices.ContainsFunc(ev.cards, isConnected): // a command may pass, but serves no client
		return []condition.Finding{{Kind: condition.GuestSilent, Summary: "the guest has no link", Component: client.Subject(client.KindService, ev.vm.Name),
			Variant: condition.WithoutLink, Values: map[string]string{"card": strconv.Itoa(unplugged)}}}
	case checked:
	case slices.ContainsFunc(ev.cards, isConnected):
		return []condition.Finding{{Kind: condition.Unchecked, Summary: "no host can ask the guest, because it is on no bridge and has no check"}}
	default:
		return []condition.Finding{{Kind: condition.NoNetwork, Summary: "no host can ask the guest, because it has no network"}}
	}
	return nil
}

func isConnected(c nic.Card) bool { return c.Kind() != nic.KindNone && !c.Down }

// isAsked reports whether the hosts can ask the guest for its addresses on a card.
func isAsked(c nic.Card) bool { return len(ownPaths(c.Network())) > 0 && !c.Down }

func joinAddresses(list []netip.Addr) string {
	var texts []string
	for _, ip := range list {
		texts = append(texts, ip.String())
	}
	return strings.Join(texts, " and ")
}

// shownAddress returns the IPv4 address that people are shown. seen is the last address that the guest was seen to use.
func (ev *vmEvidence) shownAddress(seen string) string {
	a := ev.addressing()
	last, _ := netip.ParseAddr(seen)
	preferred := []netip.Addr{ev.serviceAddress}
	for _, known := range ev.proof.Addresses {
		preferred = append(preferred, known.IP)
	}
	for _, ip := range slices.Concat(preferred, []netip.Addr{last}, a.now) {
		if ip.Is4() && slices.Contains(a.now, ip) {
			return ip.String()
		}
	}
	givenUp := slices.ContainsFunc(ev.segments, func(in registry.Segment) bool {
		f := ev.addressFinding(in)
		definite := f.Steady && (f.Result == client.Failed || f.Passes())
		return in.Card == 0 && definite
	})
	if givenUp && ev.servesOverLAN().Verdict != client.Yes {
		return ""
	}
	return seen
}

// guestProof returns the answer for a guest that has no condition. It is as old as the oldest test that it rests on.
func (ev *vmEvidence) guestProof() client.Answer {
	proof := yes("it has answered only its own host, "+ev.primary.name, ev.addressing().checked)
	if served := ev.servesOverLAN(); served.Verdict == client.Yes {
		proof = served
	}
	if r := ev.reach(); r.proven {
		proof.Detail = cmp.Or(r.Detail, proof.Detail)
		proof.Checked = older(proof.Checked, r.Checked)
	}
	for _, c := range ev.serviceChecks() {
		if o := ev.passingHost(c); o != nil {
			proof.Checked = older(proof.Checked, c.find(o).At)
		}
	}
	return proof
}

// older returns the earlier of two times. A zero time does not count.
func older(a, b time.Time) time.Time {
	if a.IsZero() || !b.IsZero() && b.Before(a) {
		return b
	}
	return a
}
