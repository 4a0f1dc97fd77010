// SPDX-License-Identifier: Apache-2.0

//go:build e2e

package routed

import (
	"fmt"
	"os"
	"os/exec"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"tandem/internal/base/tier"
	"tandem/test/lab"
)

// roundTime is how long one rate is measured.
const roundTime = 2 * time.Second

// A bridged and a routed VM on the same servers take turns at serving requests and at losing their primary's server.
func TestMeasureBesideBridge(t *testing.T) {
	tier.Trial(t)
	l := lab.NewTwoServers(t, lab.LANNetwork)
	l.Create("bridged", lab.CopyImage(t, lab.Must(lab.SmallRedis())), "--disk", "replicated", "--host", "a")
	l.CreateRouted("routed", "10.99.0.60", "--host", "a")
	l.Protected("bridged")
	vms := [2]string{lab.LANGuest + ":6379", "10.99.0.60:6379"}

	for _, clients := range []int{20, 1} {
		var rates [2][]float64
		for round := range 12 {
			for i, address := range vms {
				if r := rate(l, address, clients); round >= 3 { // the translator has settled by then
					rates[i] = append(rates[i], r)
				}
			}
		}
		lab.Report(t, "With the number of clients at %d, Redis answers %.0f requests a second on a bridge and %.0f on a routed card.", clients, lab.Median(rates[0]), lab.Median(rates[1]))
	}

	writers := [2]*lab.Writer{lab.StartCalm(l.DatabaseAt(vms[0])), lab.StartCalm(l.DatabaseAt(vms[1]))}
	var pauses [2][]time.Duration
	for range 5 {
		primary := l.Protected("bridged").Primary.Node
		if l.Protected("routed").Primary.Node != primary {
			l.Ask("a", "migrate", "routed", "--to", primary)
			l.Protected("routed")
		}
		for _, w := range writers {
			w.Gap()
		}
		l.CutPower(primary)
		for i, w := range writers {
			l.WriterGoesOn(w, "after the power cut")
			pauses[i] = append(pauses[i], w.Gap())
		}
		l.ClearAway(primary)
		l.AwaitDown(primary)
		l.PowerOn(primary)
	}
	lab.Report(t, "After a power cut, a client waits %s on a bridge and %s on a routed card.", lab.Spell(lab.Median(pauses[0])), lab.Spell(lab.Median(pauses[1])))
}

// One protected guest takes turns at serving without a firewall and with one, and at serving a client in the world and another guest. The
// servers share no LAN, so the packets of a guest on the other server take the tunnel.
func TestMeasureFirewallAndGuests(t *testing.T) {
	tier.Trial(t)
	const db, clients = "10.98.0.50", 20
	l := lab.NewSubnets(t)
	l.Batch(lab.World, "route add "+db+" via "+l.SubnetAddress("a"))
	l.CreateRouted("db", db, "--host", "a")
	rules := [][]string{{"--allow", ""}, {"--allow", "tcp:22,from=192.0.2.0/24", "--allow", "udp:51820", "--allow", "tcp:443", "--allow", "tcp:6379,from=10.0.0.0/8"}}
	var rates [2][]float64
	for n := range 18 {
		for turn := range rules {
			i := (n + turn) % len(rules)
			l.Ask("a", append([]string{"set", "db"}, rules[i]...)...)
			if r := rate(l, db+":6379", clients); n >= 3 { // the translator has settled by then
				rates[i] = append(rates[i], r)
			}
		}
	}
	lab.Report(t, "Redis answers %.0f requests a second without a firewall, and %.0f with four rules.", lab.Median(rates[0]), lab.Median(rates[1]))

	var direct, tunnelled []float64
	for range 9 {
		l.Batch(lab.World, "route replace "+db+" via "+l.SubnetAddress("b"))
		tunnelled = append(tunnelled, rate(l, db+":6379", clients))
		l.Batch(lab.World, "route replace "+db+" via "+l.SubnetAddress("a"))
		direct = append(direct, rate(l, db+":6379", clients))
	}
	lab.Report(t, "Redis answers %.0f requests a second from the world, and %.0f if those pass the tunnel.", lab.Median(direct), lab.Median(tunnelled))

	for _, server := range []string{"a", "b"} {
		l.CreateRouted("client", "private", "--host", server)
		guest := l.Console(server, "client")
		var fromWorld, fromGuest []float64
		for n := range 12 {
			if w, g := rate(l, db+":6379", clients), guestRate(l, guest, db+":6379", clients); n >= 3 {
				fromWorld, fromGuest = append(fromWorld, w), append(fromGuest, g)
			}
		}
		lab.Report(t, "Redis on a answers %.0f requests a second from the world, and %.0f from a protected guest on %s.", lab.Median(fromWorld), lab.Median(fromGuest), server)
		l.Discard("a", "client")
	}
}

// connectWireGuard has b pass the packets for 10.97.0.0/24 through wireguard-go to a, which gives them to its guests in 10.98.0.0/24.
func connectWireGuard(l *lab.Lab) {
	sh := func(host, script string) {
		l.Run("ip", "netns", "exec", l.NS(host), "sh", "-ec", "cd "+l.Dir+"; wg="+l.NS(host)+"; "+script)
	}
	for i, m := range []string{"a", "b"} {
		daemon := exec.Command("ip", "netns", "exec", l.NS(m), "wireguard-go", "-f", l.NS(m))
		l.Must(daemon.Start())
		l.T.Cleanup(func() { _, _ = daemon.Process.Signal(os.Interrupt), daemon.Wait() })
		l.Until("WireGuard on "+m, time.Minute, func() bool { return exec.Command("ip", "netns", "exec", l.NS(m), "wg", "show", l.NS(m)).Run() == nil })
		sh(m, fmt.Sprintf(`wg genkey | tee %s.key | wg pubkey >%[1]s.pub; wg set $wg private-key %[1]s.key listen-port 51820
			ip link set $wg up; ip address add 10.97.0.%d/24 dev $wg; echo 1 >/proc/sys/net/ipv4/ip_forward`, m, 1+i))
		l.Firewall(m, "table ip wg { chain out { type nat hook postrouting priority 100; ip daddr 10.97.0.0/16 masquerade; ct status dnat snat to "+l.SubnetAddress(m)+"; }; }")
	}
	sh("a", "wg set $wg peer $(cat b.pub) allowed-ips 10.97.0.2")
	sh("b", "wg set $wg peer $(cat a.pub) allowed-ips 10.97.0.0/24 endpoint "+l.SubnetAddress("a")+":51820")
	l.Firewall("a", "table ip wg { chain in { type nat hook prerouting priority -100; dnat to ip daddr map { 10.97.0.50 : 10.98.0.50, 10.97.0.51 : 10.98.0.51 }; }; }")
}

// Two clients reach one guest each, in three ways. One sends single requests, while the other is idle or sends large ones, and
// while each daemon restarts.
func TestMeasureTunnel(t *testing.T) {
	tier.Trial(t)
	l := lab.NewSubnets(t)
	l.Batch(lab.World, "route add 10.98.0.0/24 via "+l.SubnetAddress("a"))
	connectWireGuard(l)
	l.CreateRouted("db", "10.98.0.50", "--host", "a")
	l.CreateRouted("bulk", "10.98.0.51", "--host", "a")
	value := "*2\r\n$6\r\nEXISTS\r\n$500000\r\n" + strings.Repeat("x", 500000)
	for _, way := range []struct{ name, server, network string }{{"Directly", "a", "10.98.0."}, {"Through wireguard-go", "b", "10.97.0."}, {"Through the tunnel", "b", "10.98.0."}} {
		db, bulk := way.network+"50", way.network+"51"
		l.Batch(lab.World, "route replace "+way.network+"0/24 via "+l.SubnetAddress(way.server))
		var many, idle, beside, stored []float64
		for n := range 6 {
			m, i, writer := rate(l, db+":6379", 20), rate(l, db+":6379", 1), l.DatabaseAt(bulk+":6379")
			var values atomic.Int64
			var writing sync.WaitGroup
			writing.Go(func() {
				for _, err := writer.Ask(value); err == nil; _, err = writer.Ask(value) {
					values.Add(1)
				}
			})
			b := rate(l, db+":6379", 1)
			writer.C.Close()
			if writing.Wait(); n > 0 { // the translator has settled by then
				many, idle, beside = append(many, m), append(idle, 1e6/i), append(beside, 1e6/b)
				stored = append(stored, float64(values.Load())*float64(len(value))/1e6/roundTime.Seconds())
			}
		}
		lab.Report(t, "%s, 20 clients get %.0f answers a second. One request takes %.0f µs, and %.0f µs beside a transfer of %.0f MB/s.",
			way.name, lab.Median(many), lab.Median(idle), lab.Median(beside), lab.Median(stored))
	}
	writer := lab.StartCalm(l.DatabaseAt("10.98.0.50:6379"))
	var pauses []time.Duration
	for _, server := range []string{"a", "b", "a", "b"} {
		writer.Gap()
		l.RestartDaemon(server)
		l.WriterGoesOn(writer, "after a daemon's restart")
		pauses = append(pauses, writer.Gap())
	}
	lab.Report(t, "While a daemon restarts, the longest request through the tunnel takes %s.", lab.Spell(lab.Median(pauses)))
}

// guestRate is rate for clients in a guest. The server counts their requests, by this machine's clock.
func guestRate(l *lab.Lab, guest *lab.Console, address string, clients int) float64 {
	server := l.DatabaseAt(address)
	defer server.C.Close()
	count := func() int {
		answer := lab.Must(server.Ask(`EVAL "return tonumber(redis.call('info','stats'):match('total_commands_processed:(%d+)'))" 0`))
		return lab.Must(strconv.Atoi(answer[1:]))
	}
	idle := count()
	guest.Succeeds(fmt.Sprintf("redis-benchmark -h db.internal -c %d -n 1000000000 EXISTS key >/dev/null & true", clients))
	defer guest.Succeeds("kill $!")
	l.Until("the guest sends requests", time.Minute, func() bool { return count() > idle+1000 })
	before, began := count(), time.Now()
	time.Sleep(roundTime)
	return float64(count()-before) / time.Since(began).Seconds()
}

// rate returns how many requests a second some clients get answered, each with one at a time.
func rate(l *lab.Lab, address string, clients int) float64 {
	var connections []*lab.Redis
	for range clients {
		connections = append(connections, l.DatabaseAt(address))
	}
	var answers atomic.Int64
	var asking sync.WaitGroup
	end := time.Now().Add(roundTime)
	for _, c := range connections {
		asking.Go(func() {
			defer c.C.Close()
			for ; time.Now().Before(end); answers.Add(1) {
				if _, err := c.Ask("EXISTS key"); err != nil {
					l.T.Error(err)
					return
				}
			}
		})
	}
	asking.Wait()
	return float64(answers.Load()) / roundTime.Seconds()
}
