// SPDX-License-Identifier: Apache-2.0

package netswitch

import (
	"net/netip"
	"sync"
	"time"

	"github.com/insomniacslk/dhcp/dhcpv4"

	"tandem/internal/core/vswitch"
	"tandem/internal/machine/packet"
	"tandem/internal/services/dhcp"
)

const (
	leaseTime    = time.Hour
	offerTime    = 30 * time.Second // an address stays reserved for who was offered it
	declinedTime = 10 * time.Minute

	askAtOnce = 16                     // addresses about which guests are asked before one is given
	askFor    = 200 * time.Millisecond // what they have to answer: also one between two primaries
)

// pool gives out the addresses of a subnet by DHCP. It is a function of
// messages, time and the file of its leases. Its memory is bounded by the subnet.
type pool struct {
	cfg  Config
	book leaseBook

	mu     sync.Mutex
	fixed  map[vswitch.MAC]netip.Addr
	taken  map[netip.Addr]bool // never in the pool: fixed, gateway, alias
	leases map[netip.Addr]lease
	byMAC  map[vswitch.MAC]netip.Addr // of leases
}

type lease struct {
	mac   vswitch.MAC // none: the address was declined
	until time.Duration
	saved time.Duration // what the file has as until
}

// saveAfter is how much longer a lease must be than the file says to be written again.
const saveAfter = leaseTime / 4

func newPool(cfg Config, start time.Time) *pool {
	d := &pool{cfg: cfg, book: leaseBook{cfg.LeaseFile, start}, fixed: map[vswitch.MAC]netip.Addr{}, leases: map[netip.Addr]lease{},
		byMAC: map[vswitch.MAC]netip.Addr{}, taken: map[netip.Addr]bool{cfg.Gateway: true, cfg.HostAlias: true}}
	for _, l := range cfg.Leases {
		d.fixed[l.MAC] = l.IP
		d.taken[l.IP] = true
	}
	err := d.book.read(func(m vswitch.MAC, ip netip.Addr, until time.Duration) {
		if d.cfg.station(ip) {
			d.hold(m, ip, until)
		}
	})
	if err != nil {
		cfg.Log.Warn("switch: the saved DHCP leases were lost; guests that answer keep their addresses", "err", err)
	} else if PredatesAdmission(cfg.LeaseFile) {
		d.save()
	}
	return d
}

// answer does what a message asks for (RFC 2131 §4.3), and returns the reply if there is one. leased is the address that the client
// has from now on, or zero.
func (d *pool) answer(now time.Duration, r dhcp.Request) (reply packet.Datagram, leased netip.Addr, ok bool) {
	d.mu.Lock()
	defer d.mu.Unlock()
	var ip netip.Addr
	switch r.MessageType() {
	case dhcpv4.MessageTypeDiscover:
		if ip = d.pick(now, r.MAC, r.Wants); ip.IsValid() {
			d.hold(r.MAC, ip, now+offerTime)
			ok = true
		}
	case dhcpv4.MessageTypeRequest:
		ok = !r.Server.IsValid() || r.Server == d.cfg.Gateway // or the client has taken another server's offer
		if ip = d.pick(now, r.MAC, r.Wants); ok && !r.IsRefused(ip) {
			d.hold(r.MAC, ip, now+leaseTime)
			d.saveIfBehind(ip)
			leased = ip
		}
	case dhcpv4.MessageTypeDecline: // somebody else uses the address: leave it alone for a while
		if has, known := d.byMAC[r.MAC]; known && has == r.Wants {
			d.drop(r.MAC)
			d.leases[has] = lease{until: now + declinedTime}
		}
	case dhcpv4.MessageTypeRelease:
		if d.byMAC[r.MAC] == r.Has {
			d.drop(r.MAC)
		}
	case dhcpv4.MessageTypeInform:
		ok = true
	}
	if ok {
		c := d.cfg
		reply = dhcp.Server{Address: c.Gateway, Router: c.Gateway, DNS: []netip.Addr{c.Gateway}, Broadcast: broadcast(c.Subnet), Bits: c.Subnet.Bits(),
			MTU: c.MTU, LeaseTime: leaseTime}.Answer(r, ip)
	}
	return reply, leased, ok
}

// pick chooses a client's address: the fixed one, the one it has, the one it
// wants if that is free, or the first that is. What somebody had gives way last. It returns zero if none is free.
func (d *pool) pick(now time.Duration, m vswitch.MAC, want netip.Addr) netip.Addr {
	if ip, ok := d.fixed[m]; ok {
		return ip
	}
	if ip, ok := d.byMAC[m]; ok {
		return ip
	}
	if d.free(now, want) {
		return want
	}
	var old netip.Addr
	for ip := d.cfg.Subnet.Addr().Next(); d.cfg.station(ip); ip = ip.Next() {
		if _, had := d.leases[ip]; !had && !d.taken[ip] {
			return ip
		} else if had && d.free(now, ip) && (!old.IsValid() || d.leases[ip].until < d.leases[old].until) {
			old = ip
		}
	}
	return old
}

// doubtful lists addresses that a client may get, and that an unknown guest may have already: one that was configured by hand, or
// by a switch whose leases are lost. The list is empty if the client has its address.
func (d *pool) doubtful(now time.Duration, r dhcp.Request) (list []netip.Addr) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if _, ok := d.fixed[r.MAC]; ok || d.byMAC[r.MAC].IsValid() || !r.AsksForAddress() {
		return nil
	}
	if d.free(now, r.Wants) {
		list = append(list, r.Wants)
	}
	for ip := d.cfg.Subnet.Addr().Next(); d.cfg.station(ip) && len(list) < askAtOnce; ip = ip.Next() {
		if d.free(now, ip) {
			list = append(list, ip)
		}
	}
	return list
}

// inUse notes who was heard to have an address.
func (d *pool) inUse(now time.Duration, m vswitch.MAC, ip netip.Addr) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.free(now, ip) {
		d.leases[ip] = lease{mac: m, until: now + leaseTime}
		if !d.byMAC[m].IsValid() {
			d.byMAC[m] = ip
		}
	}
}

// saveIfBehind writes the leases to their file if the lease of ip ends too early there.
func (d *pool) saveIfBehind(ip netip.Addr) {
	l, ok := d.leases[ip]
	if ok && l.until >= l.saved+saveAfter {
		d.save()
	}
}

func (d *pool) save() {
	if err := d.book.write(d.leases); err != nil {
		d.cfg.Log.Warn("switch: DHCP leases can't be saved for the next start", "err", err)
	}
	for ip, l := range d.leases {
		l.saved = l.until
		d.leases[ip] = l
	}
}

func (d *pool) free(now time.Duration, ip netip.Addr) bool {
	if !d.cfg.station(ip) || d.taken[ip] {
		return false
	}
	l, ok := d.leases[ip]
	return !ok || l.until < now
}

// hold notes a lease of the pool; whoever had the address before has it no more.
func (d *pool) hold(m vswitch.MAC, ip netip.Addr, until time.Duration) {
	if d.taken[ip] {
		return // fixed: nothing to note
	}
	old := d.leases[ip]
	if old.mac != m {
		if d.byMAC[old.mac] == ip {
			delete(d.byMAC, old.mac)
		}
		old = lease{}
	}
	d.leases[ip] = lease{m, max(until, old.until), old.saved}
	d.byMAC[m] = ip
}

func (d *pool) drop(m vswitch.MAC) {
	delete(d.leases, d.byMAC[m])
	delete(d.byMAC, m)
}
