// SPDX-License-Identifier: Apache-2.0

package history

import (
	"slices"

	"tandem/internal/machine/event"
)

// Several VMs have one moment if none has received a packet that another has not yet sent. A packet that was sent and not yet
// received is simply lost, as on any network. Clocks can't find such a moment, because they differ, and neither can the ends of
// chunks, because VMs that keep talking have packets across each of those. So a moment is an entry of each log:
//
//	web ──────●────────●───────┤ the end of its log
//	           ╲      ╱ ╲         ╲
//	db  ────────●────●───●─────────┆●──────┤      db ends before the packet that web's log lacks

// Trace is the packets in a stretch of one VM's log.
type Trace struct {
	Hosts []Host // the VM's addresses, as far as they are known from elsewhere
	Until Millis // the end of the stretch

	// The VM's moment. Agree moves it back.
	Last event.Seq
	Time Millis

	Partners []int // the traces from which it has received a packet, as Agree has found them

	packets []timedPacket
}

type timedPacket struct {
	Packet
	time Millis
}

// Add appends the next chunk.
func (t *Trace) Add(k *Chunk) {
	t.Until = max(t.Until, k.Time)
	for _, p := range k.Packets {
		t.packets = append(t.packets, timedPacket{p, k.Time})
	}
}

// Len returns the number of packets.
func (t *Trace) Len() int { return len(t.packets) }

// Agree moves the moments of some traces back until they are one, and reports whether that has succeeded. It looks at the packets
// that were received since a time. reach bounds how much the clocks differ, so each trace must begin that long before since.
func Agree(traces []*Trace, since, reach Millis) bool {
	sent := indexSends(traces)
	needs := make([][]need, len(traces))
	for i, t := range traces {
		needs[i] = sent.needsOf(i, since, reach)
		for _, n := range needs[i] {
			if !slices.Contains(t.Partners, n.sender) && !n.toGroup {
				t.Partners = append(t.Partners, n.sender)
			}
		}
	}
	// One instant of real time is one moment, so each round gets there for one more VM. Only outputs that have left before the end
	// of their group can lead further and further back.
	for range 2*len(traces) + 16 {
		moved := false
		for i, t := range traces {
			at := slices.IndexFunc(needs[i], func(n need) bool { return n.received <= t.Last && n.sent > traces[n.sender].Last })
			if at >= 0 {
				t.Last, t.Time, moved = needs[i][at].received-1, needs[i][at].time, true
			}
		}
		if !moved {
			return true
		}
	}
	return false
}

// need says that a VM may be at one entry only if the sender of a packet has come to another.
type need struct {
	received, sent event.Seq
	time           Millis // of the receiver
	sender         int
	toGroup        bool
}

// never is the entry of a packet that was sent after the end of its sender's log.
const never = ^event.Seq(0)

// sendKey finds the segments that may contain the end of another. Neither splitting nor merging changes an acknowledgement.
type sendKey struct {
	from, to        Host
	flow, ack, part uint32
}

// partBits divides the sequence numbers into parts, which keeps the lists of a long transfer short.
const partBits = 16

func keyOf(p Packet) sendKey { return sendKey{p.From, p.To, p.Flow, p.Ack, p.End >> partBits} }

type send struct {
	entry     event.Seq
	end, size uint32
	sender    int
}

// sends has all that some traces have sent.
type sends struct {
	traces []*Trace
	byKey  map[sendKey][]send // in the order of the entries of each sender
	owners map[Host][]int
}

func indexSends(traces []*Trace) *sends {
	s := &sends{traces: traces, byKey: map[sendKey][]send{}, owners: map[Host][]int{}}
	for i, t := range traces {
		for _, host := range t.Hosts {
			s.own(host, i)
		}
		for _, p := range t.packets {
			if p.Sent {
				s.add(p.Packet, i)
			}
		}
	}
	return s
}

func (s *sends) own(host Host, trace int) {
	if host != 0 && !slices.Contains(s.owners[host], trace) {
		s.owners[host] = append(s.owners[host], trace)
	}
}

func (s *sends) add(p Packet, sender int) {
	s.own(p.From, sender)
	key := keyOf(p)
	for back := uint32(0); back <= min(p.Size, 1<<20)>>partBits+1; back++ {
		key.part = (p.End - min(back<<partBits, p.Size)) >> partBits
		if list, x := s.byKey[key], (send{p.Entry, p.End, p.Size, sender}); len(list) == 0 || list[len(list)-1] != x {
			s.byKey[key] = append(list, x)
		}
	}
}

// needsOf returns the needs of the packets that a trace has received from the others, in its order.
func (s *sends) needsOf(trace int, since, reach Millis) (list []need) {
	for _, p := range s.traces[trace].packets {
		if p.Sent || p.time < since || p.Entry > s.traces[trace].Last {
			continue
		}
		n, found := need{received: p.Entry, time: p.time, toGroup: p.To == 0}, len(list)
		for _, x := range s.byKey[keyOf(p.Packet)] {
			isFirst := len(list) == found || list[len(list)-1].sender != x.sender // a packet may be sent again, or be passed on by a router
			if x.sender != trace && x.end-p.End < max(x.size, 1) && isFirst {
				n.sender, n.sent = x.sender, x.entry
				list = append(list, n)
			}
		}
		if len(list) > found || n.toGroup {
			continue
		}
		for _, owner := range s.owners[p.From] { // if its log goes on for long enough, another machine has the address too
			if owner != trace && s.traces[owner].Until < p.time+reach {
				n.sender, n.sent = owner, never
				list = append(list, n)
			}
		}
	}
	return list
}
