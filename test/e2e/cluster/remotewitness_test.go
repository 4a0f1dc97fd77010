// SPDX-License-Identifier: Apache-2.0

//go:build e2e

package cluster

import (
	"fmt"
	"os"
	"os/exec"
	"strconv"
	"strings"
	"testing"
	"time"

	"tandem/internal/base/tier"
	"tandem/test/lab"
)

const (
	publicAddress = "198.51.100.2" // of the witness
	tunnelAddress = "10.77.1.1"
)

// tunnel puts the servers behind NAT, and connects them to the witness as docs/run/two-servers.md says.
func tunnel(l *lab.Lab) {
	sh := func(host, script string) {
		l.Run("ip", "netns", "exec", l.NS(host), "sh", "-ec", "cd "+l.Dir+"; wg="+l.NS(host)+"; "+script)
	}
	sh(lab.World, `ip link set v-w nomaster; ip addr add 198.51.100.1/24 dev v-w; echo 1 >/proc/sys/net/ipv4/ip_forward
		nft 'add table ip site; add chain ip site out { type nat hook postrouting priority 100; }; add rule ip site out oifname v-w masquerade'`)
	for _, m := range l.Members {
		daemon := exec.Command("ip", "netns", "exec", l.NS(m), "wireguard-go", "-f", l.NS(m))
		l.Must(daemon.Start())
		l.T.Cleanup(func() { _, _ = daemon.Process.Signal(os.Interrupt), daemon.Wait() })
		l.Until("the tunnel of "+m, time.Minute, func() bool { return exec.Command("ip", "netns", "exec", l.NS(m), "wg", "show", l.NS(m)).Run() == nil })
		sh(m, fmt.Sprintf("wg genkey | tee %s.key | wg pubkey >%[1]s.pub; wg set $wg private-key %[1]s.key; ip link set $wg mtu 1280 up", m))
	}
	sh(lab.Witness, "ip addr flush dev br0; ip addr add "+publicAddress+"/24 dev br0; ip addr add "+tunnelAddress+" dev $wg; wg set $wg listen-port 51820")
	for _, server := range bothServers {
		sh(lab.Witness, fmt.Sprintf("wg set $wg peer $(cat %s.pub) allowed-ips %s; ip route add %[2]s dev $wg", server, l.Address(server)))
		sh(server, fmt.Sprintf(`ip route add %s via 10.99.0.1; wg set $wg peer $(cat w.pub) endpoint %[1]s:51820 allowed-ips %s persistent-keepalive 25
			ip route add %[2]s dev $wg src %s`, publicAddress, tunnelAddress, l.Address(server)))
	}
}

// daily returns the megabytes a day that the witness moves inside its tunnel and outside it, from one minute.
func daily(l *lab.Lab) (inside, outside int) {
	count := func(device string) (sum int) {
		dir := "/sys/class/net/" + device + "/statistics/"
		for n := range strings.FieldsSeq(string(lab.Must(exec.Command("ip", "netns", "exec", l.NS(lab.Witness), "cat", dir+"rx_bytes", dir+"tx_bytes").Output()))) {
			sum += lab.Must(strconv.Atoi(n))
		}
		return sum
	}
	inside, outside = count(l.NS(lab.Witness)), count("eth0")
	time.Sleep(time.Minute)
	return (count(l.NS(lab.Witness)) - inside) * 1440 / 1e6, (count("eth0") - outside) * 1440 / 1e6
}

// A witness behind WireGuard serves a site behind NAT. Lost large packets are blamed on the link, and a failover works with the metered setting.
func TestRemoteWitness(t *testing.T) {
	tier.Trial(t)
	c, token := newPair(t)
	tunnel(c.Lab)
	c.Ask(lab.Witness, "cluster", "join", token, "--name", lab.Witness, "--address", tunnelAddress, "--port", "7380")
	c.Create("db", lab.Guest(t), "--disk", "replicated")
	db := c.Durable()
	c.Protected("db")
	usualInside, usualOutside := daily(c.Lab)
	c.Ask("a", "cluster", "set", "--metered-witness")
	time.Sleep(time.Minute)
	inside, outside := daily(c.Lab)

	c.Must(c.InWorld("nft", "add table ip narrow; add chain ip narrow path { type filter hook forward priority 0; }; add rule ip narrow path ip protocol udp meta length > 1000 ip daddr "+publicAddress+" drop").Run())
	c.Until("the status names the link", 2*time.Minute, func() bool {
		out, _, _ := c.Try("a", "status")
		out = strings.Join(strings.Fields(out), " ")
		return strings.Contains(out, "large packets are lost") && !strings.Contains(out, "drive")
	})
	c.Must(c.InWorld("nft", "delete table ip narrow").Run())

	primary := c.ProtectedOn("a", "db")
	c.writers["db"] = lab.StartCalm(db)
	c.CutPower(primary)
	pause := c.served("db")
	c.ClearAway(primary)
	lab.Report(t, "The witness moved %d MB a day, and %d with the tunnel's headers. When metered, it moved %d and %d, and a failover took %s and lost none of %d writes.",
		usualInside, usualOutside, inside, outside, lab.Spell(pause), c.end())
}
