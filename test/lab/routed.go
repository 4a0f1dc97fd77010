// SPDX-License-Identifier: Apache-2.0

package lab

import (
	"fmt"
	"os"
	"os/exec"
	"regexp"
	"slices"
	"strings"
	"testing"

	"tandem/client"
)

// This file has the networks for routed cards. The world is their client, at WorldAddress and WorldAddress6.

const (
	WorldAddress  = "10.99.0.1"
	WorldAddress6 = "fd99::1"
)

// Batch runs some commands of ip on a machine.
func (l *Lab) Batch(host string, commands ...string) {
	l.T.Helper()
	for _, c := range commands {
		l.IP(append([]string{"-n", l.NS(host)}, strings.Fields(c)...)...)
	}
}

// Firewall loads rules of nftables on a machine.
func (l *Lab) Firewall(host, rules string) {
	l.T.Helper()
	l.Run("ip", "netns", "exec", l.NS(host), "nft", "-f", WriteIn(l.T, l.T.TempDir(), "rules", []byte(rules)))
}

// NewFilteredLAN makes a cluster of ThreeMachines without bridges, on a LAN that accepts one MAC address from each.
// Its subnets are 10.99.0.0/24 and fd99::/64.
func NewFilteredLAN(t *testing.T) *Lab {
	t.Helper()
	l := New(t, ThreeMachines...)
	l.Batch(World, "link set br0 address 02:00:00:00:00:01", "addr add "+WorldAddress6+"/64 dev br0 nodad")
	rules := "table bridge ports { chain in { type filter hook prerouting priority 0\n"
	for i, m := range l.Members {
		mac := fmt.Sprintf("02:00:00:00:00:%d", 11+i)
		l.Batch(m, "link set eth0 address "+mac, fmt.Sprintf("addr add fd99::%d/64 dev eth0 nodad", 11+i))
		rules += fmt.Sprintf("iifname v-%s ether saddr != %s drop\n", m, mac)
	}
	l.Firewall(World, rules+"}\n}\n")
	l.equipRouted(l.Address)
	return l
}

// NewSubnets makes a cluster of ThreeMachines, each in a subnet of its own. The world is their router, and has no route
// to any guest. It does not notice from its links that a machine has lost power.
func NewSubnets(t *testing.T) *Lab {
	t.Helper()
	l := New(t, ThreeMachines...)
	l.Batch(World, "addr flush dev br0", "addr add "+WorldAddress+"/32 dev lo", "addr add "+WorldAddress6+"/128 dev lo")
	l.Run("ip", "netns", "exec", l.NS(World), "sh", "-c", "cd /proc/sys/net; echo 1 >ipv4/ip_forward; echo 1 >ipv6/conf/all/forwarding; echo 0 >ipv6/conf/default/accept_dad")
	for i, m := range l.Members {
		port := l.RouterPort(m)
		l.Batch(World, "link add "+port+" up type bridge", "link set v-"+m+" master "+port,
			fmt.Sprintf("link add k-%s master %s up type veth peer name l-%[1]s", m, port), "link set l-"+m+" up", // keeps the carrier
			"addr add "+l.Router(m)+"/24 dev "+port, fmt.Sprintf("addr add fd99:%d::1/64 dev %s nodad", 1+i, port))
		l.Batch(m, "addr flush dev eth0 scope global", "addr add "+l.SubnetAddress(m)+"/24 dev eth0", fmt.Sprintf("addr add fd99:%d::2/64 dev eth0 nodad", 1+i),
			"route add default via "+l.Router(m), fmt.Sprintf("route add default via fd99:%d::1", 1+i))
	}
	l.equipRouted(l.SubnetAddress)
	return l
}

// SubnetAddress is a machine's address in NewSubnets, Router its router's, and RouterPort the router's device that leads to it.
func (l *Lab) SubnetAddress(host string) string { return l.inSubnet(host, 2) }
func (l *Lab) Router(host string) string        { return l.inSubnet(host, 1) }
func (l *Lab) RouterPort(host string) string    { return "r-" + host }

func (l *Lab) inSubnet(host string, number int) string {
	return fmt.Sprintf("10.99.%d.%d", 1+slices.Index(l.Members, host), number)
}

func (l *Lab) equipRouted(address func(host string) string) {
	l.T.Helper()
	l.AllowTaps()
	l.equipDrives()
	token := strings.TrimSpace(l.Ask("a", "cluster", "init", "--name", "a", "--address", address("a")))
	for _, h := range l.Members[1:] {
		l.Ask(h, "cluster", "join", token, "--name", h, "--address", address(h))
	}
}

// CreateRouted makes a VM with Redis, whose card has some addresses, and waits until it has a backup.
func (l *Lab) CreateRouted(vm, addresses string, more ...string) client.VMInfo {
	l.T.Helper()
	l.Network = "route:" + addresses
	l.Create(vm, CopyImage(l.T, Must(SmallRedis())), append([]string{"--disk", "replicated"}, more...)...)
	return l.Protected(vm)
}

var birdPackage = packageSet{name: "bird", suites: []string{"bookworm"}, packages: []string{"bird2"}, libraries: true, files: regexp.MustCompile(`sbin/bird$`)}

// StartBIRD runs Debian's routing daemon on a machine, until that loses power.
func (l *Lab) StartBIRD(host, config string) {
	l.T.Helper()
	bird := unpackedProgram((&KVMHost{T: l.T}).unpack(birdPackage), "bird")
	file := WriteIn(l.T, l.Dir, host+"-bird.conf", []byte("log stderr all;\n"+config))
	log := Must(os.Create(l.Path(host + "-bird.log")))
	defer log.Close()
	cmd := exec.Command("ip", slices.Concat([]string{"netns", "exec", l.NS(host)}, bird, []string{"-f", "-c", file, "-s", l.Path(host + "-bird.sock")})...)
	cmd.Stdout, cmd.Stderr = log, log
	l.Must(cmd.Start())
	go func() { _ = cmd.Wait() }()
}
