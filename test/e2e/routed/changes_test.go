// SPDX-License-Identifier: Apache-2.0

//go:build e2e

package routed

import (
	"net"
	"strings"
	"testing"
	"time"

	"tandem/client"
	"tandem/internal/base/tier"
	"tandem/test/lab"
)

// A card gains an address and two prefixes, and gets another MTU and resolver, while a client keeps its connection. The backup has them when
// it takes over. The card then gives up an address, which another VM takes.
func TestCardChanges(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	const first, second, prefixes = "10.99.0.50", "10.99.0.51", "10.98.0.8/29,fd98:1::/64"
	l := lab.NewFilteredLAN(t)
	for _, server := range []string{"a", "b"} {
		l.Batch(server, "route replace default via "+lab.WorldAddress, "route replace default via "+lab.WorldAddress6)
	}
	l.Run("ip", "netns", "exec", l.NS(lab.World), "sh", "-c", "cd /proc/sys/net; echo 1 >ipv4/ip_forward; echo 1 >ipv6/conf/all/forwarding")
	l.Batch(lab.World, "route add 10.98.0.8/29 via "+l.Address("b"), "route add fd98:1::/64 via fd99::12")
	l.CreateRouted("db", first, "--host", "a")
	c := &clients{Lab: l, writer: lab.StartCalm(l.DatabaseAt(first + ":6379"))}
	l.Refused("a", "set db --network route:"+first+",model=e1000e", "only while the VM is off")
	l.Refused("a", "set db --network route:"+first+","+lab.WorldAddress, "router")
	l.Refused("a", "set db --network route:"+first+",10.99.0.64/29", "overlaps the subnet")
	l.Refused("a", "set db --network route:"+first+",mtu=9000", "takes only 1500")

	says(l, "set db --network route:"+first+","+second+","+prefixes+",mtu=1300,dns="+lab.WorldAddress, "Add its other addresses")
	guest := l.Console("a", "db")
	guest.Succeeds("for a in " + second + " 10.98.0.9 10.98.0.14 fd98:1::1 fd98:1::abcd; do ip addr add $a dev eth0; done")
	answers := func(when string, addresses ...string) {
		for _, ip := range addresses {
			l.Until(when+", the guest answers at "+ip, time.Minute, func() bool {
				conn, err := l.DialFrom(lab.World, net.JoinHostPort(ip, "6379"))
				return err == nil && conn.Close() == nil
			})
		}
		c.goOn(when)
	}
	answers("after the change", second, "10.98.0.14")
	guest.Succeeds("until ping -c 1 -W 1 -I fd98:1::abcd " + lab.WorldAddress6 + "; do sleep 1; done")
	l.Converse(guest, lab.WorldAddress).GoesOn("with a smaller MTU than the guest's")
	guest.Succeeds("kill -USR1 $(cat /run/tandem/udhcpc.pid) && until grep -q " + lab.WorldAddress + " /etc/resolv.conf; do sleep 1; done")
	l.Until("the other server tells of the large packets", time.Minute, func() bool { return strings.Contains(l.Ask("b", "info", "db"), "too-big") })
	var list string
	if !lab.Eventually(2*time.Minute, time.Second, func() bool {
		list = l.Ask("b", "address", "list")
		return l.VM(lab.Witness, "db").GuestAnswers.Verdict == client.Yes && strings.Count(list, "at the primary's server") == 2
	}) {
		l.Fatalf("the two addresses in the LAN should arrive at a, and the prefixes at b:\n%s%s", list, l.Ask("b", "info", "db"))
	}

	l.PowerOff("a")
	answers("after the power cut", second, "10.98.0.14")
	l.PowerOn("a")
	l.Protected("db")

	c.end()
	says(l, "set db --network route:"+second+","+prefixes)
	if _, err := l.DialFrom(lab.World, first+":6379"); err == nil {
		t.Error("the guest still answers at an address that its card has lost")
	}
	l.CreateRouted("next", first, "--host", "b")
	database := l.DatabaseAt(second + ":6379")
	lab.Must(database.Ask("FLUSHALL")) // a writer expects none of its keys
	c.writer = lab.StartCalm(database)
	if got := lab.Must(l.DatabaseAt(first + ":6379").Ask("DBSIZE")); got != ":0" {
		t.Errorf("the VM at the old address has %s keys", got)
	}
	c.move("a")
	c.end()
}
