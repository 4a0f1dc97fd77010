// SPDX-License-Identifier: Apache-2.0

package rtnl

import (
	"net/netip"
	"slices"

	"golang.org/x/sys/unix"
)

// Rule is an entry of "ip rule".
type Rule struct {
	Priority int

	from, to netip.Prefix
	special  bool // it also asks for something that an ordinary packet of this machine lacks, such as a mark or a port
	inverted bool
	action   byte
	table    int
	target   int // the priority at which FR_ACT_GOTO goes on
	suppress int // routes with at most this prefix length don't count; -1 for none
}

// maxSteps bounds the work of RoutesFrom, which may double with each rule.
const maxSteps = 10000

// RoutesFrom applies the rules to the packets that this machine would send from an address. The first route of the result that contains
// a destination is its route.
//
// usable says which routes count in a table other than the main one, unless a rule has chosen that table by the source address.
// The others are passed over, as if they were not there.
func (s State) RoutesFrom(source netip.Addr, usable func(Route) bool) []Route {
	w := walk{source: source, usable: usable, routes: s.Routes}
	w.apply(slices.DeleteFunc(slices.Clone(s.Rules), func(r Rule) bool { return r.from.Addr().Is4() != source.Is4() }), netip.PrefixFrom(source, 0).Masked())
	return w.found
}

// walk turns rules and tables into one list of routes.
type walk struct {
	source netip.Addr
	usable func(Route) bool
	routes []Route
	found  []Route
	steps  int
}

// apply lists the routes that some rules give to the destinations within a prefix.
func (w *walk) apply(rules []Rule, within netip.Prefix) {
	for i, r := range rules {
		if w.steps++; w.steps > maxSteps {
			return
		}
		rest := rules[i+1:]
		to, overlaps := common(r.to, within)
		switch matches := overlaps && !r.special && r.from.Contains(w.source); {
		case !r.inverted && matches:
			w.act(r, rest, to)
		case !r.inverted, matches && to == within:
		case matches:
			w.decide(rest, to)
			fallthrough
		default:
			w.act(r, rest, within)
		}
	}
}

// decide is apply for destinations that no later route may take.
func (w *walk) decide(rules []Rule, within netip.Prefix) {
	w.apply(rules, within)
	w.found = append(w.found, Route{To: within})
}

func (w *walk) act(r Rule, rest []Rule, within netip.Prefix) {
	switch r.action {
	case unix.FR_ACT_NOP:
	case unix.FR_ACT_GOTO:
		if at := slices.IndexFunc(rest, func(other Rule) bool { return other.Priority == r.target }); at >= 0 {
			w.decide(rest[at:], within)
		}
	case unix.FR_ACT_TO_TBL:
		w.lookUp(r, rest, within)
	default:
		w.decide(nil, within)
	}
}

func (w *walk) lookUp(r Rule, rest []Rule, within netip.Prefix) {
	allCount := r.table == unix.RT_TABLE_MAIN || r.from.Bits() > 0 && !r.inverted
	for _, route := range w.routes {
		to, overlaps := common(route.To, within)
		isSuppressed := len(route.Hops) > 0 && route.To.Bits() <= r.suppress
		switch {
		case route.Table != r.table, !overlaps, route.From.IsValid() && !route.From.Contains(w.source):
		case route.Throw, isSuppressed && r.suppress > 0:
			w.decide(rest, to)
		case !isSuppressed && (allCount || w.usable(route)):
			route.To = to
			w.found = append(w.found, route)
		}
	}
}

// common returns the addresses that two prefixes share.
func common(a, b netip.Prefix) (netip.Prefix, bool) {
	if a.Bits() < b.Bits() {
		a, b = b, a
	}
	return a, a.Overlaps(b)
}
