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
	"tandem/internal/cluster/datapath"
	"tandem/internal/cluster/vmspec"
	"tandem/internal/host/route"
)

// routed checks what this host needs for routed cards. Without such a VM, a fault is only a warning.
func (d *Doctor) routed(ctx context.Context) (grade, found, remedy string) {
	all, host := d.cluster.unchecked("the cluster's VMs"), d.cluster.server()
	vms := slices.DeleteFunc(slices.Clone(d.cluster.vms), func(v client.VMInfo) bool { _, routed := vmspec.Parse(v.Spec).Route(); return !routed || host == "" })
	if len(vms) == 0 {
		if len(all) == 0 {
			all.add(gradeOK, "", "this host's daemon lists no VM that has one")
		}
		return append(all, checkKernel()...).merge()
	}
	network, err := route.Survey()
	if err != nil {
		all.unchecked("this host's routes", err, "")
		return all.merge()
	}
	rules := firewallRules(ctx)
	for _, v := range vms {
		cfg, _ := vmspec.Parse(v.Spec).Route()
		for _, ip := range cfg.Addresses {
			facts := observeRouted(ctx, network, host, v, ip)
			facts.private = cfg.Private
			for _, f := range append(judgeRouted(facts, rules), checkCloudInit(os.DirFS("/"), ip, facts.onLink)...) {
				about := fmt.Sprintf("%v of %s: ", ip, v.Name)
				if f.Grade == gradeOK || f.Grade == gradeSkipped {
					about = ip.String() + " "
				}
				all.add(f.Grade, f.Remedy, "%s", about+f.Found)
			}
		}
	}
	if grade, _, _ := all.merge(); grade == gradeOK {
		all.add(gradeOK, "", "%s", passedBy(rules))
	}
	return all.merge()
}

// checkKernel says whether this host could connect a routed card. Only root can try that.
func checkKernel() (fs findings) {
	if os.Geteuid() != 0 {
		fs.add(gradeSkipped, "", "only root can check whether this host could connect one")
	} else if err := datapath.CheckKernel(); err != nil {
		fs.add(gradeWarning, "a bridge or a tandem switch does not need that", "this host could not connect one: %v", err)
	}
	return fs
}

// routedFacts are what this host finds out about one routed address.
type routedFacts struct {
	ip       netip.Addr
	uplink   string
	onLink   bool
	private  bool
	troubles []string // that the daemon reports, each with its remedy after a colon
	own      bool     // the host has the address itself
	earlier  string   // a tc filter on the uplink that comes before tandem's
	off      bool     // the guest does not run, so it was not probed
	probe    error
}

func observeRouted(ctx context.Context, network route.Network, host string, v client.VMInfo, ip netip.Addr) routedFacts {
	uplink, onLink := network.Uplink(ip)
	f := routedFacts{ip: ip, uplink: uplink.Name, onLink: onLink, own: route.IsOwn(ip), earlier: datapath.EarlierFilter(uplink.Index), off: !runs(v)}
	for _, c := range v.Health {
		if c.Kind == client.KindUplink && c.Host == host && c.State == client.Down {
			f.troubles = appendNew(f.troubles, c.Detail)
		}
	}
	if err := datapath.CheckAddress(network, ip); err != nil {
		f.troubles = appendNew(f.troubles, err.Error())
	}
	if !f.off && !f.own {
		f.probe = route.Ask(ctx, ip, 0, doctorTimeout/2)
	}
	return f
}

// runs reports whether a VM's guest could answer. A VM that is off or has failed still lists its last primary.
func runs(v client.VMInfo) bool {
	return v.Power && v.Primary != nil && v.Primary.State == client.CopyRunning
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

// judgeRouted returns all that is in the way of an address. rules are those of this host's firewall.
func judgeRouted(f routedFacts, rules string) (fs findings) {
	for _, trouble := range f.troubles {
		cause, remedy, _ := strings.Cut(trouble, ": ")
		fs.add(GradeFailure, remedy, "%s", cause)
	}
	if f.uplink == "" && !f.private {
		fs.add(GradeFailure, "check this host's addresses and routes", "no Ethernet device has its subnet, or a route to a router")
	}
	if f.own {
		fs.add(gradeWarning, "remove it from this host's network configuration", "this host has the address itself, so its programs and checks do not reach the guest")
	}
	if fs = append(fs, judgeProbe(f, rules)...); len(fs) > 0 {
		return fs
	}
	where := "needs BGP or an address agent, behind " + f.uplink
	if f.onLink {
		where = "is on the LAN of " + f.uplink
	}
	if f.private {
		where = "is private"
	}
	if f.off {
		fs.add(gradeSkipped, "", "%s, and was not probed because its VM does not run", where)
	} else {
		fs.add(gradeOK, "", "%s", where)
	}
	return fs
}

// judgeProbe returns every known reason for which a probe may have failed.
func judgeProbe(f routedFacts, rules string) (fs findings) {
	firewall, allow := "this host's firewall", fmt.Sprintf("let UDP packets to port %d of %v out, and their answers in", route.ProbePort, f.ip)
	if names := firewallsIn(rules); slices.Contains(names, "ufw") {
		firewall, allow = "ufw", fmt.Sprintf("ufw allow out to %v", f.ip)
	} else if slices.Contains(names, "firewalld") {
		firewall = "firewalld"
	}
	silent := errors.Is(f.probe, route.ErrSilent)
	dropsAnswers := inputDrops.MatchString(rules) && !tracks.MatchString(rules)
	if errors.Is(f.probe, route.ErrFirewall) || silent && dropsAnswers {
		fs.add(GradeFailure, allow, "%s drops tandem's probes, so this host can't test the guest", firewall)
	}
	if silent && f.earlier != "" {
		fs.add(GradeFailure, "check tc filter show dev "+f.uplink+" ingress", "it does not answer, and the tc filter %s sees its packets first", f.earlier)
	}
	if silent && netdevChain.MatchString(rules) {
		fs.add(GradeFailure, "check nft list ruleset netdev", "it does not answer, and an egress chain of nftables sees its packets")
	}
	switch {
	case f.probe == nil || len(fs) > 0:
	case silent && f.private:
		fs.add(gradeWarning, "if the guest has booted, check that the servers reach each other at UDP port 7999, and that this host's firewall admits answers on the devices tandem-*",
			"it does not answer this host's probes")
	case silent:
		fs.add(gradeWarning, fmt.Sprintf("if the guest has booted, check that the network delivers the address and passes UDP port %d", route.ProbePort),
			"it does not answer this host's probes")
	default:
		fs.unchecked("the way to the guest", f.probe, "check this host's addresses and routes")
	}
	return fs
}

// passedBy names the firewalls that an operator might expect to be in the way.
func passedBy(rules string) string {
	if names := firewallsIn(rules); len(names) > 0 {
		return "the rules of " + strings.Join(names, " and ") + " neither hinder nor protect these guests"
	}
	return ""
}

// firewallRules returns what nftables and iptables list, as far as they are installed.
func firewallRules(ctx context.Context) string {
	ctx, stop := context.WithTimeout(ctx, doctorTimeout)
	defer stop()
	nft, _ := exec.CommandContext(ctx, "nft", "list", "ruleset").Output()
	iptables, _ := exec.CommandContext(ctx, "iptables", "-S").Output()
	return string(nft) + string(iptables)
}
