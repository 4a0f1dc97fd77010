// SPDX-License-Identifier: Apache-2.0

//go:build e2e

// Package routed tests routed cards in the networks that they are meant for.
package routed

import (
	"encoding/json"
	"fmt"
	"net"
	"os"
	"os/exec"
	"strings"
	"syscall"
	"testing"
	"time"

	"tandem/client"
	"tandem/internal/base/tier"
	"tandem/test/lab"
)

// clients are a VM's connections in both directions and both IP versions.
type clients struct {
	*lab.Lab
	writer        *lab.Writer
	conversations []*lab.Conversation
}

// connect creates the VM db on a. Its guest gets the IPv4 address by DHCP, and its IPv6 router from an advertisement.
func connect(l *lab.Lab, ip4, ip6 string) *clients {
	l.T.Helper()
	l.CreateRouted("db", ip4+","+ip6, "--host", "a")
	c := &clients{Lab: l, writer: lab.StartCalm(l.DatabaseAt(ip4 + ":6379"))}
	guest := l.Console("a", "db")
	guest.Ask("ip addr replace "+ip6+"/128 dev eth0 && ping -c 1 -W 1 "+lab.WorldAddress6+" && echo reached=$?", "reached=0")
	c.conversations = []*lab.Conversation{l.Converse(guest, lab.WorldAddress), l.Converse(guest, lab.WorldAddress6)}
	c.goOn("at first")
	return c
}

func (c *clients) goOn(when string) {
	c.T.Helper()
	c.WriterGoesOn(c.writer, when)
	for _, conversation := range c.conversations {
		conversation.GoesOn(when)
	}
}

func (c *clients) end() {
	c.T.Helper()
	_, err := c.writer.End()
	c.Must(err)
}

// move checks that no packet is lost until the VM has a backup again.
func (c *clients) move(to string, addresses ...string) {
	c.T.Helper()
	if len(addresses) > 0 {
		c.LosesNoPing(addresses[0], "the move to "+to, func() { c.move(to, addresses[1:]...) })
		return
	}
	c.Ask("a", "migrate", "db", "--to", to)
	c.Until("db is protected on "+to, 3*time.Minute, func() bool { v := c.VM(lab.Witness, "db"); return v.Protected && v.Primary.Node == to })
	c.goOn("after the move to " + to)
}

func (c *clients) output(host string, command ...string) string {
	c.T.Helper()
	return string(lab.Run(c.T, append([]string{"ip", "netns", "exec", c.NS(host)}, command...)...))
}

// On a LAN that filters MAC addresses, connections survive a move, a failover while the backup's daemon is dead, and a power cut. The servers'
// firewalls drop all that is forwarded, as Docker's does, and they forward nothing.
func TestFilteredLAN(t *testing.T) {
	t.Parallel()
	l := lab.NewFilteredLAN(t)
	for _, server := range []string{"a", "b"} {
		l.Firewall(server, "table inet docker { chain passing { type filter hook forward priority 0; policy drop; ct state new counter; }; }")
	}
	for address, says := range map[string]string{lab.WorldAddress: "would be cut off", lab.WorldAddress6: "would be cut off", "10.99.0.255": "last address"} {
		l.Refused("a", "create taken --kernel /none --network route:"+address, says)
	}
	c := connect(l, "10.99.0.50", "fd99::50")
	c.move("b", "10.99.0.50", "fd99::50")
	for _, server := range []string{"a", "b"} {
		if on := c.output(server, "sh", "-c", "grep -l 1 /proc/sys/net/ipv[46]/conf/*/forwarding; true"); on != "" {
			t.Errorf("%s forwards packets: %s", server, on)
		}
		if lab.Greet(l.DialFrom(server, "10.99.0.50:6379")) == nil {
			t.Errorf("%s does not reach the guest", server)
		}
	}
	l.Until("the status has its proof", time.Minute, func() bool {
		v := l.VM(lab.Witness, "db")
		return v.GuestAnswers.Verdict == client.Yes && v.FailoverWorks.Verdict == client.Yes
	})

	primary := l.PID("b", "db")
	l.Must(syscall.Kill(l.Daemon("a"), syscall.SIGKILL))
	l.Must(syscall.Kill(primary, syscall.SIGKILL))
	c.goOn("after a failover without a daemon")
	l.StartDaemon("a")
	l.Until("db is protected again", 3*time.Minute, func() bool { v := l.VM(lab.Witness, "db"); return v.Protected && v.Primary.Node == "a" })
	l.PowerOff("a")
	c.goOn("after the power cut")
	c.end()
}

// A router that has another MAC address for the guest, keeps its entries for hours and hears no announcements is corrected by the primary.
func TestRouterWithOldEntry(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	l := lab.NewFilteredLAN(t)
	for _, server := range []string{"a", "b"} {
		l.Batch(server, "route replace default via "+lab.WorldAddress, "route replace default via "+lab.WorldAddress6)
	}
	l.Run("ip", "netns", "exec", l.NS(lab.World), "sh", "-c", "echo 14400000 | tee /proc/sys/net/ipv[46]/neigh/br0/base_reachable_time_ms")
	addresses := []string{"10.99.0.50", "fd99::50"}
	c := connect(l, addresses[0], addresses[1])
	l.Firewall(lab.World, `table arp deaf { chain in { type filter hook input priority 0; meta pkttype broadcast arp saddr ip 10.99.0.50 drop; }; }
		table ip6 deaf { chain in { type filter hook input priority 0; ip6 saddr fd99::50 ip6 daddr ff00::/8 drop; }; }`)
	for _, ip := range addresses {
		l.Batch(lab.World, "neigh replace "+ip+" dev br0 lladdr 02:00:00:00:00:99 nud reachable")
	}
	c.goOn("after the router has got a wrong entry")
	c.end()
}

// Two routed VMs keep their connection on one server, on two, and through a power cut. Deleting a VM removes its filters.
func TestTwoRoutedVMs(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	l := lab.NewFilteredLAN(t)
	c := connect(l, "10.99.0.50", "fd99::50")
	l.CreateRouted("copy", "10.99.0.51", "--host", "a") // which is also the address of db's gateway
	f := follower{l, l.DatabaseAt("10.99.0.50:6379"), l.DatabaseAt("10.99.0.51:6379")}
	lab.Must(f.copy.Ask("REPLICAOF 10.99.0.50 6379"))
	f.follows("on one server")
	c.move("b")
	f.follows("on two servers")
	l.Protected("copy")
	l.PowerOff("b")
	c.goOn("after the power cut")
	f.follows("after the power cut")
	f.connectedOnce()
	c.end()

	l.PowerOn("b")
	l.Discard("a", "db")
	l.Discard("a", "copy")
	for _, server := range []string{"a", "b"} {
		l.Until(server+" has its network as before", time.Minute, func() bool {
			return !strings.Contains(c.output(server, "sh", "-c", "tc filter show dev eth0 ingress; ip link; ip route show table all"), "tandem")
		})
	}
}

// Where the network checks source addresses and keeps delivering to the old server, that server passes the packets on in both
// directions. It neither resets a connection nor sends an ICMP error, even if it forwards packets and has the address itself.
func TestIngress(t *testing.T) {
	t.Parallel()
	l := lab.NewSubnets(t)
	l.Batch(lab.World, "route add 10.98.0.50 via "+l.SubnetAddress("a"), "route add fd98::50 via fd99:1::2")
	l.Firewall(lab.World, `table inet provider { chain in { type filter hook prerouting priority 0
		iifname != r-a ip saddr 10.98.0.50 drop
		iifname != r-a ip6 saddr fd98::50 drop
	}
	}`)
	c := connect(l, "10.98.0.50", "fd98::50")
	l.Batch(lab.World, "route add 10.98.0.60 via "+l.SubnetAddress("a"))
	l.Firewall(lab.World, "table ip guests { chain in { type filter hook prerouting priority 0; iifname r-a ip saddr 10.98.0.60 ip daddr 10.98.0.50 drop; }; }")
	l.CreateRouted("neighbour", "10.98.0.60", "--host", "a")
	c.output("a", "sh", "-c", "echo 1 >/proc/sys/net/ipv4/ip_forward; echo 2 >/proc/sys/net/ipv4/conf/all/rp_filter")
	c.move("b", "10.98.0.50", "fd98::50")
	l.Console("a", "neighbour").Ask("ping -c 1 -s 1472 10.98.0.50 && echo reached=$?", "reached=0") // the network would not send that back
	if lab.Greet(l.DialFrom("a", "10.98.0.50:6379")) == nil {
		t.Error("the ingress itself does not reach the guest")
	}

	l.Batch("a", "addr add 10.98.0.50/32 dev eth0")
	l.Must(syscall.Kill(l.Daemon("a"), syscall.SIGKILL))
	c.goOn("without the ingress's daemon")
	var tunnel struct{ PID int }
	l.Must(json.Unmarshal(lab.FileContent(t, l.Path("a", "run", "tunnel.json")), &tunnel))
	l.Must(syscall.Kill(tunnel.PID, syscall.SIGKILL))
	if _, err := l.Dial("10.98.0.50:6379"); !os.IsTimeout(err) {
		t.Errorf("without its tunnel, the ingress answers with %v", err)
	}
	l.Batch("a", "addr del 10.98.0.50/32 dev eth0")
	l.StartDaemon("a")
	c.goOn("after the restart of the ingress's daemon")
	c.end()
}

// A server that is about to reboot hands its VM over, and does not take the old primary that still passes packets on for one to shut down.
func TestRebootKeepsTheGuest(t *testing.T) {
	t.Parallel()
	l := lab.NewSubnets(t)
	l.Batch(lab.World, "route add 10.98.0.50 via "+l.SubnetAddress("a"))
	l.CreateRouted("db", "10.98.0.50", "--host", "a")
	c := &clients{Lab: l, writer: lab.StartCalm(l.DatabaseAt("10.98.0.50:6379"))}
	out, _, _ := l.TryOnce("a", "cluster", "prepare-reboot", "--move-timeout", "10s")
	if !strings.Contains(out, string(client.AddressStays)) || strings.Contains(out, string(client.ShutDown)) {
		t.Errorf("prepare-reboot says: %s", out)
	}
	c.goOn("after the handover")
	c.end()
}

// bgp is the manual's configuration of BIRD.
type bgp struct {
	*lab.Lab
	recipe string
}

// startBGP runs BIRD on both servers and on their router.
func startBGP(l *lab.Lab) bgp {
	_, recipe, _ := strings.Cut(string(lab.FileContent(l.T, "../../../docs/run/routed.md")), "```bird\n")
	recipe, _, _ = strings.Cut(recipe, "```")
	if !tier.IsTrial() {
		recipe = strings.ReplaceAll(recipe, "100 ms", "2000 ms") // the interval of BFD, for a busy test machine
	}
	b, router := bgp{l, recipe}, `router id 10.99.0.1; protocol device {}
		protocol bfd { interface "*" { interval 100 ms; multiplier 3; }; }
		protocol kernel { ipv4 { export all; }; }
		protocol kernel { ipv6 { export all; }; }
	`
	for _, server := range []string{"a", "b"} {
		b.startOn(server)
		router += fmt.Sprintf("protocol bgp { local as 65000; neighbor %s as 65001; bfd on; error wait time 1, 2; ipv4 { import all; export none; }; ipv6 { import all; export none; }; }\n", l.SubnetAddress(server))
	}
	l.StartBIRD(lab.World, router)
	return b
}

func (b bgp) startOn(server string) {
	b.StartBIRD(server, strings.NewReplacer("10.1.0.2", b.SubnetAddress(server), "10.1.0.1", b.Router(server)).Replace(b.recipe))
}

// With the manual's configuration of BIRD, the router prefers the primary's server, and BFD finds the backup after a power cut.
// A primary that is cut off from the cluster stops drawing the clients.
func TestBGP(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	l := lab.NewSubnets(t)
	startBGP(l)
	c := connect(l, "10.98.0.50", "fd98::50")
	leadsTo := func(server string) {
		for _, ip := range []string{"10.98.0.50", "fd98::50"} {
			l.Until("the route to "+ip+" leads to "+server, 2*time.Minute, func() bool {
				out, _ := exec.Command("ip", "-n", l.NS(lab.World), "route", "get", ip).Output()
				return strings.Contains(string(out), " dev "+l.RouterPort(server)+" ")
			})
		}
	}
	leadsTo("a")

	l.Firewall(lab.World, fmt.Sprintf("table ip cut { chain passing { type filter hook forward priority 0; ip saddr %s drop; ip daddr %[1]s drop; }; }", l.SubnetAddress("a")))
	leadsTo("b") // of two equal routes, the router would keep that of a
	c.goOn("after a was cut off from the cluster")
	l.Firewall(lab.World, "delete table ip cut")
	l.Until("db is protected again", 3*time.Minute, func() bool { v := l.VM(lab.Witness, "db"); return v.Protected && v.Primary.Node == "b" })
	c.move("a", "10.98.0.50", "fd98::50")
	leadsTo("a")

	c.writer.Gap()
	l.PowerOff("a")
	c.goOn("after the power cut")
	leadsTo("b")
	lab.Report(t, "the client waited %s", lab.Spell(c.writer.Gap()))
	c.end()
}

// Debian with systemd learns both addresses by itself, and a guest can't send from any other.
func TestSystemdGuest(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	l := lab.NewFilteredLAN(t)
	l.Network = "route:10.99.0.50,fd99::50,dns=10.99.0.1,mtu=1400"
	l.Create("web", lab.CopyImage(t, lab.Must(lab.CachedImage("amd64", "systemd-nginx-amd64", "systemd-sysv,nginx-light", "--size", "512M"))), "--disk", "replicated", "--memory", "512M")
	for _, ip := range []string{"10.99.0.50", "fd99::50"} {
		l.Until("nginx answers at "+ip, 5*time.Minute, func() bool {
			conn, err := l.Dial(net.JoinHostPort(ip, "80"))
			return err == nil && conn.Close() == nil
		})
	}
	guest := l.Console("a", "web")
	guest.Ask("grep -q 1400 /sys/class/net/e*/mtu && grep -qr 'DNS=10.99.0.1' /run/systemd/netif/leases && echo told=$?", "told=0")
	guest.Succeeds("busybox ip addr add 10.99.0.77/32 dev $(ls /sys/class/net | grep ^e)")
	l.Firewall(lab.World, "table ip watch { chain in { type filter hook prerouting priority 0; ip saddr 10.99.0.77 counter; }; }")
	guest.Succeeds("! busybox ping -c 2 -W 1 -I 10.99.0.77 10.99.0.1 && busybox ping -c 1 10.99.0.1")
	if seen := string(lab.Must(l.InWorld("nft", "list", "table", "ip", "watch").Output())); !strings.Contains(seen, "packets 0 ") {
		t.Errorf("packets from another address have left: %s", seen)
	}
}
