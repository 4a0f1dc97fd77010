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
	"tandem/internal/host/site"
)

// guestRules find out whether the guest itself works, whatever lies between it and its clients.
func (t *findings) guestRules() []condition.Finding {
	return slices.Concat(t.withRoutedVariant(t.addressRule()), t.unusedRule(), t.rivalRule(), t.checkRules())
}

// unanswered is a finding that the guest does not answer. After a start, that says only that it is still booting.
func (t *findings) unanswered(f condition.Finding) []condition.Finding {
	switch {
	case !t.proof.Starting:
		if condition.Of(f.Kind).Doubt == "" {
			f.Component = client.Subject(client.KindService, t.vm.Name)
		}
		return []condition.Finding{f}
	case len(t.serviceChecks()) > 0, t.given.IsValid(), len(t.proof.Addresses) > 0, t.proof.Unwell:
		return []condition.Finding{{Kind: condition.GuestStarting, Summary: "the guest has not answered yet"}}
	}
	return []condition.Finding{{Kind: condition.GuestNew, Summary: "the guest has not answered yet"}}
}

// pending is a finding that a test has no result yet. A guest that has moved, was reset or was down is not protected meanwhile.
func (t *findings) pending(summary string) condition.Finding {
	if moved := t.proof.Server != "" && t.proof.Server != t.primary.name; moved || t.proof.Unwell || t.wasReset() {
		return condition.Finding{Kind: condition.GuestRetested, Summary: summary}
	}
	return condition.Finding{Kind: condition.GuestTested, Summary: summary}
}

// wasReset reports whether the guest has yet to pass a test again that it had passed before its last crash or reset.
func (t *findings) wasReset() bool {
	for _, o := range t.hosts {
		for f := range o.asked.All {
			if f.Result == client.Pending && f.Earlier {
				return true
			}
		}
	}
	return false
}

// rivals lists the other machines that use an address of the guest.
func (t *findings) rivals() (list []registry.Station) {
	for f := range t.primary.asked.All {
		if f.Test == client.TestUnique && f.Result == client.Failed {
			list = append(list, f.Station)
		}
	}
	return list
}

func (t *findings) rivalRule() (list []condition.Finding) {
	for _, rival := range t.rivals() {
		list = append(list, condition.Finding{
			Kind:      condition.DuplicateAddress,
			Subject:   rival.IP.String(),
			Summary:   fmt.Sprintf("another machine, %s, also answers at %s", rival.MAC, rival.IP),
			Component: client.Subject(client.KindAddress, rival.IP.String()),
		})
	}
	for _, in := range t.segments {
		if t.proof.Unwell && t.primary.find(client.TestUnique, in).Result == client.Pending {
			list = append(list, t.pending("the guest is being asked for its addresses"))
		}
	}
	return list
}

// addressFinding returns the evidence of the addresses that the guest has in a segment. Its own host asks the guest directly, so that
// host's word counts. Over the LAN, a switch may answer from its table in the name of a guest that hangs.
func (t *findings) addressFinding(in registry.Segment) registry.Finding {
	best := t.primary.find(client.TestAddress, in)
	if best.Result != "" {
		return best
	}
	for _, o := range t.hosts {
		f := o.find(client.TestAddress, in)
		if f.Passes() {
			return f
		}
		if best.Result == "" && t.attachment(o, in).Verdict == client.Yes {
			best = f
		}
	}
	return best
}

// addressing is how the guest answers where its clients look for it.
type addressing struct {
	now, lost []netip.Addr // at which it answers, and no longer does
	pending   bool
	checked   time.Time
}

// addressing compares the guest's addresses with the one that the operator has given. Without that, the guest has to keep
// one of the addresses that it has had in each segment.
func (t *findings) addressing() (a addressing) {
	asked, steady := false, true
	for _, in := range t.segments {
		f, had := t.addressFinding(in), t.proof.AddressesIn(in)
		if answering := slices.DeleteFunc(slices.Clone(f.Answering), func(ip netip.Addr) bool { return !usable(ip) }); len(answering) > 0 {
			a.now, a.checked = append(a.now, answering...), f.At
		}
		if f.Result != "" {
			asked, steady = true, steady && f.Steady
		}
		switch kept := slices.ContainsFunc(had, func(ip netip.Addr) bool { return slices.Contains(f.Answering, ip) }); {
		case len(had) == 0, kept, t.given.IsValid():
		case f.Steady:
			a.lost = append(a.lost, had[0])
		default:
			a.pending = true
		}
	}
	switch {
	case !t.given.IsValid(), slices.Contains(a.now, t.given):
	case asked && steady:
		a.lost = []netip.Addr{t.given}
	default:
		a.pending = asked || t.primary.asked.Owner == "" // its host has not reported yet
	}
	return a
}

func (t *findings) addressRule() []condition.Finding {
	a := t.addressing()
	if len(a.lost) > 0 && len(a.now) > 0 && !t.given.IsValid() {
		summary := fmt.Sprintf("the guest answers at %s, but no longer at %s", joinAddresses(a.now), joinAddresses(a.lost))
		return []condition.Finding{{Kind: condition.AddressChanged, Summary: summary}}
	}
	checked := len(t.serviceChecks()) > 0
	unplugged := slices.IndexFunc(t.cards, func(c site.Card) bool { return c.Down })
	switch {
	case t.servesOverLAN().Verdict == client.Yes: // it may ignore the hosts' ARP requests
	case len(a.lost) > 0:
		f := condition.Finding{Kind: condition.GuestSilent, Summary: "the guest does not answer at " + joinAddresses(a.lost)}
		if len(a.now) > 0 {
			f.Evidence = "it answers at " + joinAddresses(a.now)
		}
		return t.unanswered(f)
	case a.pending:
		return t.unanswered(t.pending("the guest is being asked for its addresses"))
	case len(a.now) > 0:
	case slices.ContainsFunc(t.cards, isAsked):
		found := t.unanswered(condition.Finding{Kind: condition.NoAddress, Summary: "the guest has answered at no address, or only at a link-local one"})
		if t.proof.Unwell {
			found = append(found, t.unanswered(condition.Finding{Kind: condition.NotRecovered, Summary: "the guest was down, and has not answered since"})...)
		}
		return found
	case checked && unplugged >= 0 && !slices.ContainsFunc(t.cards, isConnected): // a command may pass, but serves no client
		return []condition.Finding{{Kind: condition.GuestSilent, Summary: "the guest has no link", Component: client.Subject(client.KindService, t.vm.Name),
			Variant: condition.WithoutLink, Values: map[string]string{"card": strconv.Itoa(unplugged)}}}
	case checked:
	case slices.ContainsFunc(t.cards, isConnected):
		return []condition.Finding{{Kind: condition.Unchecked, Summary: "no host can ask the guest, because it is on no bridge and has no check"}}
	default:
		return []condition.Finding{{Kind: condition.NoNetwork, Summary: "no host can ask the guest, because it has no network"}}
	}
	return nil
}

func isConnected(c site.Card) bool { return c.Network != "none" && !c.Down }

// isAsked reports whether the hosts can ask the guest for its addresses on a card.
func isAsked(c site.Card) bool {
	_, has := c.Bridge()
	_, routed := c.Route()
	return (has || routed) && !c.Down
}

func joinAddresses(list []netip.Addr) string {
	var texts []string
	for _, ip := range list {
		texts = append(texts, ip.String())
	}
	return strings.Join(texts, " and ")
}

// shownAddress returns the IPv4 address that people are shown. seen is the last one that the guest was seen to use.
func (t *findings) shownAddress(seen string) string {
	a := t.addressing()
	last, _ := netip.ParseAddr(seen)
	preferred := []netip.Addr{t.given}
	for _, known := range t.proof.Addresses {
		preferred = append(preferred, known.IP)
	}
	for _, ip := range slices.Concat(preferred, []netip.Addr{last}, a.now) {
		if ip.Is4() && slices.Contains(a.now, ip) {
			return ip.String()
		}
	}
	givenUp := slices.ContainsFunc(t.segments, func(in registry.Segment) bool {
		f := t.addressFinding(in)
		return in.Card == 0 && f.Steady && (f.Result == client.Failed || f.Passes())
	})
	if givenUp && t.servesOverLAN().Verdict != client.Yes {
		return ""
	}
	return seen
}

// guestProof is the guest's answer while no condition speaks against it. It is as old as the oldest evidence that it rests on.
func (t *findings) guestProof() client.Answer {
	proof := yes("it has answered only its own host, "+t.primary.name, t.addressing().checked)
	if served := t.servesOverLAN(); served.Verdict == client.Yes {
		proof = served
	}
	if r := t.reach(); r.proven {
		proof.Detail = cmp.Or(r.Detail, proof.Detail)
		proof.Checked = older(proof.Checked, r.Checked)
	}
	for _, c := range t.serviceChecks() {
		if o := t.passer(c); o != nil {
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
