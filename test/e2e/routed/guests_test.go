// SPDX-License-Identifier: Apache-2.0

//go:build e2e

package routed

import (
	"net"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"tandem/client"
	"tandem/internal/base/tier"
	"tandem/internal/cluster/condition"
	"tandem/test/lab"
)

// follower is a guest whose Redis copies that of another guest over one connection.
type follower struct {
	*lab.Lab
	leader, copy *lab.Redis
}

func (f follower) follows(when string) {
	f.T.Helper()
	key := strings.ReplaceAll(when, " ", "-")
	lab.Must(f.leader.Ask("SET " + key + " " + strings.Repeat("x", 5000)))
	f.Until(when+", the copy follows", 3*time.Minute, func() bool { return lab.Must(f.copy.Ask("EXISTS "+key)) == ":1" })
}

func (f follower) connectedOnce() {
	f.T.Helper()
	syncs := lab.Must(f.leader.Ask(`EVAL "return {ok=redis.call('info','stats'):match('sync_full.-sync_partial_ok:%d+'):gsub('%s',' ')..''}" 0`))
	if strings.Join(strings.Fields(syncs), " ") != "+sync_full:1 sync_partial_ok:0" {
		f.T.Errorf("the copy has connected again: %q", syncs)
	}
}

// pasteFirewall gives the machines the firewall of the guide.
func pasteFirewall(l *lab.Lab) {
	_, recipe, _ := strings.Cut(string(lab.FileContent(l.T, "../../../docs/run/routed.md")), "```nft\n")
	recipe, _, _ = strings.Cut(recipe, "```")
	recipe = strings.NewReplacer("198.51.100.1", l.SubnetAddress("a"), "198.51.100.2", l.SubnetAddress("b"), "192.0.2.3", l.SubnetAddress(lab.Witness)).Replace(recipe)
	for _, m := range l.Members {
		l.Firewall(m, recipe)
	}
}

// watchRouter counts the packets for and from an address that the router passes on. The result checks that there were none.
func watchRouter(l *lab.Lab, match string) (sawNothing func()) {
	l.Firewall(lab.World, "table ip watch { chain passing { type filter hook prerouting priority 0; "+match+" counter; }; }")
	return func() {
		if seen := string(lab.Must(l.InWorld("nft", "list", "table", "ip", "watch").Output())); !strings.Contains(seen, "packets 0 ") {
			l.T.Errorf("the router has seen packets between the guests: %s", seen)
		}
	}
}

// Guests on servers in different subnets find each other by name, and need no daemon for their connection. The router
// sees none of its packets. The status tells of a firewall that stops the tunnel.
func TestGuestsBehindRouter(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	l := lab.NewSubnets(t)
	l.Batch(lab.World, "route add 10.98.0.50 via "+l.SubnetAddress("a"), "route add 10.98.0.60 via "+l.SubnetAddress("b"))
	sawNothing := watchRouter(l, "ip saddr 10.98.0.0/24 ip daddr 10.98.0.0/24")
	l.CreateRouted("db", "10.98.0.50", "--host", "a")
	l.CreateRouted("copy", "10.98.0.60", "--host", "b")
	f := follower{l, l.DatabaseAt("10.98.0.50:6379"), l.DatabaseAt("10.98.0.60:6379")}
	lab.Must(f.copy.Ask("REPLICAOF db.internal 6379"))
	f.follows("at first")
	l.Batch("a", "link set eth0 gso_max_segs 1") // like a cable, it passes each datagram alone
	for _, server := range []string{"a", "b"} {
		l.Must(syscall.Kill(l.Daemon(server), syscall.SIGKILL))
		f.follows("without the daemon of " + server)
		l.StartDaemon(server)
		f.follows("after the restart of " + server)
	}
	l.Firewall("b", "table ip narrow { chain in { type filter hook input priority 0; udp dport 7999 udp length > 1300 drop; }; }")
	f.follows("on a path that has become narrower")
	l.Firewall("b", "table ip closed { chain in { type filter hook input priority 0; udp dport 7999 drop; }; }")
	l.Until("the status misses the tunnel", time.Minute, func() bool {
		out, _, _ := l.Try("a", "status")
		return strings.Contains(out, "there is no tunnel between a and b")
	})
	l.Firewall("b", "delete table ip closed")
	l.AwaitWarning("a", condition.NoTunnel, false)
	f.follows("after the firewall has gone")
	f.connectedOnce()
	sawNothing()
}

// denyNames runs a DNS server in the world that knows no name.
func denyNames(l *lab.Lab) {
	var server net.PacketConn
	l.Must(l.Inside(lab.World, func() (err error) { server, err = net.ListenPacket("udp", lab.WorldAddress+":53"); return err }))
	var serving sync.WaitGroup
	l.T.Cleanup(func() { server.Close(); serving.Wait() })
	serving.Go(func() {
		for message := make([]byte, 512); ; {
			n, from, err := server.ReadFrom(message)
			if err != nil {
				return
			}
			message[2], message[3] = 0x81, 0x83      // a response with the code NXDOMAIN
			_, _ = server.WriteTo(message[:n], from) // the guest asks again
		}
	})
}

// A public guest keeps its connection to a private one through a daemon's restart and a power cut of either server, and the router sees
// no private address. The private guest resolves names and reaches the outside through NAT, and the status rests on the other server.
func TestPrivateCard(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	l := lab.NewSubnets(t)
	l.Batch(lab.World, "route add 10.98.0.60 via "+l.SubnetAddress("b"))
	sawNothing := watchRouter(l, "ip saddr . ip daddr { 10.237.0.0/16 . 0.0.0.0/0, 10.98.0.0/16 . 10.237.0.0/16 }")
	pasteFirewall(l)
	l.CreateRouted("db", "private", "--host", "a", "--service-port", "6379", "--allow", "tcp:6379,from=web,from=169.254.0.0/17") // the test writes from the servers
	l.CreateRouted("web", "10.98.0.60", "--host", "b")
	proven := func(primary string) {
		l.Until("the other server reaches db on "+primary, 3*time.Minute, func() bool {
			v := l.VM(lab.Witness, "db")
			return v.Protected && v.Primary.Node == primary && v.GuestAnswers.Verdict == client.Yes && v.FailoverWorks.Verdict == client.Yes &&
				strings.HasPrefix(v.GuestAnswers.Detail, "it answers host ") && len(v.Conditions) == 0
		})
	}
	proven("a")
	address := l.VM("a", "db").Address + ":6379"
	f := follower{l, lab.Greet(l.DialFrom("b", address)), l.DatabaseAt("10.98.0.60:6379")}
	lab.Must(f.copy.Ask("REPLICAOF db.internal 6379"))
	f.follows("at first")
	guest := l.Console("a", "db")
	guest.Succeeds("ping -c 1 -s 1472 web")
	outward := l.Converse(guest, lab.WorldAddress)
	outward.GoesOn("through NAT")
	l.Until("the NAT refuses the other server's cluster port", time.Minute, func() bool {
		guest.Succeeds("! timeout 2 nc " + l.SubnetAddress("b") + " 7370")
		return strings.Contains(l.Ask("a", "info", "db"), "cluster-machine")
	})
	denyNames(l)
	guest.Succeeds("nslookup -type=a example.com " + lab.WorldAddress + " 2>&1 | grep -q NXDOMAIN")

	l.Firewall("b", `table ip deaf { chain in { type filter hook input priority 0; iifname "tandem-tunnel" drop; }; }`)
	l.Until("the status doubts that b reaches db", 3*time.Minute, func() bool { return l.VM(lab.Witness, "db").Conditions.Has(condition.PathUnproven) })
	l.Firewall("b", "delete table ip deaf")
	proven("a")

	l.Must(syscall.Kill(l.Daemon("a"), syscall.SIGKILL))
	outward.GoesOn("without the daemon")
	f.follows("without the daemon")
	l.Until("the status misses only the daemon", time.Minute, func() bool {
		out, _, _ := l.Try("b", "status")
		return strings.Contains(out, string(condition.HostDown)) && l.VM("b", "db").GuestAnswers.Verdict == client.Yes
	})
	l.StartDaemon("a")
	f.follows("after the restart of a daemon")

	l.PowerOff("a")
	f.follows("after the power cut of a")
	l.PowerOn("a")
	proven("b")
	l.Protected("web")
	l.PowerOff("b")
	l.Batch(lab.World, "route replace 10.98.0.60 via "+l.SubnetAddress("a"))
	l.Until("a reaches db", time.Minute, func() bool { f.leader = lab.Greet(l.DialFrom("a", address)); return f.leader != nil })
	f.follows("after the power cut of b")
	f.connectedOnce()
	l.Converse(l.Console("a", "db"), lab.WorldAddress).GoesOn("through the NAT of the new primary")
	sawNothing()
}
