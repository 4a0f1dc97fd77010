// SPDX-License-Identifier: Apache-2.0

package specs

import (
	"fmt"
	"strings"
	"testing"

	"tandem/internal/cluster/registry"
	"tandem/internal/host/route"
)

// A private card gets an address that no VM has, and keeps it when its options change. A clone gets another, and an import keeps it.
func TestPrivateAddresses(t *testing.T) {
	s := &registry.Snapshot{}
	settle := func(v *registry.VM) string {
		t.Helper()
		err := SettleCards(s, v)
		card, _ := v.Spec.Route()
		if err != nil || !card.Private || !route.Pool.Contains(card.Addresses[0]) {
			t.Fatalf("%s has %q: %v", v.Name, v.Spec.Networks(), err)
		}
		return card.Addresses[0].String()
	}
	favourite := settle(new(withCards("db", "route:private")))
	s.VMs = []registry.VM{withCards("other", "route:private,"+favourite)}
	db := withCards("db", "none", "route:private,model=e1000e")
	address := settle(&db)
	if address == favourite {
		t.Errorf("two VMs have %s", address)
	}

	s.VMs = []registry.VM{db}
	changed, clone, imported := withCards("db", "route:private,mtu=1400,link=down"), db, db
	if settle(&changed); changed.Spec.Text().Network != "route:private,"+address+",mtu=1400,link=down" {
		t.Errorf("after a change, the card is %s", changed.Spec.Text().Network)
	}
	clone.Name = "copy"
	if MakeSecond(&clone, "db", nil); settle(&clone) == address || len(LostRoute(clone, db.Spec)) > 0 {
		t.Errorf("the clone has %q", clone.Spec.Networks())
	}
	if settle(&imported) != address {
		t.Errorf("the import has %q", imported.Spec.Networks())
	}
	rewound := withCards("old", SecondCards(db, nil, true)...)
	if warned := fmt.Sprint(LostRoute(rewound, db.Spec)); !strings.Contains(warned, "--network route:private") {
		t.Errorf("a second VM from the archive has %q, and warns %s", rewound.Spec.Networks(), warned)
	}
}
