// SPDX-License-Identifier: Apache-2.0

package judge

import (
	"tandem/client"
	"tandem/internal/cluster/condition"
	"tandem/internal/cluster/registry"
	"tandem/internal/host/nic"
)

// cardRules are the rules that depend on the kind of a card. tap.go and routed.go have them.
type cardRules interface {
	// networkName is what people call the network of a segment.
	networkName(registry.Segment) string
	// device returns the name of the card's tap, and what to check if a guest was cut off behind it.
	device() (name, toCheck string)
	// attachment says whether a copy on a host can exchange full-sized packets with a segment.
	attachment(*observer, registry.Segment) client.Answer
	// cutOff finds a guest that answers its own host, but not over the network, although the other end works.
	cutOff(registry.Segment) (_ reach, is bool)
	// thirdParty returns the test in which a machine without a copy reaches the guest, whether its result speaks against the
	// primary's host, and the possible causes of that.
	thirdParty(registry.Segment) (f registry.Finding, fails bool, causes string)
	// takeover says whether the guest would be reached in a segment if it ran on a host.
	takeover(*observer, registry.Segment) client.Answer
	// unrehearsed words the finding that a backup's host has no way to test its takeover.
	unrehearsed(host string, in registry.Segment) (summary string, _ condition.Variant)
}

// rulesByKind implements nic.Cases. The hosts reach a guest on the networks without rules only through its checks.
type rulesByKind struct{ ev *vmEvidence }

func (rulesByKind) None() cardRules             { return nil }
func (rulesByKind) User() cardRules             { return nil }
func (rulesByKind) Switch(nic.Switch) cardRules { return nil }
func (k rulesByKind) Tap(t nic.Tap) cardRules   { return tapRules{k.ev, t} }

func (k rulesByKind) Routed(r nic.Routed) cardRules {
	if r.Config.Private {
		return privateRules{routedRules{k.ev, r}}
	}
	return routedRules{k.ev, r}
}

// network returns that of a card. The number may come from a report about an earlier definition of the VM.
func (ev *vmEvidence) network(card int) nic.Network {
	if card < 0 || card >= len(ev.cards) {
		return nic.None{}
	}
	return ev.cards[card].Network()
}

// rules returns those of a card. They exist for the card of each segment that the guest uses.
func (ev *vmEvidence) rules(card int) cardRules {
	return nic.Match[cardRules](ev.network(card), rulesByKind{ev})
}

// ownPaths lists the bridge or the uplinks of a network, of which each server has its own.
func ownPaths(n nic.Network) (list []nic.Path) {
	for _, p := range n.Paths() {
		if client.LeadsToLAN(p.Kind) {
			list = append(list, p)
		}
	}
	return list
}

// pathTrouble returns why a host's own check of a card's bridge or uplink fails, or "".
func (ev *vmEvidence) pathTrouble(host string, card int) string {
	for _, p := range ownPaths(ev.network(card)) {
		if trouble := ev.checks[client.Subject(p.Kind, p.Name)][host].Trouble; trouble != "" {
			return trouble
		}
	}
	return ""
}

// lacksBridge reports whether there is such a trouble.
func (ev *vmEvidence) lacksBridge(host string, card int) bool {
	return ev.pathTrouble(host, card) != ""
}

func (ev *vmEvidence) attachment(o *observer, in registry.Segment) client.Answer {
	return ev.rules(in.Card).attachment(o, in)
}

func (ev *vmEvidence) lanName(in registry.Segment) string { return ev.rules(in.Card).networkName(in) }
