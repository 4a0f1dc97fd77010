// SPDX-License-Identifier: Apache-2.0

// Package paths probes the networks between the hosts of a cluster, and routes around one that fails.
//
// Hosts know each other by their first addresses, and all their connections use those. If two hosts also share a second network,
// and the first network stops answering, each host adds a route to the other's first address through the other's second address.
// Linux accepts a packet for any of its addresses on any interface, so connections stay open, and no protocol has to know about
// the second network.
//
// # Why is the second network a route, and not a second connection?
//
// etcd, the logging channel, the heartbeats, the daemons' requests and the store would each need their own failover,
// and their own new protocol version. One host route moves them all, and TCP repeats what was lost. The price is that
// both second addresses must be in one subnet.
package paths

import (
	"cmp"
	"context"
	"crypto/rand"
	"crypto/subtle"
	"encoding/binary"
	"log/slog"
	"net/netip"
	"slices"
	"sync"
	"time"

	"tandem/internal/cluster/controller"
)

// roundTime is short enough to change networks well within the default detection timeout of a VM.
const roundTime = 25 * time.Millisecond

// Host is where a host answers probes: on its first network, and perhaps on a second.
type Host []netip.AddrPort

// State describes one network between this host and a peer.
type State struct {
	Peer    string
	Network int   // First or Second
	Trouble error // ErrSilent, ErrMTU, or why this host cannot use the network
	Loss    Loss
}

// Watch probes the peers of one host.
type Watch struct {
	// Restored is called when the route to a peer had been removed, and was added again. It must not block.
	Restored func(peer string)

	self Host
	log  *slog.Logger
	key  [keySize]byte // in every probe, so that only a machine on the path can answer

	mu        sync.Mutex
	round     uint64
	peers     map[string]*peer
	sockets   [2]*socket
	troubles  [2]error // why a socket is missing, or why the second network can't carry traffic
	cleanedUp bool     // the routes of an earlier run have been looked at
}

type peer struct {
	Host // as many networks as both hosts have
	choice
	maxProbe [2]int // the largest probe that it can take on each network; 0 if it has not said
	meters   [2]lossMeter
	metered  bool
	skipped  uint64 // the last round in which a metered peer was left out
	routed   bool   // its route over the second network has been added
}

// New makes the watch of a host. It does nothing until Run is called.
func New(self Host, log *slog.Logger) *Watch {
	w := &Watch{self: self, log: log, round: probation}
	rand.Read(w.key[:])
	return w
}

// SetPeers replaces the other hosts, which are given by name. Those behind a metered link get fewer probes.
func (w *Watch) SetPeers(hosts map[string]Host, metered ...string) {
	w.mu.Lock()
	defer w.mu.Unlock()
	peers := map[string]*peer{}
	for name, h := range hosts {
		h = h[:min(len(h), len(w.self))]
		if p := w.peers[name]; p != nil && slices.Equal(p.Host, h) {
			peers[name] = p
		} else if len(h) > 0 {
			peers[name] = &peer{Host: h, choice: choice{began: w.round, using: w.routed(h)}}
		}
	}
	for name, p := range peers {
		p.metered = len(p.Host) == 1 && slices.Contains(metered, name)
	}
	w.peers = peers
}

// States lists the links about which something is known. A peer with one network that has never answered
// is left out: a firewall that predates the probes may drop them.
func (w *Watch) States() (list []State) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for name, p := range w.peers {
		for network := range p.Host {
			l := p.links[network]
			excused := link{max(l.small, p.skipped), max(l.large, p.skipped)}
			s := State{name, network, excused.trouble(w.round), p.meters[network].verdict}
			if w.troubles[network] != nil {
				s.Trouble = w.troubles[network]
			}
			if l.small > 0 || len(p.Host) > 1 && w.round-p.began >= silentRounds {
				list = append(list, s)
			}
		}
	}
	return list
}

// Run probes until ctx ends. The routes stay, because VMs outlive their daemon.
func (w *Watch) Run(ctx context.Context) {
	var wg sync.WaitGroup
	defer wg.Wait()
	defer w.close()
	step := uint64(1)
	if len(w.self) == 1 {
		step = slowEvery
	}
	due := true // sockets and routes are checked in this round
	for {
		w.mu.Lock()
		if due {
			w.open(&wg)
		}
		w.round += step
		if moved := w.probe(); moved || due {
			w.route()
		}
		due = w.round%silentRounds == 0
		w.mu.Unlock()
		select {
		case <-ctx.Done():
			return
		case <-controller.Next(roundTime * time.Duration(step)):
		}
	}
}

// open opens the sockets that are missing, and those whose address has moved to another interface.
func (w *Watch) open(wg *sync.WaitGroup) {
	for network, at := range w.self {
		s, err := reopen(w.sockets[network], at, len(w.self) > 1)
		if s != nil && s != w.sockets[network] {
			wg.Go(func() { w.listen(s, network) })
		}
		w.sockets[network], w.troubles[network] = s, err
	}
}

func (w *Watch) close() {
	for _, s := range w.sockets {
		if s != nil {
			s.Close()
		}
	}
}

// A probe is a kind, the sender's key and a round, and in a large one two sizes and padding. The answer is the same with
// another kind. The sizes are the largest that the sender and the answerer can take, or 0 from an older daemon.
const (
	kindProbe  = 'P'
	kindAnswer = 'A'
	keySize    = 16
	smallSize  = 1 + keySize + 8
	sizedSize  = smallSize + 4
)

func encode(kind byte, key [keySize]byte, round uint64) []byte {
	b := append(append(make([]byte, 0, largestSize), kind), key[:]...)
	return binary.BigEndian.AppendUint64(b, round)[:largestSize]
}

// probe sends a round, and reports whether the traffic to some peer has to move.
func (w *Watch) probe() (moved bool) {
	b := encode(kindProbe, w.key, w.round)
	for name, p := range w.peers {
		if len(p.Host) == 1 && w.round%slowEvery != 0 {
			continue
		}
		if last := p.links[First].large; p.metered && last > 0 && w.round < last+meteredEvery {
			p.skipped = w.round
			continue
		}
		for network, to := range p.Host {
			s := w.sockets[network]
			if s == nil {
				continue
			}
			binary.BigEndian.PutUint16(b[smallSize:], uint16(s.large))
			s.send(b[:min(s.large, cmp.Or(p.maxProbe[network], usualSize))], to)
			if w.round-p.links[network].large > slowEvery {
				s.send(b[:smallSize], to)
			}
		}
		before := p.using
		p.choose(w.round)
		if p.using != before {
			moved = true
			w.log.Warn("the traffic to a host moves to the other network", "host", name, "via", p.Host[p.using].Addr())
		}
	}
	return moved
}

// listen answers the probes of peers, and notes their answers, until the socket is closed.
func (w *Watch) listen(s *socket, network int) {
	var b [largestSize]byte
	for {
		n, from, err := s.ReadFromUDPAddrPort(b[:])
		if err != nil {
			return
		}
		if n >= smallSize && w.receive(b[:n], from, network) {
			b[0] = kindAnswer
			binary.BigEndian.PutUint16(b[smallSize+2:], uint16(s.large))
			s.send(b[:n], from)
		}
	}
}

// receive reports whether a packet is a probe from a peer.
func (w *Watch) receive(b []byte, from netip.AddrPort, network int) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, p := range w.peers {
		if network >= len(p.Host) || p.Host[network] != from {
			continue
		}
		round := binary.BigEndian.Uint64(b[1+keySize:])
		if b[0] == kindAnswer && subtle.ConstantTimeCompare(b[1:1+keySize], w.key[:]) == 1 && round <= w.round {
			p.links[network].answered(round, len(b) > smallSize)
			if len(b) > smallSize {
				p.meters[network].answered(round, p.step())
			}
			p.noteSize(network, b, smallSize+2)
		}
		if b[0] == kindProbe { // after its MTU was lowered, a peer can't answer our large probes
			p.noteSize(network, b, smallSize)
		}
		return b[0] == kindProbe
	}
	return false
}

// step is the number of rounds between two probes of a peer.
func (p *peer) step() uint64 {
	if p.metered {
		return meteredEvery
	}
	if len(p.Host) == 1 {
		return slowEvery
	}
	return 1
}

func (p *peer) noteSize(network int, b []byte, at int) {
	if len(b) >= sizedSize {
		p.maxProbe[network] = max(cmp.Or(int(binary.BigEndian.Uint16(b[at:])), usualSize), sizedSize)
	}
}
