// SPDX-License-Identifier: Apache-2.0

package unique_test

import (
	"context"
	"fmt"
	"net/netip"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"tandem/client"
	"tandem/internal/base/release"
	"tandem/internal/cluster/etcd"
	"tandem/internal/cluster/etcd/etcdtest"
	"tandem/internal/cluster/node/unique"
	"tandem/internal/cluster/registry"
	"tandem/internal/cluster/vmspec"
	"tandem/internal/host/nic"
)

type write func(context.Context, *etcd.Client, *registry.Snapshot) error

func create(name, network string, disks ...client.Disk) write {
	return func(ctx context.Context, c *etcd.Client, s *registry.Snapshot) error {
		made := time.Unix(int64(len(network)), 0)
		return c.CreateVM(ctx, s, registry.VM{Name: name, Made: made, Spec: vmspec.Parse(client.Spec{Network: network, Disks: disks})}, registry.Secrets{})
	}
}

func change(name string, edit func(*registry.VM)) write {
	return func(ctx context.Context, c *etcd.Client, s *registry.Snapshot) error {
		v, _ := s.VM(name)
		edit(&v)
		return c.SaveVM(ctx, s, v)
	}
}

func connect(name, network string) write {
	return change(name, func(v *registry.VM) { v.Spec.Cards = nic.Cards([]string{network}) })
}

func join(name, address string) write {
	return func(ctx context.Context, c *etcd.Client, s *registry.Snapshot) error {
		return c.SaveNode(ctx, s, client.Node{Name: name, Address: address, Join: address + ":7370", Release: client.Release(release.Current)})
	}
}

func setAgent(vm, address, routeName string) write {
	return func(ctx context.Context, c *etcd.Client, s *registry.Snapshot) error {
		v, _ := s.VM(vm)
		a := client.AddressAgent{Agent: "ocf:heartbeat:gcp-vpc-move-route", Address: netip.MustParseAddr(address), Parameters: map[string]string{"route_name": routeName}}
		return c.SaveSide(ctx, s, v, &registry.AddressAgents{Agents: []registry.AddressAgent{{ID: vm, Public: a, Servers: s.ServerNames()}}})
	}
}

func load(t *testing.T, c *etcd.Client) *registry.Snapshot {
	t.Helper()
	s, err := c.Load(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	return s
}

// start returns a client of a cluster whose records were written without the rules.
func start(t *testing.T, writes ...write) *etcd.Client {
	t.Helper()
	c := etcdtest.New(t).Client(t, "a", "")
	if err := c.Found(t.Context()); err != nil {
		t.Fatal(err)
	}
	for _, w := range writes {
		if err := w(t.Context(), c, load(t, c)); err != nil {
			t.Fatal(err)
		}
	}
	c.Enforce(unique.Rules{})
	return c
}

// Two requests have read the records before either has written. The second is refused if it wants the same thing, and otherwise succeeds.
func TestSimultaneousWrites(t *testing.T) {
	const mac, disk = ",bridge=br0,mac=02:00:00:00:00:01", client.Disk("block:/dev/shared")
	attach := change("one", func(v *registry.VM) {
		v.PutChange(client.HardwareChange{ID: "1", Kind: client.ChangeAttach, Disk: disk})
	})
	for _, c := range []struct {
		first, second write
		want          string
	}{
		{create("x", "tap:x"+mac), create("y", "tap:y"+mac), "x has the MAC address"},
		{create("x", "tap:x"+mac), connect("one", "tap:y"+mac), "x has the MAC address"},
		{connect("one", "route:192.0.2.50"), connect("two", "route:192.0.2.50"), "one has the address"},
		{create("x", "tap:t,bridge=br0"), create("y", "tap:t,bridge=br1"), "x has the tap device"},
		{create("x", "", disk), create("y", "", disk), "belongs to the VM x"},
		{create("x", "", disk), attach, "belongs to the VM x"},
		{attach, create("y", "", disk), "belongs to the VM one"},
		{create("x", ""), create("x", "none"), "there is a VM x already"},
		{join("b", "192.0.2.2"), create("x", "route:192.0.2.2"), "address of the machine b"},
		{create("x", "route:192.0.2.2"), join("b", "192.0.2.2"), "routed address of the VM x"},
		{join("b", "192.0.2.2"), join("c", "192.0.2.2"), "address of node b"},
		{setAgent("one", "192.0.2.11", "r"), setAgent("two", "192.0.2.12", "r"), "the same route_name"},
		{connect("one", "none"), setAgent("one", "192.0.2.11", "r"), "changed by someone else"},
		{connect("one", "route:192.0.2.50"), connect("one", "route:192.0.2.51"), "changed by someone else"},
		{create("x", "tap:x"+mac, disk), create("y", "tap:y,bridge=br0", "block:/dev/other"), "<nil>"},
		{create("x", "tap:t"), create("y", "tap:t"), "<nil>"},
		{setAgent("one", "192.0.2.11", "r"), setAgent("two", "192.0.2.12", "s"), "<nil>"},
	} {
		synctest.Test(t, func(t *testing.T) {
			store := start(t, join("a", "192.0.2.1"), create("one", "route:192.0.2.11"), create("two", "route:192.0.2.12"))
			first, second := load(t, store), load(t, store)
			if err := c.first(t.Context(), store, first); err != nil {
				t.Fatalf("%s: %v", c.want, err)
			}
			if got := fmt.Sprint(c.second(t.Context(), store, second)); !strings.Contains(got, c.want) {
				t.Errorf("got %s, want %s", got, c.want)
			}
		})
	}
}

// Duplicates that an earlier release has stored do not keep a VM from being changed.
func TestStoredDuplicates(t *testing.T) {
	const network = "tap:t,bridge=br0,mac=02:00:00:00:00:01"
	c := start(t, create("one", network, "block:/dev/shared"), create("two", network, "block:/dev/shared"))
	if err := change("two", func(v *registry.VM) { v.Power = true })(t.Context(), c, load(t, c)); err != nil {
		t.Error(err)
	}
}

// Only one of two hosts is admitted under a name, until it has given up or was removed.
func TestReserveName(t *testing.T) {
	c, ctx := start(t), t.Context()
	expect := func(peer string, admitted bool) {
		t.Helper()
		if err := c.ReserveName(ctx, "b", peer); (err == nil) != admitted {
			t.Errorf("%s: %v", peer, err)
		}
	}
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	expect("first", true)
	expect("first", true)
	must(c.ReleaseName(ctx, "b", "second"))
	expect("second", false)
	must(c.ReleaseName(ctx, "b", "first"))
	expect("second", true)
	must(join("b", "192.0.2.2")(ctx, c, load(t, c)))
	expect("second", false)
	must(c.SaveTrust(ctx, load(t, c), registry.Trust{}, "b"))
	expect("third", true)
}
