// SPDX-License-Identifier: Apache-2.0

package doctor

import (
	"context"
	"fmt"
	"maps"
	"os/exec"
	"regexp"
	"slices"
	"strings"

	"tandem/internal/cluster/vmspec"
	"tandem/internal/host/tap"
)

const bridgeRecipes = "docs/run/network.md shows how, for systemd-networkd, netplan, NetworkManager and ifupdown"

// otherToolsBridge matches the private bridges of Docker, Podman, libvirt, LXC and Kubernetes.
var otherToolsBridge = regexp.MustCompile(`^(docker.*|br-[0-9a-f]{12}|(podman|virbr|lxcbr|lxdbr|incusbr|cni|cni-podman)\d+)$`)

// bridges checks the bridges that --bridge or the cluster's VMs name; a fault of these is a failure.
// If none is named it checks all that could serve a VM, and only warns.
func (d *Doctor) bridges(ctx context.Context) (grade, found, remedy string) {
	wanted, fault := d.wantedBridges(), GradeFailure
	var all findings
	if d.Bridge == "" {
		all = d.cluster.unchecked("the bridges that the cluster's VMs need")
	}
	have, err := tap.Bridges()
	if err != nil {
		all.unchecked("this host's bridges", err, "")
		return all.merge()
	}
	if len(wanted) == 0 {
		fault = gradeWarning
		for _, b := range have {
			if !otherToolsBridge.MatchString(b.Name) {
				wanted[b.Name] = 0
			}
		}
	}
	if len(wanted) == 0 && len(all) == 0 {
		return gradeOK, "this host has none, and no VM needs one", ""
	}
	for _, name := range slices.Sorted(maps.Keys(wanted)) {
		fs := findings{{Grade: GradeFailure, Found: "there is no bridge " + name, Remedy: "create it: " + bridgeRecipes}}
		if i := slices.IndexFunc(have, func(b tap.Bridge) bool { return b.Name == name }); i >= 0 {
			fs = judgeBridge(have[i], wanted[name], func() string { return forwardRules(ctx) })
		}
		for _, f := range fs {
			if f.Grade == GradeFailure {
				f.Grade = fault
			}
			all = append(all, f)
		}
	}
	return all.merge()
}

// wantedBridges returns the bridges that are asked for, with the largest MTU that a VM sets on each.
func (d *Doctor) wantedBridges() map[string]int {
	wanted := map[string]int{}
	if d.Bridge != "" {
		return map[string]int{d.Bridge: 0}
	}
	if d.cluster.server() == "" {
		return wanted
	}
	for _, v := range d.cluster.vms {
		for _, c := range vmspec.Parse(v.Spec).Cards {
			if cfg, _ := c.Tap(); cfg.Bridge != "" {
				wanted[cfg.Bridge] = max(wanted[cfg.Bridge], cfg.MTU)
			}
		}
	}
	return wanted
}

// judgeBridge returns all that is wrong with a bridge for VMs with an MTU, which is 0
// if they follow the bridge's. rules returns the firewall's FORWARD chain.
func judgeBridge(b tap.Bridge, mtu int, rules func() string) (fs findings) {
	if !b.Up {
		fs.add(GradeFailure, "ip link set "+b.Name+" up", "%s is down", b.Name)
	}
	if len(b.Uplinks) == 0 {
		fs.add(GradeFailure, "make the host's network card a port of it: "+bridgeRecipes, "%s has no uplink, so only this host can reach its VMs", b.Name)
	} else if !slices.ContainsFunc(b.Uplinks, func(u tap.Uplink) bool { return u.Carrier }) {
		fs.add(GradeFailure, "check the cable, and run ip link set "+b.Uplinks[0].Name+" up", "%s has no uplink with a carrier", b.Name)
	}
	if b.STP {
		fs.add(GradeFailure, "ip link set "+b.Name+" type bridge stp_state 0, and turn STP off in the host's network configuration",
			"%s runs STP: with its forward delay of %v a VM may be unreachable for %v after a failover", b.Name, b.ForwardDelay, 2*b.ForwardDelay)
	}
	mtu = max(mtu, b.MTU)
	var names []string
	for _, u := range b.Uplinks {
		if u.MTU < mtu {
			fs.add(GradeFailure, "give the bridge, its uplink and the VMs the same MTU", "%s drops large frames: VMs may send %d bytes, and its uplink %s takes %d", b.Name, mtu, u.Name, u.MTU)
		}
		if u.Address != "" {
			fs.add(GradeFailure, "move the address to the bridge: "+bridgeRecipes, "%s has the port %s, whose own address %s does not work on a bridge port", b.Name, u.Name, u.Address)
		}
		names = append(names, u.Name)
	}
	if len(fs) == 0 {
		fs.add(gradeOK, "", "%s is up, with uplink %s, MTU %d and no STP", b.Name, strings.Join(names, " and "), b.MTU)
	}
	if b.Netfilter {
		fs = append(fs, judgeForwarding(b.Name, rules())...)
	}
	return fs
}

// judgeForwarding says what the firewall's FORWARD chain does to a bridge's frames, which br_netfilter passes through it.
func judgeForwarding(bridge, chain string) (fs findings) {
	allow := fmt.Sprintf("iptables -I FORWARD -i %s -o %[1]s -j ACCEPT, or sysctl net.bridge.bridge-nf-call-iptables=0", bridge)
	switch {
	case strings.Contains(chain, fmt.Sprintf("-A FORWARD -i %s -o %[1]s -j ACCEPT\n", bridge)), strings.Contains(chain, "-A FORWARD -m physdev --physdev-is-bridged -j ACCEPT\n"):
	case strings.HasPrefix(chain, "-P FORWARD DROP"):
		fs.add(GradeFailure, allow, "%s loses the VMs' frames: br_netfilter passes them through the firewall, whose FORWARD policy is DROP", bridge)
	default:
		fs.add(gradeWarning, "if VMs can't be reached: "+allow, "br_netfilter passes the VMs' frames through the firewall's FORWARD chain")
	}
	return fs
}

// forwardRules returns the FORWARD chain as iptables lists it, or "" if it can't be read.
func forwardRules(ctx context.Context) string {
	ctx, stop := context.WithTimeout(ctx, doctorTimeout)
	defer stop()
	out, _ := exec.CommandContext(ctx, "iptables", "-S", "FORWARD").Output()
	return string(out)
}
