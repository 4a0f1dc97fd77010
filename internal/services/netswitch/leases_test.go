// SPDX-License-Identifier: Apache-2.0

package netswitch

import (
	"net/netip"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"tandem/internal/core/vswitch"
	"tandem/internal/machine/event"
)

func client(n byte) vswitch.MAC { return vswitch.MAC{2, 0, 0, 0, 0, n} }

func plugged(t *testing.T, s *testSwitch, n byte) *guest {
	t.Helper()
	g := newGuest(t, client(n), true)
	h := primary(1)
	h.VM, h.MAC = string('a'+rune(n)), client(n)
	g.plug(dialPort(t, s.addr, h, g.wake))
	return g
}

// A switch that starts again gives nobody the address of a guest that runs: it has its
// leases from their file. Who had one gets it again.
func TestLeasesOutliveSwitch(t *testing.T) {
	addr, cfg := filepath.Join(t.TempDir(), "s"), Config{LeaseFile: filepath.Join(t.TempDir(), "leases")}
	s := startSwitch(t, "unix", addr, cfg)
	first := plugged(t, s, 1).lease()
	s.stop()

	s = startSwitch(t, "unix", addr, cfg) // where the first guest is not heard of
	second := plugged(t, s, 2).lease()
	if second == first {
		t.Errorf("%v is the address of two guests", first)
	}
	if again := plugged(t, s, 1).lease(); again != first {
		t.Errorf("the first had %v and gets %v", first, again)
	}
}

// Without the file, and where a guest has set its address itself, who answers for an
// address keeps it.
func TestLeaseAsksFirst(t *testing.T) {
	s := unixSwitch(t, Config{})
	g := plugged(t, s, 1)
	g.address(guestIP)
	if ip := plugged(t, s, 2).lease(); ip == guestIP {
		t.Errorf("%v is the address of two guests", ip)
	}
}

// A file of leases may say anything, and may be impossible to read or write.
func TestLeaseFileIsForged(t *testing.T) {
	path := filepath.Join(t.TempDir(), "leases")
	for _, text := range []string{"", "{", "[]", `{"leases":[{"mac":"x","ip":"10.77.0.2"},{"mac":"02:00:00:00:00:07","ip":"::1"},` +
		`{"mac":"02:00:00:00:00:07","ip":"10.77.0.1","until":"9999-01-01T00:00:00Z"},{"mac":"02:00:00:00:00:07","ip":"10.99.0.2"}]}`} {
		if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		cfg, err := Config{LeaseFile: path}.complete()
		if err != nil {
			t.Fatal(err)
		}
		if d := newPool(cfg, time.Now()); len(d.leases) > 0 {
			t.Errorf("%s: %v", text, d.leases)
		}
	}
	cfg, _ := Config{LeaseFile: filepath.Join(path, "none")}.complete()
	d := newPool(cfg, time.Now())
	if _, leased, ok := d.answer(0, parsedRequest(client(1), dhcpRequest, guestIP)); !ok || !leased.IsValid() {
		t.Error("a file that can't be written keeps guests from getting addresses")
	}
}

// An address that was somebody's is given to another when no other is left.
func TestOldLeaseGoesLast(t *testing.T) {
	cfg, _ := Config{Subnet: netip.MustParsePrefix("10.1.2.0/29")}.complete()
	d := newPool(cfg, time.Now())
	var got []string
	for i := range byte(6) {
		now := time.Duration(i) * 2 * leaseTime
		if r, _, ok := d.answer(now, parsedRequest(client(i), dhcpDiscover, netip.Addr{})); ok {
			ip := netip.AddrFrom4([4]byte(r.Data[dhcpYiaddr:]))
			got = append(got, strings.TrimPrefix(ip.String(), "10.1.2."))
		}
	}
	if s := strings.Join(got, " "); s != "2 3 4 5 6 2" {
		t.Errorf("addresses %s", s)
	}
}

// An address that moves to another guest is reached there, be it leased or not.
func TestAddressMoves(t *testing.T) {
	for _, leased := range []bool{true, false} {
		s := unixSwitch(t, Config{Forwards: []Forward{{"127.0.0.1:0", netip.AddrPortFrom(guestIP, 7)}}})
		old := plugged(t, s, 1)
		if !leased {
			old.address(guestIP)
		} else if ip := old.lease(); ip != guestIP {
			t.Fatalf("leased %v", ip)
		}
		old.echo(7)
		exchange(t, dialHost(t, s.Addrs()[0]), []byte("before"))

		old.plug(nil)
		next := plugged(t, s, 2)
		next.address(guestIP)
		next.echo(7)
		next.send(event.Frame{Data: vswitch.GratuitousARP(client(2), guestIP.As4())})
		exchange(t, dialHost(t, s.Addrs()[0]), []byte("after"))
	}
}

// A guest that claims the address of another, which answers for it, does not get what is
// for that one.
func TestClaimIsContested(t *testing.T) {
	s := unixSwitch(t, Config{Forwards: []Forward{{"127.0.0.1:0", netip.AddrPortFrom(guestIP, 7)}}})
	owner := plugged(t, s, 1)
	plugged(t, s, 2)
	owner.lease()
	owner.echo(7)
	g := s.gateway
	g.injectARP(client(2), vswitch.GratuitousARP(client(2), guestIP.As4()))
	for asked := true; asked; time.Sleep(time.Millisecond) {
		g.hosts.mu.Lock()
		h := g.hosts.known[guestIP]
		g.hosts.mu.Unlock()
		if asked = h.asked; h.mac != client(1) {
			t.Fatalf("%v is at %v now", guestIP, h.mac)
		}
	}
	exchange(t, dialHost(t, s.Addrs()[0]), []byte("hello"))
}
