// SPDX-License-Identifier: Apache-2.0

package node

import (
	"net/http/httptest"
	"slices"
	"strings"
	"testing"

	"tandem/registry"
)

// A clone's cards can be used beside the original's, which a plain copy's can't.
func TestCloneGetsNewCards(t *testing.T) {
	original := registry.VM{Name: "fw"}
	original.Spec.SetNetworks([]string{"tap:fw0,bridge=br0,mtu=9000", "switch:/run/s,mac=52:54:00:00:00:01,vlan=7", "tap:prepared"})
	s := &registry.Snapshot{VMs: []registry.VM{original}}
	clone := registry.VM{Name: "fw2", Spec: original.Spec}
	if err := checkMACs(s, clone); err == nil || !strings.Contains(err.Error(), "fw has the MAC address 52:54:00:00:00:01") {
		t.Errorf("a copy with the same address: %v", err)
	}
	renewCards(&clone)
	got := clone.Spec.Networks()
	if err := checkMACs(s, clone); err != nil || !strings.HasPrefix(got[0], "tap:vm-") || !strings.HasSuffix(got[0], "-0,bridge=br0,mtu=9000") ||
		!slices.Equal(got[1:], []string{"switch:/run/s,vlan=7", "tap:prepared"}) {
		t.Errorf("the clone has %q, %v", got, err)
	}
	if original.Spec.MoreNetworks[0] != "switch:/run/s,mac=52:54:00:00:00:01,vlan=7" {
		t.Errorf("the original now has %q", original.Spec.Networks())
	}
}

// One replicated disk stands for all disks of an imported machine, but a disk on a store does not.
func TestAddImageDisks(t *testing.T) {
	s := registry.Spec{Disks: []registry.Disk{"replicated,flush=one", registry.EmptyDrive}, Sizes: []uint64{1 << 30, 0}}
	err := addImageDisks(&s, 3)
	if want := append(slices.Repeat([]string{"replicated,flush=one"}, 3), registry.EmptyDrive); err != nil || !slices.Equal(s.Disks, registry.Disks(want)) || !slices.Equal(s.Sizes, []uint64{1 << 30, 0, 0, 0}) {
		t.Errorf("got %q of %d bytes, %v", s.Disks, s.Sizes, err)
	}
	s = registry.Spec{Disks: []registry.Disk{"nbd://store/db"}}
	if err := addImageDisks(&s, 2); err == nil || !strings.Contains(err.Error(), "one --disk for each") {
		t.Errorf("a missing disk: %v", err)
	}
}

// Only an administrator may connect a VM to another network.
func TestChangingCardsNeedsAdmin(t *testing.T) {
	v := registry.VM{Name: "web", Spec: registry.Spec{Network: "tap:web,bridge=management"}}
	err := (&Node{}).checkChangedCards(httptest.NewRequest("PATCH", "/v1/vms/web", nil), nil, v, registry.Spec{Network: "none"})
	if err == nil || !strings.Contains(err.Error(), "role admin") {
		t.Errorf("got %v", err)
	}
}
