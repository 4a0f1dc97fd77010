// SPDX-License-Identifier: Apache-2.0

package vms

import (
	"slices"
	"strings"
	"testing"

	"tandem/client"
	"tandem/internal/cluster/registry"
	"tandem/internal/cluster/vmspec"
	"tandem/internal/host/volume"
)

// One replicated disk stands for all disks of an imported machine, but a disk on a store does not.
func TestAddImageDisks(t *testing.T) {
	s := vmspec.Parse(client.Spec{Disks: []client.Disk{"replicated,flush=one", client.EmptyDrive}, Sizes: []uint64{1 << 30, 0}})
	err := addImageDisks(&s, 3)
	if want := append(slices.Repeat([]client.Disk{"replicated,flush=one"}, 3), client.EmptyDrive); err != nil || !slices.Equal(s.Text().Disks, want) || !slices.Equal(s.Text().Sizes, []uint64{1 << 30, 0, 0, 0}) {
		t.Errorf("got %q of %d bytes, %v", s.Disks, s.Text().Sizes, err)
	}
	s = vmspec.Spec{Disks: []volume.Disk{volume.Parse("nbd://store/db")}}
	if err := addImageDisks(&s, 2); err == nil || !strings.Contains(err.Error(), "one --disk for each") {
		t.Errorf("a missing disk: %v", err)
	}
}

// Only an administrator may connect a VM to another network.
func TestChangingCardsNeedsAdmin(t *testing.T) {
	v := registry.VM{Name: "web", Spec: vmspec.Parse(client.Spec{Network: "tap:web,bridge=management"})}
	err := new(Editor).changeCards(t.Context(), nil, &v, vmspec.Parse(client.Spec{Network: "none"}), true)
	if err == nil || !strings.Contains(err.Error(), "role admin") {
		t.Errorf("got %v", err)
	}
}
