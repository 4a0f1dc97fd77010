// SPDX-License-Identifier: Apache-2.0

package doctor

import (
	"net/netip"
	"strings"
	"testing"

	"tandem/client"
	"tandem/internal/host/route"
)

// A firewall is named as the cause only if it is in the way.
func TestJudgeRouted(t *testing.T) {
	const ufw, docker = "-P INPUT DROP\n-A ufw-before-input -m conntrack --ctstate RELATED,ESTABLISHED -j ACCEPT", "-P FORWARD DROP\n-N DOCKER"
	for _, c := range []struct {
		facts              routedFacts
		rules, grade, says string
	}{
		{routedFacts{onLink: true}, ufw + docker, gradeOK, "is on the LAN of eth0"},
		{routedFacts{}, "", gradeOK, "needs BGP"},
		{routedFacts{probe: route.ErrFirewall}, ufw, GradeFailure, "ufw allow out to 10.0.0.50"},
		{routedFacts{probe: route.ErrSilent}, "-P INPUT DROP", GradeFailure, "firewall drops"},
		{routedFacts{probe: route.ErrSilent}, ufw + docker, gradeWarning, "check that the network delivers"},
		{routedFacts{probe: route.ErrSilent}, `type filter hook egress device "eth0"`, GradeFailure, "egress chain"},
		{routedFacts{probe: route.ErrSilent, earlier: "bpf"}, "", GradeFailure, "tc filter"},
		{routedFacts{private: true}, "", gradeOK, "is private"},
		{routedFacts{private: true, probe: route.ErrSilent}, "", gradeWarning, "UDP port 7999"},
		{routedFacts{own: true}, "", gradeWarning, "has the address itself"},
		{routedFacts{troubles: []string{"eth0 has no carrier: check the cable"}}, "", GradeFailure, "check the cable"},
		{routedFacts{probe: route.ErrNoWay}, "", gradeWarning, "could not be checked"},
		{routedFacts{off: true}, "", gradeSkipped, "not probed"},
	} {
		c.facts.ip, c.facts.uplink = netip.MustParseAddr("10.0.0.50"), "eth0"
		var f Finding
		if f.Grade, f.Found, f.Remedy = judgeRouted(c.facts, c.rules).merge(); f.Grade != c.grade || !strings.Contains(f.Found+" "+f.Remedy, c.says) {
			t.Errorf("%+v: got %+v", c, f)
		}
	}
	if got := passedBy(ufw + "\n" + docker); !strings.Contains(got, "Docker and ufw") {
		t.Errorf("got %q", got)
	}
}

// No complaint about an address hides another.
func TestRoutedWithAllFaults(t *testing.T) {
	facts := routedFacts{troubles: []string{"one: fix it", "two: fix it"}, own: true, earlier: "bpf", probe: route.ErrSilent}
	if fs := judgeRouted(facts, "-P INPUT DROP\nhook egress device"); len(fs) != 7 {
		t.Errorf("got %+v", fs)
	}
}

// Only a guest that runs is probed. A VM that is off still lists the primary that it had.
func TestStoppedVMIsNotProbed(t *testing.T) {
	for state, power := range map[string]bool{client.CopyPoweredOff: true, client.CopyDead: false, "running": false} {
		v := client.VMInfo{VM: client.VM{Power: power}, Primary: &client.CopyInfo{State: state}}
		if runs(v) {
			t.Errorf("a primary that is %s would be probed", state)
		}
		if v.Power, v.Primary.State = true, "running"; !runs(v) {
			t.Error("a running guest would not be probed")
		}
	}
}
