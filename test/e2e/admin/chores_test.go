// SPDX-License-Identifier: Apache-2.0

//go:build e2e

package admin

import (
	"fmt"
	"path/filepath"
	"regexp"
	"strings"
	"time"

	"tandem/test/lab"
)

// chore is something that an administrator does to a host.
type chore struct {
	name    string
	manager string // of the network, if it needs a certain one
	witness bool   // it can be done to the witness too
	quick   string // the role of the host to which make test does it
	do      string // a script, in which SERVICE is tandem's unit
	undo    string // a script that repairs the damage, if there can be any

	// run does what a script on the host cannot.
	run func(o *systemdLab, host string) (undo func())
}

const (
	ifupdown       = "ifupdown"
	networkd       = "systemd-networkd"
	networkManager = "NetworkManager"

	// serverFirewall is what a server that offers only ssh would have.
	serverFirewall = `printf '%s\n' 'flush ruleset' 'table inet filter {' \
		'chain input { type filter hook input priority 0; policy drop; iif lo accept; tcp dport 22 accept; }' \
		'chain forward { type filter hook forward priority 0; policy drop; }' '}' >/etc/nftables.conf; systemctl restart nftables`
	openFirewall = `echo 'flush ruleset' >/etc/nftables.conf; systemctl restart nftables`
	daemonPID    = `$(systemctl show -P MainPID SERVICE)`
	// limitCopy sets the soft limit on open files of the VM's process. It acts as that process's user, because root in a container may not.
	limitCopy = `p=$(grep -las 'tandem.[r]eplica' /proc/[0-9]*/cmdline | cut -d/ -f3 | tail -n 1); ` +
		`setpriv --reuid $(stat -c %u /proc/$p) --regid $(stat -c %g /proc/$p) --clear-groups prlimit --pid $p --nofile=`
)

var chores = []chore{
	{name: "ifdown and ifup", manager: ifupdown, quick: lab.AsPrimary, do: "ifdown br0; ifup br0"},
	{name: "restart networking", manager: ifupdown, do: "systemctl restart networking"},
	{name: "ifdown for a while", manager: ifupdown, do: "ifdown br0", undo: "ifup br0"},
	{name: "restart networkd", manager: networkd, do: "systemctl restart systemd-networkd"},
	{name: "make the bridge again", manager: networkd, do: "networkctl delete br0; systemctl restart systemd-networkd"},
	{name: "networkctl down and up", manager: networkd, do: "networkctl down br0; networkctl up br0"},
	{name: "restart NetworkManager", manager: networkManager, do: "systemctl restart NetworkManager"},
	{name: "nmcli down and up", manager: networkManager, do: "nmcli connection down br0; nmcli connection up br0-eth0"},
	{name: "nmcli networking off and on", manager: networkManager, do: "nmcli networking off; nmcli networking on"},

	{name: "reload the firewall", witness: true, do: openFirewall + "; systemctl reload nftables"},
	{name: "close the firewall", witness: true, do: serverFirewall, undo: openFirewall},
	{name: "filter the bridge", do: `nft 'add table bridge f; add chain bridge f forward { type filter hook forward priority 0; policy drop; }'`, undo: "nft flush ruleset"},
	{name: "install Docker", run: (*systemdLab).installDocker},

	{name: "lower the card's MTU", witness: true, do: "ip link set eth0 mtu 1280", undo: "ip link set eth0 mtu 1500"},
	{name: "raise the bridge's MTU", do: "ip link set br0 mtu 9000", undo: "ip link set br0 mtu 1500"},
	{name: "lower the tap's MTU", do: "ip link set db0 mtu 576"},
	{name: "switch the tap off", do: "ip link set db0 down"},
	{name: "delete the tap", do: "ip link delete db0"},
	{name: "move the switch port to another VLAN", witness: true, run: (*systemdLab).isolate},

	{name: "upgrade the package", witness: true, run: (*systemdLab).upgrade},
	{name: "restart tandem", witness: true, do: "systemctl restart SERVICE"},
	{name: "stop tandem for a while", witness: true, do: "systemctl stop SERVICE", undo: "systemctl start SERVICE"},
	{name: "restart other services", witness: true, do: "systemctl daemon-reexec; systemctl restart systemd-journald dbus"},
	{name: "reboot", witness: true, quick: lab.AsPrimary, run: (*systemdLab).reboot},
	{name: "clean temporary files", witness: true, do: "systemd-tmpfiles --clean --remove; rm -rf /tmp/* /var/tmp/* /dev/shm/*"},
	{name: "remount", witness: true, do: "mount -o remount,bind,noatime /; mount -o remount,bind,relatime /"},
	{name: "mount the disks read-only", do: "mount -o bind,ro /var/lib/tandem/disks /var/lib/tandem/disks",
		undo: "! mountpoint -q /var/lib/tandem/disks || umount -l /var/lib/tandem/disks; tandem disk accept-drive"},
	{name: "run out of memory", witness: true, run: (*systemdLab).exhaustMemory},
	{name: "the daemon runs out of file descriptors", witness: true, do: "prlimit --nofile=3: --pid " + daemonPID, undo: "systemctl restart SERVICE"},
	{name: "the copy runs out of file descriptors", do: limitCopy + "3:", undo: limitCopy + "4096: || true"},
	{name: "give it a new address", witness: true, run: (*systemdLab).renumber},
}

// installDocker sets what Docker does. A container may not change its own sysctls.
func (o *systemdLab) installDocker(host string) func() {
	o.Run("ip", "netns", "exec", o.NS(host), "sh", "-ec", "cd /proc/sys/net; echo 1 >ipv4/ip_forward; echo 1 >bridge/bridge-nf-call-iptables")
	o.must(host, "iptables -P FORWARD DROP")
	return func() { o.must(host, "iptables -P FORWARD ACCEPT") }
}

// isolate takes a host's port out of the LAN, which needs no VLAN support in the kernel. The port keeps its carrier, and the
// world still answers ARP there, as a router does that has an interface in both VLANs.
func (o *systemdLab) isolate(host string) func() {
	o.IP("-n", o.NS(lab.World), "link", "set", "v-"+host, "nomaster")
	return func() { o.IP("-n", o.NS(lab.World), "link", "set", "v-"+host, "master", "br0") }
}

// upgrade replaces the program, with the package if there is one.
func (o *systemdLab) upgrade(host string) func() {
	if o.deb == "" {
		o.script(host, "cp /usr/bin/tandem /usr/bin/tandem.new; mv /usr/bin/tandem.new /usr/bin/tandem; systemctl restart SERVICE")
	} else {
		o.script(host, "apt-get install --reinstall --yes ./"+filepath.Base(o.deb)+"; systemctl restart SERVICE")
	}
	return nil
}

func (o *systemdLab) reboot(host string) func() {
	_, _ = o.on(host, "systemctl poweroff") // which may end the command too
	o.Until("the end of "+host, 6*time.Minute, func() bool { return o.init(host) == 0 })
	o.powerOn(host)
	return nil
}

// renumber follows the steps of docs/run/cluster.md, in which b gets the address 10.0.0.12 with the help of a.
func (o *systemdLab) renumber(host string) func() {
	from, to, helper := o.address[host], o.address[host]^64, lab.Elsewhere(host, []string{"a", "b"})
	_, section, _ := strings.Cut(document(o.T, "run/cluster.md"), "## Give a host a new address")
	section, _, _ = strings.Cut(section, "\n## ")
	steps := regexp.MustCompile(`(?m)^ +([ab])# (.*?)(?: +# .*)?$`).FindAllStringSubmatch(section, -1)
	if len(steps) == 0 {
		o.Fatalf("docs/run/cluster.md does not say how a host gets a new address")
	}
	token := ""
	for _, s := range steps {
		line := strings.NewReplacer(" b ", " "+host+" ", "tandem-node", serviceOf(host), "10.0.0.12", fmt.Sprint("10.0.0.", to)).Replace(s[2] + " ")
		switch joins := strings.Contains(line, " join "); {
		case host == "c" && strings.Contains(line, " evacuate "):
			continue
		case joins && host == "c":
			line += "--witness"
			fallthrough
		case joins:
			o.address[host] = to
			o.configureNetwork(host, from)
		}
		out := o.must(map[string]string{"a": helper, "b": host}[s[1]], withToken(line, token))
		if found := joinToken.FindString(out); found != "" {
			token = found
		}
	}
	return nil
}
