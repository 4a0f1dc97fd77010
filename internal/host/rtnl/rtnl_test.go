// SPDX-License-Identifier: Apache-2.0

package rtnl

import (
	"fmt"
	"math/rand/v2"
	"net/netip"
	"os"
	"os/exec"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"tandem/internal/base/tooltest"
)

var ip = netip.MustParseAddr

var addresses = []string{"addr replace 192.0.2.1/24 dev eth0", "addr replace 203.0.113.1/24 dev eth1",
	"addr replace 2001:db8::1/64 dev eth0 nodad", "addr replace 2001:db8:1::1/64 dev eth1 nodad"}

// isolated gives a test a namespace with two devices.
func isolated(t *testing.T) bool {
	if !tooltest.Isolated(t, 0) {
		return false
	}
	tooltest.IP(t, "link set lo up")
	for _, name := range []string{"eth0", "eth1"} {
		tooltest.IP(t, "link add "+name+" type veth peer name far-"+name, "link set far-"+name+" up", "link set "+name+" up")
	}
	tooltest.IP(t, addresses...)
	return true
}

// look does not wait for the rest after a large table. It skips the second reading after a silent change, so that readings can be counted.
func look(t *testing.T, m *mirror) State {
	t.Helper()
	m.rested, m.due = time.Time{}, time.Now().Add(time.Hour)
	s, err := m.current()
	if err != nil {
		t.Fatal(err)
	}
	return s
}

func routesTo(s State, prefix string) (list []Route) {
	return slices.DeleteFunc(slices.Concat(s.Routes, s.Own), func(r Route) bool { return r.To.String() != prefix })
}

func manyRoutes(verb string, from, to int) (lines []string) {
	for i := from; i < to; i++ {
		lines = append(lines, fmt.Sprintf("route %s 20.%d.%d.0/24 via 192.0.2.254", verb, i/256, i%256))
	}
	return lines
}

// After any sequence of changes, a mirror that has followed them knows the same routes as one that reads them afresh.
func TestMirrorFollows(t *testing.T) {
	if !isolated(t) {
		return
	}
	changes := slices.Concat(addresses, addresses, []string{
		"link set eth1 down", "link set eth1 down\nlink set eth1 up", "link set eth1 up", "link set eth1 up", "addr del 203.0.113.1/24 dev eth1",
		"nexthop replace id 1 via 192.0.2.254 dev eth0", "nexthop replace id 1 via 192.0.2.253 dev eth0", "nexthop replace id 2 via 203.0.113.254 dev eth1",
		"nexthop replace id 3 group 1/2", "nexthop del id 2", "route replace 10.3.0.0/16 nhid 3", "route replace 10.2.0.0/16 nhid 2", "route replace 10.1.0.0/16 nhid 1"})
	for _, verb := range []string{"add", "append", "prepend", "replace", "del"} {
		for _, route := range []string{"default via 192.0.2.254", "default via 203.0.113.254", "default nexthop via 192.0.2.254 nexthop via 203.0.113.254",
			"blackhole default", "10.0.0.0/8 via inet6 2001:db8:1::fe table 1000", "10.9.9.9 via 192.0.2.9 src 203.0.113.1 proto 116",
			"::/0 via 2001:db8::fe", "::/0 via 2001:db8:1::fe", "::/0 nexthop via 2001:db8::fd nexthop via 2001:db8:1::fd"} {
			changes = append(changes, "route "+verb+" "+route)
		}
	}
	describe := func(s State) (list []string) {
		for _, r := range slices.Concat(s.Routes, s.Own) {
			hops := strings.Fields(strings.Trim(fmt.Sprint(r.Hops), "[]"))
			list = append(list, fmt.Sprint(r.key(), r.Source, slices.Sorted(slices.Values(hops))))
		}
		return slices.Sorted(slices.Values(list))
	}
	var m mirror
	var story []string
	random := rand.New(rand.NewPCG(1, 2))
	for i := range 300 {
		_ = os.WriteFile("/proc/sys/net/ipv4/nexthop_compat_mode", []byte{"10"[i/150]}, 0) // Linux has it since 5.8
		look(t, &m)
		var batch string
		for range 1 + random.IntN(3) {
			batch += changes[random.IntN(len(changes))] + "\n"
		}
		cmd := exec.Command("ip", "-force", "-batch", "-")
		cmd.Stdin, story = strings.NewReader(batch), append(story, batch)
		_ = cmd.Run() // many changes don't apply
		var fresh mirror
		if got, want := describe(look(t, &m)), describe(look(t, &fresh)); !slices.Equal(got, want) {
			t.Fatalf("after %q\nthe mirror has %q\nthe kernel has %q", story[max(0, i-2):], got, want)
		}
		unix.Close(fresh.socket)
	}
}

// The hops of a route are known in each of the forms that the kernel has for them.
func TestHops(t *testing.T) {
	if !isolated(t) {
		return
	}
	_ = os.WriteFile("/proc/sys/net/ipv4/nexthop_compat_mode", []byte("0"), 0) // Linux has it since 5.8
	tooltest.IP(t, "nexthop add id 1 via 192.0.2.254 dev eth0", "nexthop add id 2 via 2001:db8:1::fe dev eth1", "nexthop add id 3 group 1/2",
		"route add 10.1.0.0/16 nhid 3", "route add 10.2.0.0/16 nexthop via 192.0.2.254 nexthop via inet6 2001:db8:1::fe")
	s := look(t, new(mirror))
	want := []Hop{{s.Named("eth0").Index, ip("192.0.2.254")}, {s.Named("eth1").Index, ip("2001:db8:1::fe")}}
	for _, prefix := range []string{"10.1.0.0/16", "10.2.0.0/16"} {
		if got := routesTo(s, prefix); len(got) != 1 || !slices.Equal(got[0].Hops, want) {
			t.Errorf("%s has %+v", prefix, got)
		}
	}
}

// A large table is read once. Of its routes, the widest are known, and one for each router. Changes to routes, and to devices that have
// none, cause no further reading until the known routes run short.
func TestLargeTable(t *testing.T) {
	if !isolated(t) {
		return
	}
	var m mirror
	tooltest.IP(t, append(manyRoutes("add", 0, 5000), "route add 30.0.0.1/32 via 203.0.113.254", "route add 30.0.0.0/8 via 192.0.2.254")...)
	look(t, &m)
	tooltest.IP(t, append(manyRoutes("del", 4900, 5000), "route add default via 192.0.2.253", "route replace default via 192.0.2.254", "route del 20.0.0.0/24",
		"route add 10.0.0.1 dev eth0 proto 174", "link add container type veth", "link set container up", "link del container", "rule add from 10.0.0.1 lookup 5")...)
	s := look(t, &m)
	if m.readings != 1 || !s.Partial || len(s.Routes) > 3*Widest {
		t.Errorf("%d routes are kept, after %d readings", len(s.Routes), m.readings)
	}
	for prefix, want := range map[string]int{"0.0.0.0/0": 1, "30.0.0.0/8": 1, "30.0.0.1/32": 1, "192.0.2.0/24": 1, "10.0.0.1/32": 1, "20.0.0.0/24": 0} {
		if got := routesTo(s, prefix); len(got) != want {
			t.Errorf("%s has %+v", prefix, got)
		}
	}
	tooltest.IP(t, manyRoutes("del", 1, 1000)...)
	if s := look(t, &m); len(s.Routes) < Widest {
		t.Errorf("only %d routes are left", len(s.Routes))
	}
}

// When the kernel has dropped notifications, everything is read again.
func TestLostNotifications(t *testing.T) {
	if !isolated(t) {
		return
	}
	var m mirror
	look(t, &m)
	if err := unix.SetsockoptInt(m.socket, unix.SOL_SOCKET, unix.SO_RCVBUF, 1); err != nil {
		t.Fatal(err)
	}
	tooltest.IP(t, append(manyRoutes("add", 0, 100), "link set eth1 mtu 1400", "rule add pref 77 lookup 5")...)
	s := look(t, &m)
	if len(routesTo(s, "20.0.99.0/24")) != 1 || s.Named("eth1").MTU != 1400 || !slices.ContainsFunc(s.Rules, func(r Rule) bool { return r.Priority == 77 }) {
		t.Errorf("the state is %+v", s)
	}
}

// An interrupted dump is repeated, but not for ever.
func TestInterruptedDump(t *testing.T) {
	for interruptions, want := range map[int]error{3: nil, 1000: netlink.ErrDumpInterrupted} {
		_, err := consistently(func() (int, error) {
			if interruptions--; interruptions >= 0 {
				return 0, netlink.ErrDumpInterrupted
			}
			return 0, nil
		})
		if err != want { //nolint:errorlint // it is passed on as it is
			t.Errorf("got %v, want %v", err, want)
		}
	}
}

// Under random rules, RoutesFrom finds the same router as the kernel does.
func TestRulesAgreeWithKernel(t *testing.T) {
	if !isolated(t) {
		return
	}
	tooltest.IP(t, "route add default via 192.0.2.10", "route add 10.1.0.0/16 via 192.0.2.11", "route add unreachable 10.3.0.0/16",
		"route add default via 203.0.113.20 table 2", "route add throw 10.1.1.0/24 table 2", "route add 10.2.0.0/16 via 203.0.113.21 table 2",
		"route add 10.0.0.0/8 via 192.0.2.30 table 3000", "route add 10.1.1.0/24 via 192.0.2.31 table 3000")
	selectors := []string{"from all", "from 192.0.2.0/24", "from 203.0.113.1", "to 10.1.0.0/16", "from 192.0.2.1 to 10.0.0.0/8", "fwmark 7", "iif eth0", "iif lo", "uidrange 5-9"}
	actions := []string{"lookup 2", "lookup 3000", "lookup main", "lookup main suppress_prefixlength 0", "lookup 3000 suppress_prefixlength 8", "prohibit", "nop", "goto 32766"}
	var m mirror
	random := rand.New(rand.NewPCG(1, 2))
	for range 100 {
		var rules []string
		for pref := range 4 {
			rules = append(rules, fmt.Sprint("rule add pref ", 1+pref, []string{" ", " ", " not "}[random.IntN(3)], selectors[random.IntN(len(selectors))], " ", actions[random.IntN(len(actions))]))
		}
		tooltest.IP(t, rules...)
		s := look(t, &m)
		for _, from := range []netip.Addr{ip("192.0.2.1"), ip("203.0.113.1")} {
			routes := s.RoutesFrom(from, func(Route) bool { return true })
			for _, to := range []netip.Addr{ip("10.1.1.1"), ip("10.1.2.1"), ip("10.2.0.1"), ip("10.3.0.1"), ip("198.51.100.1")} {
				var got, want netip.Addr
				if at := slices.IndexFunc(routes, func(r Route) bool { return r.To.Contains(to) }); at >= 0 {
					got = s.LiveHop(routes[at]).Router
				}
				if found, err := netlink.RouteGetWithOptions(to.AsSlice(), &netlink.RouteGetOptions{SrcAddr: from.AsSlice()}); err == nil {
					want = addrOf(found[0].Gw)
				}
				if got != want {
					t.Fatalf("with %q, the router from %v to %v is %v, and the kernel's is %v", rules, from, to, got, want)
				}
			}
		}
		tooltest.IP(t, "rule del pref 1", "rule del pref 2", "rule del pref 3", "rule del pref 4")
	}
}
