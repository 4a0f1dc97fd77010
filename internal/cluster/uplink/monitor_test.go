// SPDX-License-Identifier: Apache-2.0

package uplink

import (
	"net/netip"
	"testing"
	"time"

	"tandem/internal/core/vswitch"
)

// site is a switch with two hosts that have no address on it, and other stations that answer requests.
type site struct {
	now      time.Time
	hosts    [2]*monitor
	cut      [2]bool
	inbox    [2][]packet
	received [2]uint64
	stations []station
	requests int      // that have reached the switch
	local    *station // is behind the first host's bridge, and needs no uplink
}

var (
	client  = station{MAC: MAC{2, 0, 0, 0, 0, 100}, IP: netip.MustParseAddr("10.0.0.100")}
	gateway = station{MAC: MAC{2, 0, 0, 0, 0, 254}, IP: netip.MustParseAddr("10.0.0.254")}
)

func newLAN(stations ...station) *site {
	l := &site{now: time.Unix(1e9, 0), stations: stations}
	for i := range l.hosts {
		mac := MAC{2, 0, 0, 0, 0, byte(i)}
		l.hosts[i] = &monitor{self: station{MAC: mac, IP: placeholderIP(mac)}}
	}
	return l
}

func (l *site) deliver(p packet) {
	if p, _ = vswitch.ParseARP(p.Frame(p.Target.MAC)); p.Op == vswitch.ARPRequest {
		l.requests++
	}
	for i, m := range l.hosts {
		if !l.cut[i] && p.Sender.MAC != m.self.MAC && (p.Target.MAC == vswitch.Broadcast || p.Target.MAC == m.self.MAC) {
			l.inbox[i] = append(l.inbox[i], p)
			l.received[i]++
		}
	}
	for _, s := range l.stations {
		if p.Op == vswitch.ARPRequest && p.Target.IP == s.IP {
			l.deliver(reply(s, p.Sender))
		}
	}
}

// run lets time pass, and returns which hosts have lost the LAN.
func (l *site) run(d time.Duration) (silent [2]bool) {
	for end := l.now.Add(d); l.now.Before(end); l.now = l.now.Add(250 * time.Millisecond) {
		for i, m := range l.hosts {
			in := l.inbox[i]
			l.inbox[i] = nil
			for _, p := range m.step(l.now, in, l.received[i]) {
				if i == 0 && l.local != nil && p.Target.IP == l.local.IP {
					l.inbox[i] = append(l.inbox[i], reply(*l.local, p.Sender))
				}
				if !l.cut[i] {
					l.deliver(p)
				}
			}
			silent[i] = m.silent(l.now, DefaultTimeout)
		}
	}
	return silent
}

// A host whose switch port is dead finds that out, and the other does not blame itself if it has seen a client.
// Something that answers from behind the host's own bridge does not hide the fault.
func TestDeadSwitchPort(t *testing.T) {
	l := newLAN(client)
	l.local = &station{MAC: MAC{2, 9, 9, 9, 9, 9}, IP: netip.MustParseAddr("10.0.0.9")}
	l.hosts[0].learn(*l.local)
	l.deliver(request(client, station{MAC: vswitch.Broadcast, IP: netip.MustParseAddr("10.0.0.50")}))
	for _, step := range []struct {
		cut, want [2]bool
		after     time.Duration
	}{
		{after: time.Minute},
		{[2]bool{true, false}, [2]bool{}, DefaultTimeout - 2*askEvery},
		{[2]bool{true, false}, [2]bool{true, false}, 3 * askEvery},
		{[2]bool{true, true}, [2]bool{true, true}, time.Minute},
		{after: 2 * askEvery},
	} {
		if l.cut = step.cut; l.run(step.after) != step.want {
			t.Fatalf("%+v: silent are %v", step, l.run(time.Millisecond))
		}
	}
}

// Two hosts that are alone on a LAN hear each other. A host that has never heard anybody reports nothing, and
// neither does one whose daemon stood still.
func TestQuietLAN(t *testing.T) {
	l := newLAN()
	l.cut[0] = true
	if silent := l.run(time.Minute); silent != [2]bool{} {
		t.Errorf("before any answer: %v", silent)
	}
	l.cut[0] = false
	l.run(time.Minute)
	l.now = l.now.Add(time.Minute)
	if silent := l.run(time.Millisecond); silent != [2]bool{} || l.hosts[0].heard.IsZero() {
		t.Errorf("after a pause: %v", silent)
	}
}

// With targets, a host that reaches only its neighbours has lost the LAN.
func TestTargets(t *testing.T) {
	l := newLAN(client, gateway)
	l.hosts[0].seeds, l.hosts[0].onlySeeds = []netip.Addr{gateway.IP}, true
	l.deliver(request(client, station{MAC: vswitch.Broadcast, IP: gateway.IP}))
	l.run(time.Minute)
	l.stations = l.stations[:1]
	if silent := l.run(2 * DefaultTimeout); silent != [2]bool{true, false} {
		t.Errorf("silent are %v", silent)
	}
}

// However many bridges and silent neighbours a host has, it sends at most four requests a second, and finds the one that still answers.
func TestRequestRate(t *testing.T) {
	for _, bridges := range []int{1, 10} {
		l := newLAN(client)
		l.cut[1], l.hosts[0].bridges = true, bridges
		l.hosts[0].learn(client)
		for i := range byte(maxNeighbours - 1) {
			l.hosts[0].learn(station{MAC: MAC{2, 1, i}, IP: netip.AddrFrom4([4]byte{10, 0, 1, i})})
		}
		for range 120 {
			if l.run(time.Second)[0] {
				t.Fatalf("with %d bridges, the LAN counts as lost", bridges)
			}
		}
		if l.requests*bridges > 4*120 || l.hosts[0].heard.IsZero() {
			t.Errorf("with %d bridges, one has sent %d requests in two minutes", bridges, l.requests)
		}
	}
}
