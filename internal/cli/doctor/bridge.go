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

	"tandem/client"
	"tandem/internal/cluster/vmspec"
	"tandem/internal/host/tap"
)

const bridgeRecipes = "docs/guide/network.md shows how, for systemd-networkd, netplan, NetworkManager and ifupdown"

// otherToolsBridge matches the private bridges of Docker, Podman, libvirt, LXC and Kubernetes.
var otherToolsBridge = regexp.MustCompile(`^(docker.*|br-[0-9a-f]{12}|(podman|virbr|lxcbr|lxdbr|incusbr|cni|cni-podman)\d+)$`)

// bridges checks the bridges that --bridge or the cluster's VMs name; a fault of these is a failure.
// If none is named it checks all that could serve a VM, and only warns.
func (d *Doctor) bridges(ctx context.Context) (grade, found, remedy string) {
	have, err := tap.Bridges()
	if err != nil {
		return gradeWarning, err.Error(), ""
	}
	wanted, fault := d.wantedBridges(ctx), GradeFailure
	if len(wanted) == 0 {
		fault = gradeWarning
		for _, b := range have {
			if !otherToolsBridge.MatchString(b.Name) {
				wanted[b.Name] = 0
			}
		}
	}
	if len(wanted) == 0 {
		return gradeOK, "this host has none, and no VM needs one", ""
	}
	grade = gradeOK
	var told, remedies []string
	for _, name := range slices.Sorted(maps.Keys(wanted)) {
		f := Finding{Grade: GradeFailure, Found: "there is no bridge " + name, Remedy: "create it: " + bridgeRecipes}
		if i := slices.IndexFunc(have, func(b tap.Bridge) bool { return b.Name == name }); i >= 0 {
			f = judgeBridge(have[i], wanted[name], func() string { return forwardRules(ctx) })
		}
		if f.Grade == GradeFailure {
			f.Grade = fault
		}
		if f.Grade != gradeOK {
			remedies = append(remedies, f.Remedy)
		}
		if grade == gradeOK || f.Grade == GradeFailure {
			grade = f.Grade
		}
		told = append(told, f.Found)
	}
	return grade, strings.Join(told, "; "), strings.Join(remedies, "; ")
}

// wantedBridges returns the bridges that are asked for, with the largest MTU that a VM sets on each.
func (d *Doctor) wantedBridges(ctx context.Context) map[string]int {
	wanted := map[string]int{}
	if d.Bridge != "" {
		return map[string]int{d.Bridge: 0}
	}
	ctx, stop := context.WithTimeout(ctx, doctorPatience)
	defer stop()
	daemon := client.NewClient(d.Run)
	hosts, _ := daemon.Nodes(ctx) // the check of the daemon reports why it does not answer
	if !slices.ContainsFunc(hosts, func(h client.NodeInfo) bool { return h.Self && !h.Witness }) {
		return wanted
	}
	vms, _ := daemon.VMs(ctx)
	for _, v := range vms {
		for _, c := range vmspec.Cards(v.Spec) {
			if cfg, _ := c.Tap(); cfg.Bridge != "" {
				wanted[cfg.Bridge] = max(wanted[cfg.Bridge], cfg.MTU)
			}
		}
	}
	return wanted
}

// judgeBridge returns the first thing that is wrong with a bridge for VMs with an MTU, which is 0
// if they follow the bridge's. rules returns the firewall's FORWARD chain.
func judgeBridge(b tap.Bridge, mtu int, rules func() string) Finding {
	fail := func(remedy, format string, args ...any) Finding {
		return Finding{Grade: GradeFailure, Found: b.Name + " " + fmt.Sprintf(format, args...), Remedy: remedy}
	}
	switch {
	case !b.Up:
		return fail("ip link set "+b.Name+" up", "is down")
	case len(b.Uplinks) == 0:
		return fail("make the host's network card a port of it: "+bridgeRecipes, "has no uplink, so only this host can reach its VMs")
	case !slices.ContainsFunc(b.Uplinks, func(u tap.Uplink) bool { return u.Carrier }):
		return fail("check the cable, and run ip link set "+b.Uplinks[0].Name+" up", "has no uplink with a carrier")
	case b.STP:
		return fail("ip link set "+b.Name+" type bridge stp_state 0, and turn STP off in the host's network configuration",
			"runs STP: with its forward delay of %v a VM may be unreachable for %v after a failover", b.ForwardDelay, 2*b.ForwardDelay)
	}
	mtu = max(mtu, b.MTU)
	var names []string
	for _, u := range b.Uplinks {
		switch {
		case u.MTU < mtu:
			return fail("give the bridge, its uplink and the VMs the same MTU", "drops large frames: VMs may send %d bytes, and its uplink %s takes %d", mtu, u.Name, u.MTU)
		case u.Address != "":
			return fail("move the address to the bridge: "+bridgeRecipes, "has the port %s, whose own address %s does not work on a bridge port", u.Name, u.Address)
		}
		names = append(names, u.Name)
	}
	ok := Finding{Grade: gradeOK, Found: fmt.Sprintf("%s is up, with uplink %s, MTU %d and no STP", b.Name, strings.Join(names, " and "), b.MTU)}
	if !b.Netfilter {
		return ok
	}
	allow := fmt.Sprintf("iptables -I FORWARD -i %s -o %s -j ACCEPT, or sysctl net.bridge.bridge-nf-call-iptables=0", b.Name, b.Name)
	switch chain := rules(); {
	case strings.Contains(chain, fmt.Sprintf("-A FORWARD -i %s -o %s -j ACCEPT\n", b.Name, b.Name)), strings.Contains(chain, "-A FORWARD -m physdev --physdev-is-bridged -j ACCEPT\n"):
		return ok
	case strings.HasPrefix(chain, "-P FORWARD DROP"):
		return fail(allow, "loses the VMs' frames: br_netfilter passes them through the firewall, whose FORWARD policy is DROP")
	}
	return Finding{Grade: gradeWarning, Found: ok.Found + ", but br_netfilter passes the VMs' frames through the firewall's FORWARD chain", Remedy: "if VMs can't be reached: " + allow}
}

// forwardRules returns the FORWARD chain as iptables lists it, or "" if it can't be read.
func forwardRules(ctx context.Context) string {
	ctx, stop := context.WithTimeout(ctx, doctorPatience)
	defer stop()
	out, _ := exec.CommandContext(ctx, "iptables", "-S", "FORWARD").Output()
	return string(out)
}
