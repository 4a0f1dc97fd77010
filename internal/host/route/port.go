// SPDX-License-Identifier: Apache-2.0

package route

import (
	"errors"
	"net/netip"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"tandem/internal/core/drops"
	"tandem/internal/core/vswitch"
	"tandem/internal/host/tap"
	"tandem/internal/machine/event"
	"tandem/internal/services/netswitch"
)

// maxSkipped is how many frames one Recv drops, so that a flood can't stop the replica's loop.
const maxSkipped = 256

// Port is a routed card's end in a replica. It implements world.Network, and its methods are for one goroutine.
type Port struct {
	*tap.Tap
	device  string
	names   string // where the daemon stores the Directory; may be empty
	gateway *gateway
	outlet  *netswitch.User // nil until it is needed
	wake    func()          // nil until Start

	layout    atomic.Pointer[layout] // the newest, which the gateway adopts with its next frame
	advertise atomic.Bool            // a router advertisement is due
	remind    atomic.Bool            // the reminders of the LAN are due
	closed    chan struct{}
	following sync.WaitGroup

	mu        sync.Mutex
	wanted    Config
	driverMTU int
}

// Open makes the card's tap. It stays without a carrier until Start. names is where the daemon stores the Directory.
func Open(cfg Config, guest vswitch.MAC, names string) (*Port, error) {
	if len(cfg.Addresses) == 0 {
		return nil, errors.New("route:private gets its address from a cluster: create the VM with tandem create")
	}
	network, err := Survey()
	if err != nil {
		return nil, err
	}
	mtu := network.MTUFor(cfg)
	t, err := tap.Open(tap.Config{Name: cfg.Device(), MTU: mtu, MAC: GatewayMAC})
	if err != nil {
		return nil, err
	}
	p := &Port{Tap: t, device: cfg.Device(), names: names, gateway: newGateway(cfg, guest, t.Send), closed: make(chan struct{}), wanted: cfg}
	p.gateway.outlet = p.toOutlet
	p.layout.Store(p.gateway.layout)
	p.LimitMTU(mtu)
	p.loadNames()
	groups := memberships{}
	p.note(network, groups)
	p.following.Go(func() { p.follow(groups) })
	return p, nil
}

// follow keeps up with the server's uplinks and the cluster's names until Close.
func (p *Port) follow(groups memberships) {
	defer groups.keep(nil)
	for p.awaitTurn() {
		p.loadNames()
		if network, err := Survey(); err == nil {
			p.note(network, groups)
		}
	}
}

// loadNames keeps the names that it has if there are no others.
func (p *Port) loadNames() {
	if p.names == "" {
		return
	}
	if d, err := LoadDirectory(p.names); err == nil {
		p.gateway.directory.Store(&d)
	}
}

// awaitTurn waits until the next turn begins, which is any primary's. It reports false after Close.
func (p *Port) awaitTurn() bool {
	select {
	case <-p.closed:
		return false
	case <-time.After(turnTime - time.Duration(time.Now().UnixNano())%turnTime):
		return true
	}
}

func (p *Port) note(network Network, groups memberships) {
	l := p.layout.Load()
	if l.Private { // without an uplink, the gateway announces nothing
		return
	}
	var wanted []membership
	for _, a := range l.addresses {
		if d, _ := network.Uplink(a.ip); d.Index != 0 {
			a.uplink.Store(&d.MAC)
			if a.ip.Is6() {
				wanted = append(wanted, membership{vswitch.SolicitedNode(a.ip), d.Index})
			}
		}
	}
	groups.keep(wanted)
}

// CountDropsIn makes the gateway count the guest's packets that it drops in c. It must be called before Start.
func (p *Port) CountDropsIn(c *drops.Counter) { p.gateway.dropped = c }

// Start gives the tap its carrier, which makes this server's filters deliver the guest's packets here.
func (p *Port) Start(loop *tap.Loop) error {
	if err := p.Tap.Start(loop); err != nil {
		return err
	}
	p.AwaitState(true)
	p.wake = loop.Wake
	p.advertise.Store(true)
	p.wake()
	p.following.Go(p.repeat)
	return nil
}

// repeat tells the replica's loop when the guest needs a router advertisement, and the LAN a reminder.
func (p *Port) repeat() {
	began := time.Now()
	for advertised := began; p.awaitTurn(); {
		g, now := p.layout.Load(), time.Now()
		if now.Sub(advertised) >= advertiseEvery {
			advertised = now
			p.advertise.Store(true)
			p.wake()
		}
		isUnheard := func(a *address) bool { return a.routers.silent(now).IsValid() }
		calm := min(now.Sub(began), now.Sub(g.since)) > eagerTime && !slices.ContainsFunc(g.addresses, isUnheard)
		if network, err := Survey(); err == nil && !g.Private && network.hasTurn(p.device, now, calm) {
			for _, a := range g.addresses {
				a.routers.survey(network, a.ip)
			}
			p.remind.Store(true)
			p.wake()
		}
	}
}

// Send implements world.Network.
func (p *Port) Send(f event.Frame) {
	g := p.adopt()
	g.fromGuest(f)
	if len(g.replies) > 0 && p.wake != nil {
		p.wake()
	}
}

// Recv implements world.Network.
func (p *Port) Recv() (f event.Frame, ok bool) {
	g := p.adopt()
	if p.advertise.Load() {
		p.advertise.Store(false)
		g.advertise()
	}
	if p.remind.Load() {
		p.remind.Store(false)
		g.askForReminders()
	}
	if len(g.replies) > 0 {
		f.Data, g.replies = g.replies[0], g.replies[1:]
		return f, true
	}
	if f, ok = p.fromOutlet(); ok {
		return f, true
	}
	for range maxSkipped {
		if f, ok = p.Tap.Recv(); !ok {
			return f, false
		}
		if f, ok = g.toGuest(f); ok {
			return f, true
		}
	}
	p.wake()
	return event.Frame{}, false
}

// Arrival says how long ago the last packet for an address came directly, and how long ago one was forwarded. An age is 0 if no
// such packet has come.
type Arrival struct {
	Address           netip.Addr
	Direct, Forwarded time.Duration
	Confirmed         map[netip.Addr]time.Duration // by the machine that has got the answer to its probe
	Asked             bool                         // the LAN has asked for the address
	SilentRouter      netip.Addr                   // a router on that LAN that has not answered this primary, and may still send to another server
}

// Arrivals returns an entry for each of the guest's addresses. Any goroutine may call it.
func (p *Port) Arrivals() (list []Arrival) {
	for _, a := range p.layout.Load().addresses {
		direct, forwarded := a.direct.Load(), a.forwarded.Load()
		now := time.Since(started) + 1
		age := func(at int64) time.Duration {
			if at == 0 {
				return 0
			}
			return now - time.Duration(at)
		}
		confirmed := map[netip.Addr]time.Duration{}
		for _, c := range a.confirmations() {
			confirmed[c.by] = time.Since(c.at)
		}
		list = append(list, Arrival{a.ip, age(direct), age(forwarded), confirmed, a.asked.Load(), a.routers.silent(time.Now())})
	}
	return list
}

// Close removes the tap. The packets that still wait in it go to the tunnel, because the network may be sending them to
// this server long after a handover.
func (p *Port) Close() error {
	if p.isClosed() {
		return nil
	}
	close(p.closed)
	p.following.Wait()
	p.closeOutlet()
	if p.wake != nil {
		returned := Mark{Way: Returned}.MAC()
		for _, f := range p.Unplug() {
			if _, marked := MarkOf(vswitch.MAC(f.Data[6:])); !marked {
				copy(f.Data[6:], returned[:])
				p.Tap.Send(f)
			}
		}
	}
	return p.Tap.Close()
}

func (p *Port) isClosed() bool {
	select {
	case <-p.closed:
		return true
	default:
		return false
	}
}
