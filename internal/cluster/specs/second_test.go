// SPDX-License-Identifier: Apache-2.0

package specs

import (
	"strings"
	"testing"

	"tandem/client"
	"tandem/internal/cluster/registry"
	"tandem/internal/cluster/vmspec"
	"tandem/internal/host/nic"
)

// A VM that is made from another gets none of its fixed addresses, and keeps the rest of its command line.
func TestMakeSecond(t *testing.T) {
	for line, want := range map[string]string{
		"quiet tandem.ip=10.0.0.50/24,10.0.0.1 ro":       "quiet ro",
		"ip=10.0.0.50::10.0.0.1:255.255.255.0:db:eth0 s": "s",
		`ip=[fd00::50]::[fd00::1]:64:db:eth0:none`:       "",
		`"tandem.ip=10.0.0.50/24"`:                       "",
		`ip=dhcp x="a  b" ip=:::::eth0:dhcp ip=eth0:on`:  `ip=dhcp x="a  b" ip=:::::eth0:dhcp ip=eth0:on`,
	} {
		first := registry.VM{Name: "db", Spec: vmspec.Parse(client.Spec{Append: line, UUID: "u", Network: "tap:db0,bridge=br0,mac=52:54:00:00:00:01"})}
		v := registry.VM{Name: "trial", Spec: first.Spec}
		warnings := MakeSecond(&v, "db", nil)
		if v.Spec.Append != want || (len(warnings) > 0) != (line != want) || v.Spec.UUID != "" {
			t.Errorf("%s: %+v, with the warnings %q", line, v.Spec, warnings)
		}
		s := &registry.Snapshot{VMs: []registry.VM{first}}
		if err := CheckCards(s, v); err != nil {
			t.Error(err)
		}
		MakeSecond(&v, "db", []string{"tap:db0,bridge=br1"})
		if err := CheckCards(s, v); err == nil || !strings.Contains(err.Error(), "has the tap device db0") {
			t.Errorf("the first VM's tap: %v", err)
		}
	}
}

// A copy keeps its cards, but none of them has a cable. The warning names the networks that it can be given.
func TestUnplug(t *testing.T) {
	v := registry.VM{Name: "trial"}
	v.Spec.Cards = nic.Cards([]string{"tap:trial0,bridge=br0,vlan=20", "switch:10.0.0.9:7077,model=e1000e"})
	warnings := Unplug(&v, "db")
	if cards := v.Cards(); len(cards) != 2 || v.Spec.HasCard(nic.KindBridge) || cards[1].Kind() != nic.KindNone || cards[1].Model != "e1000e" {
		t.Errorf("the copy has the cards %q", v.Spec.Networks())
	}
	if len(warnings) != 1 || !strings.Contains(warnings[0], "--network tap:trial0,bridge=br0,vlan=20 --network switch:") {
		t.Errorf("the warnings are %q", warnings)
	}
	if again := Unplug(&v, "db"); again != nil {
		t.Errorf("a copy without a network gets the warnings %q", again)
	}
}

// A trial is exposed on a routed card, and where its original or another real VM is.
func TestExposure(t *testing.T) {
	web, trial := registry.VM{Name: "web"}, registry.VM{Name: "old-web", Trial: true}
	web.Spec.Cards, trial.Spec.Cards = nic.Cards([]string{"tap:a,bridge=br0"}), nic.Cards([]string{"tap:b,bridge=br0,vlan=9"})
	s, first := &registry.Snapshot{VMs: []registry.VM{trial, web}}, nic.Cards([]string{"tap:c,bridge=br1"})
	for network, want := range map[string]bool{"none": false, "tap:d,bridge=br0,vlan=9": false, "tap:d,bridge=br2": false,
		"tap:d,bridge=br0": true, "tap:d,bridge=br1": true, "route:private": true, "route:10.0.0.5": true} {
		if why := Exposure(s, "old-db", nic.Cards([]string{network}), first); (why != "") != want {
			t.Errorf("%s: %q", network, why)
		}
	}
}
