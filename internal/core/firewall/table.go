// SPDX-License-Identifier: Apache-2.0

package firewall

import (
	"container/list"
	"net/netip"

	"tandem/internal/core/ft"
	"tandem/internal/machine/event"
)

// flow identifies a connection. It is also the start of a change (see Changes), so it has only bytes.
type flow struct {
	card, protocol      byte
	guest, peer         [16]byte
	guestPort, peerPort [2]byte
}

// flowOf returns the connection of a packet that the guest sends.
func flowOf(card event.DeviceID, p summary) flow {
	f := flow{card: byte(card), protocol: p.Protocol}
	be.PutUint16(f.guestPort[:], p.From.Port())
	be.PutUint16(f.peerPort[:], p.To.Port())
	if !isDHCP(p.Protocol, p.From, p.To) { // neither side of that knows the other's address
		f.guest, f.peer = p.From.Addr().As16(), p.To.Addr().As16()
	}
	return f
}

func isDHCP(protocol byte, client, server netip.AddrPort) bool {
	ports := [2]uint16{client.Port(), server.Port()}
	return protocol == udp && (ports == [2]uint16{68, 67} || ports == [2]uint16{546, 547})
}

// state is how far a connection has come. Each has a queue with a limit of its own, so a flood in one state ends no connection in another.
type state uint8

const (
	brief      state = iota // it has had no answer yet, or has ended
	halfClosed              // TCP that one side has closed; the other may still send for any length of time
	answered                // anything but TCP
	open                    // TCP
	gone
)

// limits has the size of each queue, and how long a connection may be idle in it. When the queue brief or halfClosed is full, its oldest
// connection makes room. When one of the others is full, further connections stay in brief.
var limits = [gone]struct {
	size int
	idle ft.Time
}{
	brief:      {16384, 120 * ft.Second},
	halfClosed: {16384, 5 * 24 * 3600 * ft.Second},
	answered:   {16384, 300 * ft.Second},
	open:       {65536, 5 * 24 * 3600 * ft.Second},
}

// sides is a set of those that have ended a connection.
type sides uint8

const (
	byGuest sides = 1 << iota
	byPeer
	byReset // from outside, where anybody may have forged it
	byBoth  = byGuest | byPeer
)

type entry struct {
	flow
	state state
	ended sides // A backup does not learn this, so it keeps a connection that was closing at the failover longer than it must.
	used  ft.Time
	place *list.Element
}

func (e *entry) stateAfterAnswer() state {
	switch {
	case e.protocol != tcp:
		return answered
	case e.ended == byBoth, e.ended&byReset != 0:
		return brief
	case e.ended != 0, e.state == halfClosed:
		return halfClosed
	}
	return open
}

// table has the connections that the guest has opened.
type table struct {
	flows   map[flow]*entry
	queues  [gone]*list.List // the connection that has been idle longest is first
	resumed ft.Time
	changes []byte
}

// find forgets the connections that have been idle too long, and returns the entry of id if one is left.
func (t *table) find(id flow, now ft.Time) *entry {
	for s, q := range t.queues {
		for q != nil && q.Len() > 0 && now-max(oldest(q).used, t.resumed) > limits[s].idle {
			t.change(oldest(q).flow, gone, now)
		}
	}
	return t.flows[id]
}

func oldest(q *list.List) *entry {
	e, _ := q.Front().Value.(*entry)
	return e
}

func (t *table) isFull(s state) bool {
	return t.queues[s] != nil && t.queues[s].Len() >= limits[s].size
}

func (t *table) add(id flow, now ft.Time) { t.enter(id, brief, now) }

// move notes that a connection was used, and now has a state.
func (t *table) move(e *entry, to state, now ft.Time) {
	if to != e.state && (to < answered || !t.isFull(to)) {
		t.enter(e.flow, to, now)
		return
	}
	e.used = now
	t.queues[e.state].MoveToBack(e.place)
}

func (t *table) enter(id flow, s state, now ft.Time) {
	if t.isFull(s) {
		t.change(oldest(t.queues[s]).flow, gone, now)
	}
	t.change(id, s, now)
}

func (t *table) change(id flow, s state, now ft.Time) {
	t.changes = appendChange(t.changes, id, s)
	t.set(id, s, now)
}

func (t *table) set(id flow, s state, now ft.Time) {
	if t.flows == nil {
		t.flows, t.queues = map[flow]*entry{}, [gone]*list.List{list.New(), list.New(), list.New(), list.New()}
	}
	e := t.flows[id]
	if e == nil {
		e = &entry{flow: id}
	} else {
		t.queues[e.state].Remove(e.place)
	}
	if s == gone {
		delete(t.flows, id)
		return
	}
	e.state, e.used = s, now
	e.place, t.flows[id] = t.queues[s].PushBack(e), e
}
