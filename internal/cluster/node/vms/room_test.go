// SPDX-License-Identifier: Apache-2.0

package vms

import (
	"strings"
	"testing"

	"tandem/client"
	"tandem/internal/cluster/node/recordstest"
	"tandem/internal/cluster/observe"
	"tandem/internal/cluster/registry"
	"tandem/internal/cluster/vmspec"
)

// A VM that could not start is refused with the memory that it needs and the memory that is left.
func TestCheckRoom(t *testing.T) {
	s := recordstest.ThreeCopies()
	s.States["vm"] = registry.State{Memory: 512 << 20}
	for host := range s.Alive {
		s.Alive[host] = registry.Alive{Free: 960 << 20}
	}
	if err := checkRoom(s, registry.VM{Spec: vmspec.Parse(client.Spec{Memory: 512 << 20})}); err != nil {
		t.Error(err)
	}
	err := checkRoom(s, registry.VM{Spec: vmspec.Parse(client.Spec{Memory: 513 << 20})})
	if err == nil || !strings.Contains(err.Error(), "needs 641M") || !strings.Contains(err.Error(), "640M left") {
		t.Errorf("a VM that is too large: %v", err)
	}
}

// A VM is new until its first start, also after its disks were filled. One from a cluster's backup is not.
func TestIsNew(t *testing.T) {
	for _, c := range []struct {
		name             string
		claimed, started uint64
		want             bool
	}{{"created", 0, 0, true}, {"filled", 1, 0, true}, {"started", 2, 2, false}, {"restored", 2 + observe.RestoreEpochs, 0, false}} {
		s := recordstest.ThreeCopies()
		s.Claims["vm"], s.States["vm"] = registry.Claim{Epoch: c.claimed}, registry.State{Epoch: c.started}
		if got := observe.InstanceOf(s, s.VMs[0]).New; got != c.want {
			t.Errorf("%s: new is %v", c.name, got)
		}
	}
}
