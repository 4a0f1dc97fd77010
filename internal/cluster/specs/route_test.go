// SPDX-License-Identifier: Apache-2.0

package specs

import (
	"fmt"
	"net/netip"
	"strings"
	"testing"

	"tandem/client"
	"tandem/internal/cluster/registry"
	"tandem/internal/host/nic"
)

func withCards(name string, cards ...string) registry.VM {
	v := registry.VM{Name: name}
	v.Spec.Cards = nic.Cards(cards)
	return v
}

// A routed address belongs to one VM and to no machine, and needs daemons that know it.
func TestCheckRoute(t *testing.T) {
	db := withCards("db", "route:10.0.0.50,2001:db8::50")
	s := &registry.Snapshot{VMs: []registry.VM{db},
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
		for _, v := range []registry.VM{clone, rewound} {
			if _, routed := v.Spec.Route(); routed || len(v.Cards()) != len(cards) || len(LostRoute(v, first.Spec)) != 1 {
				t.Errorf("%s has %q, and warns %q", v.Name, v.Spec.Networks(), LostRoute(v, first.Spec))
			}
		}
		if last := len(cards) - 1; rewound.Cards()[last].MAC != first.Cards()[last].MAC {
			t.Errorf("the rewind has changed the MAC address: %q", rewound.Spec.Networks())
		}
	}
}
