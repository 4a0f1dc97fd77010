// SPDX-License-Identifier: Apache-2.0

// Package lan is a daemon's raw socket on all networks of its machine. It sends back the test frames of other machines'
// taps, and asks guests and their neighbours whether they answer.
//
// The socket sees a frame on the network card, before any bridge or firewall of this machine does, and a test frame
// goes back out through the same card. So a test frame that is lost says something about its sender, not about this machine.
//
// All ARP packets of a daemon pass this socket. A switch with ARP inspection shuts a port down at 15 packets a second, so a server
// keeps to this budget, however many guests it has:
//
//	3 a second   the requests of Ask
//	4 a second   the requests that package uplink schedules
//	1 a second   the reminders of routed guests, which their primaries send (package host/route)
//	the rest     the answers to other machines
package lan

import (
	"context"
	"encoding/binary"
	"fmt"
	"net/netip"
	"os"
	"sync"
	"syscall"
	"time"

	"golang.org/x/net/bpf"
	"golang.org/x/sys/unix"
	"golang.org/x/time/rate"

	"tandem/internal/core/vswitch"
	"tandem/internal/machine/packet"
)

// Port is the socket. Its methods are safe for concurrent use.
type Port struct {
	host     string
	file     *os.File
	conn     syscall.RawConn
	overhear func(ARP)
	pulsed   func(Pulse)
	pace     *rate.Limiter // of the ARP requests that leave this machine

	// Only Serve uses these two.
	devices map[int]device // by index
	looked  time.Time

	mu      sync.Mutex
	waiting map[question][]chan struct{}
	replies map[string]time.Time // by machine; see Responded
	inboxes map[string]*inbox    // by device; see Heard
}

// question is the key by which an answer is matched to its request.
type question struct {
	mac, asker vswitch.MAC
	ip         netip.Addr
	vlan       uint16
	ping       bool
	padded     bool
	bridge     string // at whose uplink the answer must arrive; empty if that does not matter
}

// ARP is an ARP packet that has arrived. Its Bridge is empty unless the device is a port of one.
type ARP struct {
	Bridge, Device    string
	VLAN              uint16
	MAC               vswitch.MAC // of its sender
	IP                netip.Addr
	Uplink, Broadcast bool
}

// Open opens the socket of the machine with a name. It needs CAP_NET_RAW. Serve passes all ARP packets to overhear, and all pulses to pulsed.
func Open(host string, overhear func(ARP), pulsed func(Pulse)) (*Port, error) {
	fd, err := unix.Socket(unix.AF_PACKET, unix.SOCK_RAW|unix.SOCK_NONBLOCK|unix.SOCK_CLOEXEC, 0)
	if err != nil {
		return nil, fmt.Errorf("open a packet socket: %w", err)
	}
	p := &Port{host: host, overhear: overhear, pulsed: pulsed, pace: rate.NewLimiter(requestsPerSecond, 1), file: os.NewFile(uintptr(fd), "packet socket"),
		waiting: map[question][]chan struct{}{}, inboxes: map[string]*inbox{}}
	if err = configure(fd); err == nil {
		p.conn, err = p.file.SyscallConn()
	}
	if err != nil {
		p.file.Close()
		return nil, fmt.Errorf("set up a packet socket: %w", err)
	}
	return p, nil
}

// filter passes test frames, ARP, our pings, neighbour advertisements and pulses. Linux has taken a VLAN tag off by then.
var filter = append([]bpf.Instruction{
	bpf.LoadAbsolute{Off: 12, Size: 2},
	bpf.JumpIf{Val: unix.ETH_P_ARP, SkipTrue: 12},
	bpf.JumpIf{Val: unix.ETH_P_IPV6, SkipFalse: 4},
	bpf.LoadAbsolute{Off: 20, Size: 1},
	bpf.JumpIf{Val: unix.IPPROTO_ICMPV6, SkipFalse: 10},
	bpf.LoadAbsolute{Off: 54, Size: 1},
	bpf.JumpIf{Val: vswitch.NeighbourAdvertisement, SkipTrue: 7, SkipFalse: 8},
	bpf.JumpIf{Val: unix.ETH_P_IP, SkipFalse: 7},
	bpf.LoadAbsolute{Off: 30, Size: 4},
	bpf.JumpIf{Val: binary.BigEndian.Uint32(vswitch.EchoGroup[:]), SkipTrue: 4},
	bpf.LoadAbsolute{Off: 23, Size: 1},
	bpf.JumpIf{Val: unix.IPPROTO_ICMP, SkipFalse: 3},
	bpf.LoadAbsolute{Off: 38, Size: 2},
	bpf.JumpIf{Val: vswitch.PingID, SkipFalse: 1},
	bpf.RetConstant{Val: vswitch.MaxFrame},
}, pulseFilter...)

func configure(fd int) error {
	raw, err := bpf.Assemble(filter)
	if err != nil {
		return err
	}
	var program []unix.SockFilter
	for _, i := range raw {
		program = append(program, unix.SockFilter{Code: i.Op, Jt: i.Jt, Jf: i.Jf, K: i.K})
	}
	if err := unix.SetsockoptSockFprog(fd, unix.SOL_SOCKET, unix.SO_ATTACH_FILTER, &unix.SockFprog{Len: uint16(len(program)), Filter: &program[0]}); err != nil {
		return err
	}
	if err := unix.SetsockoptInt(fd, unix.SOL_PACKET, unix.PACKET_AUXDATA, 1); err != nil {
		return err
	}
	_ = unix.SetsockoptInt(fd, unix.SOL_PACKET, unix.PACKET_IGNORE_OUTGOING, 1) // it only saves time, since Linux 4.20
	return unix.Bind(fd, &unix.SockaddrLinklayer{Protocol: networkOrder(unix.ETH_P_ALL)})
}

func networkOrder(n uint16) uint16 {
	return binary.NativeEndian.Uint16(binary.BigEndian.AppendUint16(nil, n))
}

// Serve handles the frames that arrive until ctx ends, and then closes the socket.
func (p *Port) Serve(ctx context.Context) {
	serving.Store(p)
	defer serving.CompareAndSwap(p, nil)
	defer p.file.Close()
	defer context.AfterFunc(ctx, func() { p.file.Close() })()
	frame, aux := make([]byte, vswitch.MaxFrame), make([]byte, 64)
	for {
		var n, auxLen int
		var from unix.Sockaddr
		var failed error
		if p.conn.Read(func(fd uintptr) bool {
			n, auxLen, _, from, failed = unix.Recvmsg(int(fd), frame, aux, 0)
			return failed != unix.EAGAIN
		}) != nil {
			return
		}
		if at, ok := from.(*unix.SockaddrLinklayer); failed == nil && ok && at.Pkttype != unix.PACKET_OUTGOING {
			p.handle(frame[:n], at.Ifindex, vlanOf(aux[:auxLen]))
		}
	}
}

// vlanOf finds the tag that Linux has taken off a frame, in struct tpacket_auxdata.
func vlanOf(aux []byte) uint16 {
	const tagAt = 16
	messages, _ := unix.ParseSocketControlMessage(aux)
	for _, m := range messages {
		if m.Header.Type == unix.PACKET_AUXDATA && len(m.Data) >= tagAt+2 && binary.NativeEndian.Uint32(m.Data)&unix.TP_STATUS_VLAN_VALID != 0 {
			return binary.NativeEndian.Uint16(m.Data[tagAt:]) & 0xfff
		}
	}
	return 0
}

func (p *Port) handle(frame []byte, index int, vlan uint16) {
	d := p.device(index)
	if !d.active {
		return
	}
	if pulse, is := parsePulse(frame); is {
		p.pulsed(pulse)
		return
	}
	if e, isEcho := vswitch.ParseEcho(frame); isEcho {
		if e.Reply && d.uplink {
			p.noteReply(e.Host)
		}
		p.reflect(e, index, d.mac, vlan)
		return
	}
	if a, isARP := vswitch.ParseARP(frame); isARP {
		p.collect(a, d, vlan)
		if !a.Sender.IP.IsUnspecified() && !d.isBridge && vswitch.IsARP(frame) {
			p.overhear(ARP{d.bridge, d.name, vlan, a.Sender.MAC, a.Sender.IP, d.uplink, vswitch.MAC(frame) == vswitch.Broadcast})
		}
	}
	if ip, ping := vswitch.Answer(frame); ip.IsValid() {
		q := question{mac: vswitch.MAC(frame[6:]), asker: vswitch.MAC(frame), ip: ip, vlan: vlan, ping: ping, padded: vswitch.AnswersPadded(frame)}
		p.answer(q)
		if d.uplink {
			q.bridge = d.bridge
			p.answer(q)
		}
	}
}

func (p *Port) answer(q question) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, answered := range p.waiting[q] {
		close(answered)
	}
	delete(p.waiting, q)
}

// reflect sends a test frame of another machine back. The reply is no larger than the request, and goes to one station.
func (p *Port) reflect(e vswitch.Echo, index int, mac vswitch.MAC, vlan uint16) {
	isForeignRequest := !e.Reply && e.Host != p.host
	fromUnicast := e.From[0]&1 == 0
	if isForeignRequest && fromUnicast && e.Size >= vswitch.SmallEcho {
		p.send(index, vswitch.Echo{To: e.From, From: mac, Reply: true, Host: p.host, Size: e.Size}.Frame(), vlan)
	}
}

func (p *Port) send(device int, frame []byte, vlan uint16) {
	frame = vswitch.OnVLAN(frame, vlan).Data
	to := &unix.SockaddrLinklayer{Ifindex: device, Protocol: networkOrder(packet.Type(frame))}
	_ = p.conn.Control(func(fd uintptr) { _ = unix.Sendto(int(fd), frame, unix.MSG_DONTWAIT, to) }) // a failure shows as a missing answer
}
