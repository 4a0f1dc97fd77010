// SPDX-License-Identifier: Apache-2.0

package specs

import (
	"fmt"
	"net/netip"
	"strings"
	"testing"

	"tandem/client"
	"tandem/internal/cluster/registry"
	"tandem/internal/cluster/vmspec"
)

func withCards(name string, cards ...string) client.VM {
	v := client.VM{Name: name}
	v.Spec.SetNetworks(cards)
	return v
}

// A routed address belongs to one VM and to no machine, and needs daemons that know it.
func TestCheckRoute(t *testing.T) {
	db := withCards("db", "route:10.0.0.50,2001:db8::50")
	s := &registry.Snapshot{VMs: []client.VM{db},
		Nodes: []client.Node{{Name: "a", Address: "10.0.0.1", Links: []netip.AddrPort{netip.MustParseAddrPort("10.1.0.1:7")}}}}
	for card, want := range map[string]string{
		"route:10.0.0.51":                "<nil>",
		"route:10.0.0.50":                "the VM db has",
		"route:10.0.0.51,2001:DB8:0::50": "the VM db has",
		"route:10.0.0.1":                 "the machine a",
		"route:10.1.0.1":                 "the machine a",
	} {
		if got := fmt.Sprint(CheckRoute(s, withCards("web", "none", card))); !strings.Contains(got, want) {
			t.Errorf("%s: %s, want %s", card, got, want)
		}
	}
	if err := CheckRoute(s, db); err != nil {
		t.Errorf("a VM can't keep its own address: %v", err)
	}
}

// A copy of a VM keeps the card, loses the address, and says so.
func TestCopiesLoseTheRoute(t *testing.T) {
	for _, cards := range [][]string{{"route:10.0.0.50"}, {"switch:/run/s", "route:10.0.0.50,mtu=1400,model=e1000e"}} {
		first := withCards("db", cards...)
		clone, rewound := withCards("web", cards...), withCards("old", SecondCards(first, nil, true)...)
		MakeSecond(&clone, "db", nil)
		for _, v := range []client.VM{clone, rewound} {
			if _, routed := vmspec.Route(v.Spec); routed || len(CardsOf(v)) != len(cards) || len(LostRoute(v, first.Spec)) != 1 {
				t.Errorf("%s has %q, and warns %q", v.Name, v.Spec.Networks(), LostRoute(v, first.Spec))
			}
		}
		if last := len(cards) - 1; CardsOf(rewound)[last].MAC != CardsOf(first)[last].MAC {
			t.Errorf("the rewind has changed the MAC address: %q", rewound.Spec.Networks())
		}
	}
}
