// SPDX-License-Identifier: Apache-2.0

package uplink

import (
	"net/netip"
	"slices"
	"time"

	"tandem/internal/cluster/lan"
	"tandem/internal/core/vswitch"
)

const (
	askEvery = time.Second
	// requestGap is the shortest time between two requests of a host, on all its bridges together, which keeps them within
	// the ARP budget of package lan. It is a little less than the time between two steps.
	requestGap = 240 * time.Millisecond
	// discoverEvery is the time between two rounds of broadcasts, which all guests receive.
	discoverEvery = 10 * time.Second
	// maxNeighbours is how many stations are remembered and asked.
	maxNeighbours = 8
	// flood is the number of packets in one Look at which answers may have been lost among them.
	flood = lan.MaxHeard
)

// MAC is an Ethernet address.
type MAC = vswitch.MAC

type packet = vswitch.ARP

// station is a machine on the LAN. A request for the address 0.0.0.0 is answered by every Watch, so that hosts find each other on
// a bridge where they have no address.
type station = vswitch.Station

// placeholderIP is the sender's address on a bridge that has none. A request from 0.0.0.0 would tell a
// machine that is booting that somebody else wants its address (RFC 5227 §2.1.1).
func placeholderIP(mac MAC) netip.Addr {
	return netip.AddrFrom4(vswitch.UnusedAddress(mac))
}

type neighbour struct {
	station
	answered time.Time
}

// monitor decides whom to ask and whether the LAN is lost. It touches neither the network nor the clock.
type monitor struct {
	self      station
	guests    []MAC
	seeds     []netip.Addr // are asked for by broadcast
	onlySeeds bool
	bridges   int // that share the host's requests

	neighbours []neighbour
	received   uint64    // ARP packets from the LAN, at the last step
	arrived    time.Time // when that number last grew
	heard      time.Time // the last answer or pause; zero if nobody has ever answered, and silence then means nothing
	answered   time.Time // the last answer
	stepped    time.Time
	asked      time.Time
	discovered time.Time

	round      []packet  // the requests that are waiting
	sent       time.Time // when the last request was sent
	unanswered int       // requests to neighbours since one was heard
}

// discovers reports whether the next step sends broadcasts. It does so every discoverEvery, and more often while nobody answers.
func (m *monitor) discovers(now time.Time) bool {
	since := now.Sub(m.discovered)
	return since >= discoverEvery || since >= askEvery && m.silent(now, 2*askEvery)
}

// step takes the packets that have arrived and the count of those from the LAN, and returns the packets to send.
func (m *monitor) step(now time.Time, packets []packet, received uint64) (out []packet) {
	if now.Sub(m.stepped) > 2*askEvery { // nothing was asked meanwhile
		m.pause(now)
	}
	m.stepped = now
	if received != m.received {
		m.received, m.arrived = received, now
	}
	answered := len(packets) >= flood
	for _, p := range packets {
		hello := p.Op == vswitch.ARPRequest && p.Target.IP.IsUnspecified()
		switch {
		case p.Op == vswitch.ARPReply && p.Target.MAC == m.self.MAC:
			answered = m.noteAnswer(p.Sender, now) || answered
		case hello:
			out = append(out, reply(station{MAC: m.self.MAC, IP: p.Target.IP}, p.Sender))
			m.learn(station{MAC: p.Sender.MAC, IP: p.Target.IP})
		case p.Op == vswitch.ARPRequest && !p.Sender.IP.IsUnspecified() && p.Sender.IP != placeholderIP(p.Sender.MAC):
			m.learn(p.Sender)
		}
	}
	if answered && now.Sub(m.arrived) < askEvery { // it came through an uplink
		m.heard, m.answered, m.unanswered = now, now, 0
	}
	return append(out, m.next(now)...)
}

// AnswerGap is the time between two answers from a LAN that works, on a host that watches some bridges.
func AnswerGap(bridges int) time.Duration { return max(askEvery, requestGap*time.Duration(bridges)) }

// next returns the request that is due, if one is. Stations are asked in turn, and faster while they don't answer.
func (m *monitor) next(now time.Time) []packet {
	gap := requestGap * time.Duration(max(m.bridges, 1))
	if m.heard.After(m.sent) {
		gap = max(gap, askEvery)
	}
	if now.Sub(m.sent) < gap {
		return nil
	}
	if len(m.round) == 0 {
		m.round = m.requests(now)
	}
	if len(m.round) == 0 {
		return nil
	}
	p := m.round[0]
	m.round, m.sent = m.round[1:], now
	if p.Target.MAC != vswitch.Broadcast {
		m.unanswered++
	}
	return []packet{p}
}

// pause notes a time in which no answer could be expected.
func (m *monitor) pause(now time.Time) {
	if !m.heard.IsZero() && !m.silent(m.stepped, 2*askEvery) {
		m.heard, m.stepped = now, now
	}
}

func (m *monitor) requests(now time.Time) (out []packet) {
	if m.discovers(now) {
		m.discovered = now
		for _, ip := range append(slices.Clone(m.seeds), netip.IPv4Unspecified()) {
			answers := func(n neighbour) bool { return n.IP == ip && !n.answered.Before(m.asked) }
			if ip.IsUnspecified() || !slices.ContainsFunc(m.neighbours, answers) {
				out = append(out, request(m.self, station{MAC: vswitch.Broadcast, IP: ip}))
			}
		}
	}
	if now.Sub(m.asked) >= askEvery {
		m.asked = now
		for _, n := range m.neighbours {
			out = append(out, request(m.self, n.station))
		}
	}
	return out
}

// noteAnswer reports whether an answer shows that the LAN works.
func (m *monitor) noteAnswer(from station, now time.Time) bool {
	n := m.learn(from)
	if n != nil {
		n.answered = now
	}
	return m.counts(from)
}

// counts reports whether a station is another machine whose answers show that the LAN works.
func (m *monitor) counts(s station) bool {
	isOtherMachine := s.MAC != m.self.MAC && s.MAC[0]&1 == 0 && !slices.Contains(m.guests, s.MAC)
	return isOtherMachine && (!m.onlySeeds || slices.Contains(m.seeds, s.IP))
}

// learn remembers a station that is worth asking. If the list is full, the station replaces one that has stopped answering.
func (m *monitor) learn(s station) *neighbour {
	if !m.counts(s) {
		return nil
	}
	at := slices.IndexFunc(m.neighbours, func(n neighbour) bool { return n.station == s })
	if at < 0 && len(m.neighbours) < maxNeighbours {
		at, m.neighbours = len(m.neighbours), append(m.neighbours, neighbour{station: s})
	}
	if at < 0 {
		if at = slices.IndexFunc(m.neighbours, func(n neighbour) bool { return m.heard.Sub(n.answered) > 2*discoverEvery }); at < 0 {
			return nil
		}
		m.neighbours[at] = neighbour{station: s}
	}
	return &m.neighbours[at]
}

// silent reports whether a LAN that has answered before has not done so for a while, although every neighbour was asked.
func (m *monitor) silent(now time.Time, timeout time.Duration) bool {
	allAsked := m.unanswered > len(m.neighbours) || len(m.neighbours) == 0
	return !m.heard.IsZero() && now.Sub(m.heard) >= timeout && allAsked
}

func request(from, to station) packet {
	return packet{Op: vswitch.ARPRequest, Sender: from, Target: to}
}
func reply(from, to station) packet { return packet{Op: vswitch.ARPReply, Sender: from, Target: to} }
