// SPDX-License-Identifier: Apache-2.0

package specs

import (
	"fmt"
	"strings"
	"testing"

	"tandem/client"
	"tandem/internal/cluster/registry"
)

// No two VMs get overlapping addresses, and no prefix takes the address of a machine.
func TestOverlappingCards(t *testing.T) {
	s := &registry.Snapshot{VMs: []registry.VM{withCards("web", "route:192.0.2.50,203.0.113.8/29")}}
	for card, says := range map[string]string{
		"route:203.0.113.14": "has the prefix 203.0.113.8/29", "route:203.0.113.0/24": "has the prefix", "route:192.0.2.48/29": "has the address 192.0.2.50",
		"route:192.0.2.51,192.0.2.50": "has the address", "route:192.0.2.51,203.0.113.16/29": "<nil>",
	} {
		if got := fmt.Sprint(CheckRoute(s, withCards("other", card))); !strings.Contains(got, says) {
			t.Errorf("%s: got %s, want %q", card, got, says)
		}
	}
	s.Nodes = []client.Node{{Name: "a", Address: "198.51.100.9"}}
	if got := fmt.Sprint(CheckRoute(s, withCards("other", "route:198.51.100.8/29"))); !strings.Contains(got, "contains the address of the machine a") {
		t.Errorf("got %s", got)
	}
}

// A VM that runs keeps its tap when its address changes. The next VM with the old address gets another, and a change back drops the name.
func TestTapOutlastsAddresses(t *testing.T) {
	tapOf := func(v registry.VM) string { card, _ := v.Spec.Route(); return card.Device() }
	first, changed, back := withCards("web", "route:192.0.2.50"), withCards("web", "route:192.0.2.60,model=e1000e"), withCards("web", "route:192.0.2.50")
	s := &registry.Snapshot{VMs: []registry.VM{first}}
	if KeepTap(&changed, first.Spec); tapOf(changed) != tapOf(first) {
		t.Fatalf("the card is %s", changed.Spec.Text().Network)
	}
	s.VMs[0] = changed
	next := withCards("next", "route:192.0.2.50")
	if CheckRoute(s, next) == nil {
		t.Error("two VMs may have one tap")
	}
	if err := SettleCards(s, &next); err != nil || tapOf(next) == tapOf(changed) {
		t.Errorf("the next VM has %s: %v", next.Spec.Text().Network, err)
	}
	if KeepTap(&back, changed.Spec); back.Spec.Text().Network != first.Spec.Text().Network {
		t.Errorf("after a change back, the card is %s", back.Spec.Text().Network)
	}
	if AssignTap(s, &changed); changed.Spec.Text().Network != "route:192.0.2.60,model=e1000e" {
		t.Errorf("while the VM is off, the card becomes %s", changed.Spec.Text().Network)
	}
}
