// SPDX-License-Identifier: Apache-2.0

// Package firewall decides which frames reach a guest. It admits what a rule names, and the answers to what the guest has sent.
//
// The connections that the guest opens are tracked whatever the rules say, and without rules too, so that no later rule cuts them.
// The others pass by their rule, so no number of clients fills that table. A second table remembers those clients whose answers
// would look like new connections of the guest, so that they are cut off when their rule is removed. It admits nothing.
//
// The primary's firewall decides, and reports each change of its state. A backup's firewall only applies those changes.
package firewall

import (
	"reflect"
	"slices"

	"tandem/internal/core/drops"
	"tandem/internal/core/ft"
	"tandem/internal/machine/event"
)

// firstClientPort is the lowest port that Linux and Windows choose for a connection that they open.
const firstClientPort = 32768

// Firewall admits every frame while it has no rules, as its zero value does.
type Firewall struct {
	rules    []Rule
	newRules bool // since the last call of Changes
	table    table
	clients  table // is not reported to the backups
	joined   bool  // the guest has connections that are older than the table
}

// Join tells the firewall that its guest continues from a snapshot. Servers may then speak first on connections that it has never seen.
func (f *Firewall) Join() { f.joined = true }

// Rules returns the rules in force.
func (f *Firewall) Rules() []Rule { return f.rules }

// Connections returns how many connections are tracked.
func (f *Firewall) Connections() int { return len(f.table.flows) }

// SetRules replaces the rules. The guest's own connections stay, as far as they are known.
func (f *Firewall) SetRules(rules []Rule) {
	isGone := func(old Rule) bool {
		return !slices.ContainsFunc(rules, func(r Rule) bool { return reflect.DeepEqual(r, old) })
	}
	narrows := len(rules) > 0 && (len(f.rules) == 0 || slices.ContainsFunc(f.rules, isGone))
	f.rules, f.newRules, f.joined = rules, true, f.joined && !narrows // an old client could pass for a server
}

// Resume makes a backup's firewall the one that decides. It has seen no packets, so all connections count as used now.
func (f *Firewall) Resume(now ft.Time) { f.table.resumed = now }

// Admits reports whether a frame may reach the guest's card, and counts it otherwise.
func (f *Firewall) Admits(card event.DeviceID, frame []byte, now ft.Time, dropped *drops.Counter) bool {
	p := parse(frame)
	reason := drops.NoRule
	switch p.kind {
	case upkeep, laterFragment: // the guest discards the fragments of a packet whose first one is missing
		return true
	case ordinary, echoRequest, echoReply:
		if f.answers(card, p, now) || f.joined && mayBeAnswer(p) && p.From.Port() < firstClientPort { // the guest's acknowledgement takes it up
			return true
		}
		if f.allows(p) {
			f.noteClient(card, p, now)
			return true
		}
	case failure:
		if q := parseIP(p.quote); q.kind.hasFlow() && (f.allows(q.reversed()) || f.table.find(flowOf(card, q), now) != nil) {
			return true
		}
	case notIP:
		reason = drops.NotIP
	case malformed:
		reason = drops.Malformed
	}
	if len(f.rules) == 0 {
		return true
	}
	dropped.Count(reason, p.Packet)
	return false
}

func (f *Firewall) allows(p summary) bool {
	return len(f.rules) == 0 || slices.ContainsFunc(f.rules, func(r Rule) bool { return r.matches(p) })
}

// answers reports whether a packet belongs to a connection that the guest has opened.
func (f *Firewall) answers(card event.DeviceID, p summary, now ft.Time) bool {
	e := f.table.find(flowOf(card, p.reversed()), now)
	if e == nil || p.kind == echoRequest || p.flags&(syn|ack) == syn {
		return false
	}
	e.ended |= endedBy(p, byPeer, byReset)
	f.table.move(e, e.stateAfterAnswer(), now)
	return true
}

// noteClient remembers the sender of a packet that a rule has admitted, if opens could be true of the guest's answers.
func (f *Firewall) noteClient(card event.DeviceID, p summary, now ft.Time) {
	if p.kind != ordinary || isDHCP(p.Protocol, p.To, p.From) || p.Protocol == tcp && p.To.Port() < firstClientPort {
		return
	}
	id := flowOf(card, p.reversed())
	if p.Protocol == tcp && p.flags&(syn|ack) == syn && f.clients.flows[id] == nil {
		f.clients.add(id, now)
	} else if !f.useClient(id, p, byPeer, now) && p.Protocol != tcp {
		f.clients.enter(id, answered, now)
	}
	f.clients.changes = f.clients.changes[:0]
}

// useClient notes a packet of a connection that a peer has opened, and reports whether there is one.
func (f *Firewall) useClient(id flow, p summary, sender sides, now ft.Time) bool {
	e := f.clients.find(id, now)
	if e != nil {
		if e.ended |= endedBy(p, sender, byBoth); p.flags&syn != 0 {
			e.ended = 0
		}
		f.clients.move(e, e.stateAfterAnswer(), now)
	}
	return e != nil
}

// isAnswer reports whether the guest's packet is for a client. Those of TCP are known by their rule too, and so also after a failover.
//
// A client is forgotten when its rule has been gone for the idle time. A guest that still sends then has heard nothing to answer, so it is
// opening the connection itself.
func (f *Firewall) isAnswer(id flow, p summary, now ft.Time) (is bool) {
	if f.allows(p.reversed()) {
		is = f.useClient(id, p, byGuest, now) || p.Protocol == tcp
	} else {
		is = f.clients.find(id, now) != nil
	}
	f.clients.changes = f.clients.changes[:0]
	return is
}

// endedBy returns what a packet ends: ifClosed for a FIN, and ifReset for an RST.
func endedBy(p summary, ifClosed, ifReset sides) sides {
	switch {
	case p.flags&rst != 0:
		return ifReset
	case p.flags&fin != 0:
		return ifClosed
	}
	return 0
}

// Sent notes a frame that the guest sends. It must be called before the frame leaves.
func (f *Firewall) Sent(card event.DeviceID, frame []byte, now ft.Time) {
	p := parse(frame)
	if p.kind != ordinary && p.kind != echoRequest {
		return
	}
	id := flowOf(card, p)
	e := f.table.find(id, now)
	switch {
	case e == nil:
		if opens(p) && (p.flags&syn != 0 || !f.isAnswer(id, p, now)) {
			f.table.add(id, now)
		}
	case p.flags&(fin|rst) != 0:
		e.ended |= endedBy(p, byGuest, byBoth)
		f.table.move(e, e.stateAfterAnswer(), now)
	case p.flags&(syn|ack) == syn:
		e.ended = 0
		f.table.move(e, brief, now)
	case e.ended&byReset != 0 && p.hasData: // the guest has not believed the reset
		e.ended &^= byReset
		f.table.move(e, e.stateAfterAnswer(), now)
	default:
		f.table.move(e, e.state, now)
	}
}

// opens reports whether a packet without a tracked connection starts one. A TCP connection that is older than the table, as after a
// snapshot was resumed, is taken up if the guest seems to be its client.
func opens(p summary) bool {
	return p.Protocol != tcp || p.flags&(syn|ack) == syn || p.flags&(syn|rst) == 0 && p.From.Port() >= firstClientPort
}

// IsRequest reports whether the sender of a frame seems to be the client of its connection.
func IsRequest(frame []byte) bool {
	p := parse(frame)
	return p.kind == echoRequest || p.kind == ordinary && opens(p)
}

// MayBeAnswer reports whether a frame seems to continue a TCP connection that its receiver has opened. It opens none.
func MayBeAnswer(frame []byte) bool { return mayBeAnswer(parse(frame)) }

func mayBeAnswer(p summary) bool {
	return p.kind == ordinary && p.Protocol == tcp && p.flags&syn == 0 && p.To.Port() >= firstClientPort
}
