// SPDX-License-Identifier: Apache-2.0

// Package uplink finds out whether a bridge reaches the LAN. A carrier is not enough, because the switch
// behind it may be dead. So it sends ARP requests through the bridge, as the ARP monitor of Linux's
// bonding driver does, but needs no configuration: it asks the gateway, the other hosts of the cluster,
// and whoever it has seen on the LAN.
package uplink

import (
	"encoding/binary"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"strings"
	"time"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"
)

// DefaultTimeout is the default of Config.Timeout.
const DefaultTimeout = 5 * time.Second

// Config says how bridges are watched.
type Config struct {
	Targets []netip.Addr  // if any are in a bridge's subnets, or it has no address, only their answers count
	Timeout time.Duration // without an answer, after which the LAN is lost
}

// Errors of Watch.Look.
var (
	ErrNoCarrier = errors.New("no carrier")
	ErrSilent    = errors.New("nothing on the LAN answers through it")
)

// Watch watches one bridge. It is used by one goroutine at a time.
type Watch struct {
	bridge  string
	cfg     Config
	index   int // of the bridge that socket is bound to
	socket  int // -1 without CAP_NET_RAW; then only the carrier is watched
	list    linkList
	monitor monitor
}

// New returns a Watch, which is to be closed after use.
func New(bridge string, cfg Config) *Watch {
	return &Watch{bridge: bridge, cfg: cfg, socket: -1, list: newLinkList()}
}

// Close releases the sockets.
func (w *Watch) Close() {
	w.unbind()
	unix.Close(w.list.changes)
	w.list.changes = -1
}

func (w *Watch) unbind() {
	if w.socket >= 0 {
		unix.Close(w.socket)
	}
	w.socket, w.index = -1, 0
}

// Look takes the answers that have come, sends the requests that are due, and returns why the bridge
// does not reach the LAN. It is to be called several times a second. Hosts are the addresses of the
// cluster's machines. Guests are not asked, because they may run on this host. Bridges is how many
// this host watches, because they may share one switch port.
func (w *Watch) Look(now time.Time, hosts []netip.Addr, guests []MAC, bridges int) error {
	packets := w.receive()
	links, err := w.list.get(now, len(packets) >= flood || slices.ContainsFunc(packets, func(p packet) bool { return p.op == reply }))
	if err != nil {
		return nil // the list changed while it was read, which says nothing about the LAN
	}
	at := slices.IndexFunc(links, func(l netlink.Link) bool { return l.Attrs().Name == w.bridge })
	switch {
	case at < 0:
		return errors.New("there is no such interface")
	case links[at].Attrs().Flags&net.FlagUp == 0:
		return errors.New("the interface is down")
	}
	bridge := links[at]
	ports, carrier, received := portsOf(links, bridge.Attrs().Index)
	if len(ports) > 0 && !carrier {
		w.monitor.pause(now)
		return fmt.Errorf("%w on %s: check the cable and the switch port", ErrNoCarrier, strings.Join(ports, " and "))
	}
	w.bind(bridge)
	if w.socket < 0 || len(bridge.Attrs().HardwareAddr) != len(MAC{}) {
		return nil
	}
	m := &w.monitor
	m.self.mac, m.guests, m.bridges = MAC(bridge.Attrs().HardwareAddr), guests, bridges
	if len(m.round) == 0 && m.discovers(now) {
		w.survey(bridge, hosts)
	}
	for _, p := range m.step(now, packets, received) {
		w.send(p)
	}
	if m.silent(now, w.cfg.Timeout) {
		return fmt.Errorf("%w: check the switch that it is connected to", ErrSilent)
	}
	return nil
}

// Answered returns when the LAN has last answered. It is zero if it never has.
func (w *Watch) Answered() time.Time { return w.monitor.answered }

// portsOf lists the ports of a bridge that are not taps, and adds up the frames that they have received. Any other device is its own port.
func portsOf(links []netlink.Link, bridge int) (names []string, carrier bool, received uint64) {
	for _, link := range links {
		a := link.Attrs()
		isPort := a.MasterIndex == bridge && link.Type() != "tuntap"
		isOwnPort := a.Index == bridge && link.Type() != "bridge"
		if isPort || isOwnPort {
			names, carrier = append(names, a.Name), carrier || a.RawFlags&unix.IFF_LOWER_UP != 0
			if a.Statistics != nil {
				received += a.Statistics.RxPackets
			}
		}
	}
	return names, carrier, received
}

// arpProtocol is ETH_P_ARP in network byte order.
var arpProtocol = binary.NativeEndian.Uint16(binary.BigEndian.AppendUint16(nil, unix.ETH_P_ARP))

func (w *Watch) bind(bridge netlink.Link) {
	if w.index == bridge.Attrs().Index {
		return
	}
	w.unbind()
	w.index = bridge.Attrs().Index
	socket, err := unix.Socket(unix.AF_PACKET, unix.SOCK_DGRAM|unix.SOCK_NONBLOCK|unix.SOCK_CLOEXEC, 0)
	if err != nil {
		return
	}
	if unix.Bind(socket, &unix.SockaddrLinklayer{Protocol: arpProtocol, Ifindex: w.index}) != nil {
		unix.Close(socket)
		return
	}
	w.socket = socket
}

// survey finds the bridge's own address, and the addresses that are worth asking for.
func (w *Watch) survey(bridge netlink.Link, hosts []netip.Addr) {
	m := &w.monitor
	own, _ := netlink.AddrList(bridge, netlink.FAMILY_V4)
	m.self.ip = placeholderIP(m.self.mac)
	if len(own) > 0 {
		m.self.ip = addressOf(own[0].IP)
	}
	remote := func(ip netip.Addr) bool {
		return !ip.Is4() || len(own) > 0 && !slices.ContainsFunc(own, func(a netlink.Addr) bool { return a.Contains(ip.AsSlice()) && !a.IP.Equal(ip.AsSlice()) })
	}
	m.seeds = slices.DeleteFunc(slices.Clone(w.cfg.Targets), remote)
	m.onlySeeds = len(m.seeds) > 0
	if m.onlySeeds {
		return
	}
	routes, _ := netlink.RouteList(bridge, netlink.FAMILY_V4)
	for _, r := range routes {
		m.seeds = append(m.seeds, addressOf(r.Gw))
	}
	if len(own) > 0 {
		m.seeds = append(m.seeds, hosts...)
	}
	neighbours, _ := netlink.NeighList(w.index, netlink.FAMILY_V4)
	for _, n := range neighbours {
		if len(n.HardwareAddr) == len(MAC{}) && n.State&unix.NUD_NOARP == 0 {
			m.learn(station{MAC(n.HardwareAddr), addressOf(n.IP)})
		}
	}
	m.seeds = slices.DeleteFunc(m.seeds, remote)
}

func addressOf(ip net.IP) netip.Addr {
	address, _ := netip.AddrFromSlice(ip)
	return address.Unmap()
}

// receive returns the ARP packets that have arrived, at most flood of them.
func (w *Watch) receive() (list []packet) {
	var b [packetSize]byte
	for range flood {
		n, _, err := unix.Recvfrom(w.socket, b[:], 0)
		if err != nil {
			break
		}
		list = append(list, decode(b[:n]))
	}
	return list
}

func (w *Watch) send(p packet) {
	to := &unix.SockaddrLinklayer{Protocol: arpProtocol, Ifindex: w.index, Halen: uint8(len(p.to.mac))}
	copy(to.Addr[:], p.to.mac[:])
	_ = unix.Sendto(w.socket, p.encode(), 0, to) // a request that is not sent is not answered
}
