// SPDX-License-Identifier: Apache-2.0

package isolated

import (
	"bufio"
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"maps"
	"net"
	"net/netip"
	"os"
	"slices"
	"sync"

	"tandem/internal/core/firewall"
	"tandem/internal/core/vswitch"
	"tandem/internal/host"
	"tandem/internal/host/nic"
	"tandem/internal/host/route"
	"tandem/internal/machine/event"
)

// Member is a VM as its definition has it.
type Member struct {
	Name    string
	Cards   []nic.Card
	Rules   []firewall.Rule
	Senders []netip.Prefix // what its name stands for in the rules of the others
}

// Network joins the copies of some VMs. It has a switch for each of their bridges and switches, and one router between those and the
// routed cards. It has no socket but those to the copies, so nothing can leave it.
//
//	copy ─ firewall ─ gateway ─────────────────┐
//	copy ─ firewall ─ VLAN ─ switch for br0 ─ router
//	copy ─ firewall ─ VLAN ─┘
//
// The gateways and the firewalls are in the copies' confined processes (cable.go).
type Network struct {
	members []Member
	queues  []chan message // for each member
	ports   [][]*port      // by member and card
	started chan struct{}

	mu      sync.Mutex
	missing int // members that are not ready
	router  router
}

// port is a card's end in the Network.
type port struct {
	nic.Card
	number  byte
	queue   chan<- message
	segment *segment // nil unless the card is on a bridge or a switch
	id      vswitch.PortID
}

// segment stands for a bridge or a switch.
type segment struct {
	*vswitch.Switch
	ports map[vswitch.PortID]*port
}

// NewNetwork returns the Network of some VMs.
func NewNetwork(members []Member) *Network {
	n := &Network{members: members, missing: len(members), started: make(chan struct{}), router: newRouter()}
	segments := map[string]*segment{}
	for _, m := range members {
		queue, ports := make(chan message, maxFrames), []*port{}
		for i, c := range m.Cards {
			p := &port{Card: c, number: byte(i), queue: queue}
			if ports = append(ports, p); c.Shared() {
				p.segment = cmp.Or(segments[c.Segment()], &segment{vswitch.New(), map[vswitch.PortID]*port{}})
				p.id, _, _ = p.segment.Open(0, vswitch.Attachment{Role: vswitch.Uplink}) // an uplink is never refused
				segments[c.Segment()], p.segment.ports[p.id] = p.segment, p
			} else if _, routed := c.Route(); routed {
				n.router.routed = append(n.router.routed, p)
			}
		}
		n.queues, n.ports = append(n.queues, queue), append(n.ports, ports)
	}
	return n
}

// Started is closed when all copies have reached their moments. None runs before that.
func (n *Network) Started() <-chan struct{} { return n.started }

// Unreached lists the addresses that a copy has asked for something, and that no copy has.
func (n *Network) Unreached() []netip.Addr {
	n.mu.Lock()
	defer n.mu.Unlock()
	return slices.SortedFunc(maps.Keys(n.router.unreached), netip.Addr.Compare)
}

// LacksNAT reports whether a private guest has sent to a copy on a bridge or a switch, which would have seen a server's address.
func (n *Network) LacksNAT() bool {
	n.mu.Lock()
	defer n.mu.Unlock()
	for pair := range n.router.natted {
		if _, isCopy := n.router.places[pair[1]]; isCopy {
			return true
		}
	}
	return false
}

// Plug returns the socket for the Guest of a member. The caller closes it when that has ended.
func (n *Network) Plug(member int) (*os.File, error) {
	conn, theirs, err := socketPair()
	if err == nil {
		go n.serve(member, conn)
	}
	return theirs, err
}

// socketPair returns a connection, and its other end for a process.
func socketPair() (net.Conn, *os.File, error) {
	ours, theirs, err := host.SocketPair()
	if err != nil {
		return nil, nil, err
	}
	defer ours.Close()
	conn, err := net.FileConn(ours)
	if err != nil {
		return nil, nil, errors.Join(err, theirs.Close())
	}
	return conn, theirs, nil
}

func (n *Network) serve(member int, conn net.Conn) {
	defer conn.Close()
	ended := make(chan struct{})
	defer close(ended)
	go n.feed(member, conn, ended)
	for in, ready := bufio.NewReader(conn), false; ; {
		m, err := readMessage(in)
		if err != nil {
			return
		}
		n.mu.Lock()
		switch ports := n.ports[member]; {
		case m.card == noCard && !ready:
			if ready, n.missing = true, n.missing-1; n.missing == 0 {
				close(n.started)
			}
		case int(m.card) < len(ports) && vswitch.Check(event.Frame{Data: m.data}):
			n.forward(ports[m.card], m.data)
		}
		n.mu.Unlock()
	}
}

// feed writes to a copy until it has ended.
func (n *Network) feed(member int, conn net.Conn, ended <-chan struct{}) {
	text, _ := json.Marshal(n.wiringOf(n.members[member])) // it has nothing that could fail
	err := message{noCard, text}.write(conn)
	select {
	case <-ended:
	case <-n.started:
		err = cmp.Or(err, message{card: noCard}.write(conn))
	}
	for err == nil {
		select {
		case <-ended:
			return
		case m := <-n.queues[member]:
			err = m.write(conn)
		}
	}
}

// wiringOf resolves names only among the members.
func (n *Network) wiringOf(m Member) (w wiring) {
	rules := slices.Clone(m.Rules)
	for _, other := range n.members {
		for i, r := range rules {
			if slices.Contains(r.VMs, other.Name) {
				rules[i].From = slices.Concat(r.From, other.Senders)
			}
		}
		for _, c := range other.Cards {
			cfg, _ := c.Route()
			w.Names.Add(other.Name, cfg)
		}
	}
	for _, c := range m.Cards {
		cfg, _ := c.Route()
		w.Routes = append(w.Routes, cfg)
	}
	w.Rules = firewall.Texts(rules)
	return w
}

// wiring is the first message to a copy.
type wiring struct {
	Routes []route.Config // by card; without addresses unless it is routed
	Rules  []string
	Names  route.Directory
}

// forward passes a copy's frame on. Before the start, frames only say which addresses the guest has.
func (n *Network) forward(from *port, frame []byte) {
	if from.segment == nil {
		if _, routed := from.Route(); routed {
			n.router.route(from, frame)
		}
		return
	}
	frame = vswitch.OnVLAN(frame, from.VLAN).Data
	to := from.segment.Forward(0, from.id, frame, nil)
	if n.router.learn(from, frame); n.missing > 0 {
		return
	}
	if destination := vswitch.MAC(frame); !from.segment.Reaches(0, destination) {
		n.router.route(from, frame)
	} else {
		for _, id := range to {
			from.segment.ports[id].deliver(frame)
		}
	}
	n.router.answer(from, frame)
}

// deliver queues a frame for the card if that is in its VLAN, and the copy keeps up.
func (p *port) deliver(frame []byte) {
	f, passes := event.Frame{Data: frame}, true
	if p.VLAN != 0 {
		f, passes = vswitch.RemoveTag(event.Frame{Data: bytes.Clone(frame)}, p.VLAN)
	}
	if passes {
		offer(p.queue, message{p.number, f.Data})
	}
}

// offer reports whether a queue has had room.
func offer[T any](queue chan<- T, v T) bool {
	select {
	case queue <- v:
		return true
	default:
		return false
	}
}
