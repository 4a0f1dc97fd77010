// SPDX-License-Identifier: Apache-2.0

package rtnl

import (
	"cmp"
	"net/netip"
	"slices"
)

// Widest is how many of the widest routes are always known, of each table, IP version and kind. Twice as many are kept, so that
// some may be deleted before the table has to be read again.
const Widest = 256

// table is the part of the kernel's routes that is kept: tandem's own, the widest ones, and one for each hop. So a change to the
// others needs no attention, and no router or uplink is overlooked.
type table struct {
	shelves map[class]*shelf
	keys    map[key]int // how many kept routes have each
}

// class separates routes that must not crowd each other out.
type class struct {
	table            int
	is4              bool
	hasHop, viaOther bool // through a router
	own              bool
}

// key is what the kernel finds a route by, when it replaces one.
type key struct {
	to, from      netip.Prefix
	table, metric int
}

// shelf holds the kept routes of one class.
type shelf struct {
	routes  []Route      // the widest first
	hops    map[Hop]int  // how many of them use each
	omitted map[Hop]bool // the hops of the routes that were left out; nil if there are none
	cutoff  int          // the prefix length of the widest of those routes
}

func newTable() *table { return &table{shelves: map[class]*shelf{}, keys: map[key]int{}} }

func (r Route) key() key    { return key{r.To, r.From, r.Table, r.Metric} }
func (r Route) isOwn() bool { return r.Protocol == ProtocolGuests || r.Protocol == ProtocolDetour }

func (r Route) equal(other Route) bool {
	return r.key() == other.key() && r.Protocol == other.Protocol && r.Throw == other.Throw && r.Source == other.Source && slices.Equal(r.Hops, other.Hops)
}

func (t *table) shelfOf(r Route) *shelf {
	c := class{r.Table, r.To.Addr().Is4(), len(r.Hops) > 0, r.HasRouter(), r.isOwn()}
	if t.shelves[c] == nil {
		t.shelves[c] = &shelf{hops: map[Hop]int{}}
	}
	return t.shelves[c]
}

func (t *table) has(r Route) bool {
	return t.keys[r.key()] > 0 && slices.ContainsFunc(t.shelfOf(r).routes, r.equal)
}

// add reports whether the kept routes may have changed.
func (t *table) add(r Route) bool {
	s := t.shelfOf(r)
	if t.has(r) {
		return false
	}
	if s.omitted != nil && r.To.Bits() >= s.cutoff && s.covers(r, 1) {
		s.omit(r)
		return false
	}
	at, _ := slices.BinarySearchFunc(s.routes, r.To.Bits()+1, func(r Route, bits int) int { return r.To.Bits() - bits })
	s.routes = slices.Insert(s.routes, at, r)
	t.count(s, r, 1)
	for at := len(s.routes) - 1; at >= 2*Widest && !r.isOwn(); at-- {
		if narrow := s.routes[at]; s.covers(narrow, 2) {
			s.omit(narrow)
			t.drop(s, at)
			break
		}
	}
	return true
}

// covers reports whether each hop of a route is in some number of kept routes.
func (s *shelf) covers(r Route, least int) bool {
	return !slices.ContainsFunc(r.Hops, func(h Hop) bool { return s.hops[h] < least })
}

func (s *shelf) omit(r Route) {
	if s.omitted == nil {
		s.omitted, s.cutoff = map[Hop]bool{}, r.To.Bits()
	}
	s.cutoff = min(s.cutoff, r.To.Bits())
	for _, h := range r.Hops {
		s.omitted[h] = true
	}
}

func (t *table) count(s *shelf, r Route, by int) {
	if t.keys[r.key()] += by; t.keys[r.key()] == 0 {
		delete(t.keys, r.key())
	}
	for _, h := range r.Hops {
		if s.hops[h] += by; s.hops[h] == 0 {
			delete(s.hops, h)
		}
	}
}

func (t *table) drop(s *shelf, at int) {
	t.count(s, s.routes[at], -1)
	s.routes = slices.Delete(s.routes, at, at+1)
}

// remove takes a kept route away. It reports false if none matches, or if a route that was left out should take its place.
func (t *table) remove(matches func(Route) bool) bool {
	for _, s := range t.shelves {
		if at := slices.IndexFunc(s.routes, matches); at >= 0 {
			hops := s.routes[at].Hops
			t.drop(s, at)
			return s.omitted == nil || len(s.routes) >= Widest && !slices.ContainsFunc(hops, func(h Hop) bool { return s.omitted[h] && s.hops[h] == 0 })
		}
	}
	return false
}

// uses reports whether some route of the kernel's leads through a device.
func (t *table) uses(device int) bool {
	for _, s := range t.shelves {
		for h := range s.hops {
			if h.Device == device {
				return true
			}
		}
	}
	return false
}

// publish fills in the routes of a state.
func (t *table) publish(state *State) {
	state.Routes, state.Own, state.Partial = nil, nil, false
	for c, s := range t.shelves {
		if c.own {
			state.Own = append(state.Own, s.routes...)
		} else {
			state.Routes = append(state.Routes, s.routes...)
		}
		state.Partial = state.Partial || s.omitted != nil
	}
	rank := func(r Route) int { // among routes with one key, which are on several shelves
		if r.HasRouter() {
			return 1
		}
		return 2 - 2*min(1, len(r.Hops))
	}
	slices.SortStableFunc(state.Routes, func(a, b Route) int {
		return cmp.Or(b.To.Bits()-a.To.Bits(), b.From.Bits()-a.From.Bits(), a.Metric-b.Metric, a.To.Addr().Compare(b.To.Addr()), a.Table-b.Table, rank(a)-rank(b))
	})
}
