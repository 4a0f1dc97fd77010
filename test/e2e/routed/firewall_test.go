// SPDX-License-Identifier: Apache-2.0

//go:build e2e

package routed

import (
	"errors"
	"fmt"
	"io"
	"net"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"tandem/client"
	"tandem/internal/base/tier"
	"tandem/test/lab"
)

// quietExchanges opens a TCP connection and a UDP exchange from a guest, on which the guest only ever answers. The result uses both.
func quietExchanges(l *lab.Lab, guest *lab.Console) (use func(when string)) {
	var listener net.Listener
	var datagrams net.PacketConn
	l.Must(l.Inside(lab.World, func() (err error) { listener, err = net.Listen("tcp", lab.WorldAddress+":7000"); return err }))
	l.Must(l.Inside(lab.World, func() (err error) { datagrams, err = net.ListenPacket("udp", lab.WorldAddress+":53"); return err }))
	defer time.AfterFunc(2*time.Minute, func() { listener.Close(); datagrams.Close() }).Stop()
	guest.TypeLine(fmt.Sprintf("nc %[1]s 7000 -e cat & timeout 2 nslookup a.example %[1]s", lab.WorldAddress))
	conn := lab.Must(listener.Accept())
	l.T.Cleanup(func() { listener.Close(); datagrams.Close(); conn.Close() })
	got := make([]byte, 100)
	_, peer, err := datagrams.ReadFrom(got)
	l.Must(errors.Join(err, datagrams.Close()))
	var server net.Conn // The guest's query has ended, so its kernel refuses each answer that reaches it.
	l.Must(l.Inside(lab.World, func() (err error) {
		server, err = (&net.Dialer{LocalAddr: datagrams.LocalAddr()}).Dial("udp", peer.String())
		return err
	}))
	l.T.Cleanup(func() { server.Close() })
	return func(when string) {
		l.T.Helper()
		l.Must(conn.SetDeadline(time.Now().Add(2 * time.Minute)))
		lab.Must(io.WriteString(conn, when))
		if _, err := io.ReadFull(conn, got[:len(when)]); err != nil || string(got[:len(when)]) != when {
			l.Fatalf("%s, the guest's connection brings %q: %v", when, got, err)
		}
		l.Until(when+", a datagram reaches the guest", time.Minute, func() bool {
			lab.Must(io.WriteString(server, when))
			l.Must(server.SetReadDeadline(time.Now().Add(time.Second)))
			_, err := server.Read(got)
			return errors.Is(err, syscall.ECONNREFUSED)
		})
	}
}

// A firewall admits only what its rules name, and the servers' checks. Its rules change while the VM runs. The guest's own connections pass it
// on a backup that has followed them, and on one that came later.
func TestFirewall(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	const service = "10.99.0.50:6379"
	l := lab.NewFilteredLAN(t)
	l.CreateRouted("db", "10.99.0.50", "--host", "a", "--service-port", "6379", "--check", `tcp:6379,send=PING\r\n,expect=PONG`, "--allow", "tcp:6379,from=web")
	l.Until("the servers' check passes", time.Minute, func() bool { return l.VM("b", "db").GuestAnswers.Verdict == client.Yes })
	if lab.Greet(l.DialFrom("b", service)) != nil {
		t.Error("a program on a server uses the port that is open only for its check")
	}
	refused := func(when string) {
		if conn, err := l.DialFrom(lab.World, service); err == nil {
			conn.Close()
			t.Errorf("%s, a stranger reaches the guest", when)
		}
	}
	guest := l.Console("a", "db")
	guest.Ask("ip addr add 10.8.0.2/32 dev eth0; ping -c 1 -W 1 -I 10.8.0.2 "+lab.WorldAddress+"; ip addr del 10.8.0.2/32 dev eth0; echo sent=$?", "sent=0")
	l.Until("the other server tells what was dropped", time.Minute, func() bool {
		refused("at first")
		out := l.Ask("b", "info", "db")
		return strings.Contains(out, "no-rule") && strings.Contains(out, "(the last was tcp from "+lab.WorldAddress+":") && strings.Contains(out, "icmp from 10.8.0.2") && strings.Contains(out, "from=web admits nobody")
	})
	use := quietExchanges(l, guest)
	use("at first")

	l.Ask("b", "set", "db", "--allow", "tcp:6379,from="+lab.WorldAddress)
	database := lab.Greet(l.DialFrom(lab.World, service))
	if database == nil {
		t.Fatal("a new rule does not hold when the command returns")
	}
	for _, server := range []string{"a", "b"} {
		l.PowerOff(server)
		use("after the power cut of " + server)
		lab.Must(database.Ask("INCR cuts"))
		l.PowerOn(server)
		l.Until("db is protected again", 3*time.Minute, func() bool {
			v := l.VM(lab.Witness, "db")
			return v.Protected && slices.ContainsFunc(v.Backups(), func(c *client.CopyInfo) bool { return c.Node == server })
		})
	}
	l.Ask("b", "set", "db", "--allow", "udp:53")
	refused("after the rule was removed")
	use("with other rules")
	l.Ask("b", "set", "db", "--allow", "")
	if lab.Greet(l.DialFrom(lab.World, service)) == nil {
		t.Error("a VM without rules still has a firewall")
	}
}
