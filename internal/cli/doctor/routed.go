// SPDX-License-Identifier: Apache-2.0

package doctor

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"os"
	"os/exec"
	"regexp"
	"slices"
	"strings"

	"tandem/client"
	"tandem/internal/cluster/vmspec"
	"tandem/internal/cluster/wiring"
	"tandem/internal/host/route"
)

// routed checks what this host needs for routed cards. Without such a VM, a fault is only a warning.
func (d *Doctor) routed(ctx context.Context) (grade, found, remedy string) {
	host, vms := d.routedVMs(ctx)
	if len(vms) == 0 {
		if err := wiring.CheckKernel(); err != nil && os.Geteuid() == 0 {
			return gradeWarning, "this host could not connect one: " + err.Error(), "a bridge or a tandem switch does not need that"
		}
		return gradeOK, "this host's daemon lists no VM that has one", ""
	}
	network, err := route.Survey()
	if err != nil {
		return gradeWarning, err.Error(), ""
	}
	var told []string
	rules := firewallRules(ctx)
	for _, v := range vms {
		cfg, _ := vmspec.Route(v.Spec)
		for _, ip := range cfg.Addresses {
			f := judgeRouted(observeRouted(ctx, network, host, v, ip), rules)
			if f.Grade != gradeOK {
				return f.Grade, fmt.Sprintf("%v of %s: %s", ip, v.Name, f.Found), f.Remedy
			}
			told = append(told, fmt.Sprintf("%v %s", ip, f.Found))
		}
	}
	return gradeOK, strings.Join(told, "; ") + passedBy(rules), ""
}

// routedVMs returns this host's name and the VMs with a routed card, if it is a server of a cluster.
func (d *Doctor) routedVMs(ctx context.Context) (host string, vms []client.VMInfo) {
	ctx, stop := context.WithTimeout(ctx, doctorPatience)
	defer stop()
	daemon := client.NewClient(d.Run)
	hosts, _ := daemon.Nodes(ctx) // the check of the daemon reports why it does not answer
	at := slices.IndexFunc(hosts, func(h client.NodeInfo) bool { return h.Self && !h.Witness })
	if at < 0 {
		return "", nil
	}
	vms, _ = daemon.VMs(ctx)
	return hosts[at].Name, slices.DeleteFunc(vms, func(v client.VMInfo) bool { _, routed := vmspec.Route(v.Spec); return !routed })
}

// routedFacts are what this host finds out about one routed address.
type routedFacts struct {
	ip      netip.Addr
	uplink  string
	onLink  bool
	trouble string // that the daemon reports
	own     bool   // the host has the address itself
	earlier string // a tc filter on the uplink that comes before tandem's
	probe   error  // nil also if the guest does not run
}

func observeRouted(ctx context.Context, network route.Network, host string, v client.VMInfo, ip netip.Addr) routedFacts {
	uplink, onLink := network.Uplink(ip)
	f := routedFacts{ip: ip, uplink: uplink.Name, onLink: onLink, own: route.IsOwn(ip), earlier: wiring.EarlierFilter(uplink.Index)}
	for _, c := range v.Health {
		if c.Kind == client.KindUplink && c.Host == host && c.State == client.Down {
			f.trouble = c.Detail
		}
	}
	if err := wiring.CheckAddress(network, ip); err != nil {
		f.trouble = err.Error()
	}
	if v.Primary != nil {
		f.probe = route.Ask(ctx, ip, 0, doctorPatience/2)
	}
	return f
}

// Firewalls, as the rules of nftables and iptables show them.
var (
	netdevChain = regexp.MustCompile(`hook egress device`)
	inputDrops  = regexp.MustCompile(`hook input [^\n]*policy drop|-P INPUT DROP`)
	tracks      = regexp.MustCompile(`ct state [^\n]*established|ESTABLISHED`)
	firewalls   = map[string]*regexp.Regexp{"ufw": regexp.MustCompile(`\bufw-`), "firewalld": regexp.MustCompile(`\bfirewalld\b`), "Docker": regexp.MustCompile(`\bDOCKER\b`)}
)

func firewallsIn(rules string) (names []string) {
	for name, sign := range firewalls {
		if sign.MatchString(rules) {
			names = append(names, name)
		}
	}
	slices.Sort(names)
	return names
}

// judgeRouted returns the first thing that is in the way of an address. rules are those of this host's firewall.
func judgeRouted(f routedFacts, rules string) Finding {
	firewall, allow := "this host's firewall", fmt.Sprintf("let UDP packets to port %d of %v out, and their answers in", route.ProbePort, f.ip)
	if names := firewallsIn(rules); slices.Contains(names, "ufw") {
		firewall, allow = "ufw", fmt.Sprintf("ufw allow out to %v", f.ip)
	} else if slices.Contains(names, "firewalld") {
		firewall = "firewalld"
	}
	silent := errors.Is(f.probe, route.ErrSilent)
	switch {
	case f.trouble != "":
		cause, remedy, _ := strings.Cut(f.trouble, ": ")
		return Finding{Grade: GradeFailure, Found: cause, Remedy: remedy}
	case f.uplink == "":
		return Finding{Grade: GradeFailure, Found: "no Ethernet device has its subnet, or a route to a router", Remedy: "check this host's addresses and routes"}
	case f.own:
		return Finding{Grade: gradeWarning, Found: "this host has the address itself, so its programs and checks do not reach the guest", Remedy: "remove it from this host's network configuration"}
	case errors.Is(f.probe, route.ErrFirewall), silent && inputDrops.MatchString(rules) && !tracks.MatchString(rules):
		return Finding{Grade: GradeFailure, Found: firewall + " drops tandem's probes, so this host can't test the guest", Remedy: allow}
	case silent && f.earlier != "":
		return Finding{Grade: GradeFailure, Found: "it does not answer, and the tc filter " + f.earlier + " sees its packets first", Remedy: "check tc filter show dev " + f.uplink + " ingress"}
	case silent && netdevChain.MatchString(rules):
		return Finding{Grade: GradeFailure, Found: "it does not answer, and an egress chain of nftables sees its packets", Remedy: "check nft list ruleset netdev"}
	case silent:
		return Finding{Grade: gradeWarning, Found: "it does not answer this host's probes",
			Remedy: fmt.Sprintf("if the guest has booted, check that the network delivers the address and passes UDP port %d", route.ProbePort)}
	case f.onLink:
		return Finding{Grade: gradeOK, Found: "is on the LAN of " + f.uplink}
	}
	return Finding{Grade: gradeOK, Found: "needs BGP or an address agent, behind " + f.uplink}
}

// passedBy names the firewalls that an operator might expect to be in the way.
func passedBy(rules string) string {
	if names := firewallsIn(rules); len(names) > 0 {
		return "; the rules of " + strings.Join(names, " and ") + " neither hinder nor protect these guests"
	}
	return ""
}

// firewallRules returns what nftables and iptables list, as far as they are installed.
func firewallRules(ctx context.Context) string {
	ctx, stop := context.WithTimeout(ctx, doctorPatience)
	defer stop()
	nft, _ := exec.CommandContext(ctx, "nft", "list", "ruleset").Output()
	iptables, _ := exec.CommandContext(ctx, "iptables", "-S").Output()
	return string(nft) + string(iptables)
}
