// SPDX-License-Identifier: Apache-2.0

package etcd

import (
	"errors"
	"testing"
	"time"

	"tandem/client"
	"tandem/internal/cluster/registry"
)

// A deleted VM's events can be read until a new VM gets its name. Those of other VMs stay.
func TestNewVMHasNoEvents(t *testing.T) {
	c, ctx := found(t, serve(t)), t.Context()
	s, err := c.Load(ctx)
	e := client.Event{Time: time.Now(), Node: "n1", Kind: "asked", Text: "delete"}
	if err := errors.Join(err, c.AddEvent(ctx, "web", e), c.AddEvent(ctx, "web2", e)); err != nil {
		t.Fatal(err)
	}
	expect := func(vm string, want int) {
		t.Helper()
		if list, err := c.Events(ctx, vm); err != nil || len(list) != want {
			t.Errorf("%s: %v, %v; want %d events", vm, list, err, want)
		}
	}
	expect("web", 1)
	if err := c.CreateVM(ctx, s, registry.VM{Name: "web", Revision: 1}, registry.Secrets{}); err != nil {
		t.Fatal(err)
	}
	expect("web", 0)
	expect("web2", 1)
}
