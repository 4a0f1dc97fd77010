// SPDX-License-Identifier: Apache-2.0

package machines

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"time"

	"tandem/client"
	"tandem/internal/cluster/etcd"
	"tandem/internal/cluster/observe"
	"tandem/internal/cluster/registry"
	"tandem/internal/host/nic"
	"tandem/internal/host/volume"
	"tandem/test/matrix"
)

// Build makes a cluster of a shape. Its servers are a, b and c, and its witness is w.
func (c *Cluster) Build(shape registry.Shape) (err error) {
	for _, name := range []string{"a", "b", "c"}[:shape.Servers()] {
		err = errors.Join(err, c.Add(name, false))
	}
	switch shape {
	case registry.Witnessed:
		err = errors.Join(err, c.Add("w", true))
	case registry.FencedPair:
		err = errors.Join(err, c.ArmDevices())
	}
	c.Sleep(time.Second)
	return errors.Join(err, c.Machines[0].Read(func(ctx context.Context, records *etcd.Client) error {
		s, err := records.Load(ctx)
		if err == nil && s.Shape() != shape {
			err = fmt.Errorf("the simulation can't build the shape %s, and has made %s", shape, s.Shape())
		}
		return err
	}))
}

// Machine returns the machine with a name.
func (c *Cluster) Machine(name string) *Machine {
	return c.Machines[slices.IndexFunc(c.Machines, func(m *Machine) bool { return m.Name == name })]
}

// ArmDevices stores and tests a fence device for each of two servers, as the guide says.
func (c *Cluster) ArmDevices() (err error) {
	a, b := c.Machines[0], c.Machines[1]
	for _, pair := range [][2]*Machine{{b, a}, {a, b}} {
		device := client.FenceDevice{Agent: "fence_apc", Options: map[string]string{"plug": pair[0].Name, "password": "secret"}}
		err = errors.Join(err, pair[1].Ask(func(ctx context.Context, api *client.Client) error {
			return api.SetFenceDevice(ctx, pair[0].Name, device)
		}))
	}
	for _, pair := range [][2]*Machine{{b, a}, {a, b}} {
		host := pair[0].Name
		err = errors.Join(err, pair[1].Ask(func(ctx context.Context, api *client.Client) error {
			return errors.Join(api.ChangeNode(ctx, host, client.NodeChange{Evacuation: new(observe.ForceEvacuate)}),
				TestDevice(ctx, api, host), api.ChangeNode(ctx, host, client.NodeChange{Evacuation: new("")}))
		}))
	}
	c.Sleep(12 * time.Second)
	a.Fenced, b.Fenced = 0, 0
	return err
}

// TestDevice tests the fence device of a server, and waits for the outcome.
func TestDevice(ctx context.Context, api *client.Client, host string) error {
	id := client.NewTaskID()
	if err := api.TestFenceDevice(client.WithTaskID(ctx, id), host); err != nil {
		return err
	}
	for ; ctx.Err() == nil; time.Sleep(time.Second) {
		if t, err := api.Task(ctx, id); err == nil && t.Over() {
			return t.Err()
		}
	}
	return ctx.Err()
}

// FirstAddress is that of the first routed card.
var FirstAddress = netip.MustParseAddr("192.0.2.50")

// NewVM returns the request that creates and starts a VM with the card, the disk and the backups of a setup.
func (c *Cluster) NewVM(name, host string, s matrix.Setup) client.CreateRequest {
	image, err := c.Image()
	c.check(err)
	spec := client.Spec{Image: image, CPUs: 1, Memory: 1 << 28, Host: host, Network: c.network(name, s.Card), Disks: []client.Disk{c.disk(name, s.Disk)}}
	if s.Backups > 1 {
		spec.Backups = s.Backups
	}
	return client.CreateRequest{Name: name, FT: s.Backups > 0, Start: true, Spec: spec}
}

func (c *Cluster) network(vm string, kind nic.Kind) string {
	switch kind {
	case nic.KindNone:
		return "none"
	case nic.KindSwitch:
		return "switch:" + c.switchAddress()
	case nic.KindTap:
		return "tap:" + vm + "0"
	case nic.KindBridge:
		return "tap:" + vm + "0,bridge=br0"
	case nic.KindPrivate:
		return "route:private"
	case nic.KindRouted:
		if c.lastAddress = c.lastAddress.Next(); !c.lastAddress.IsValid() {
			c.lastAddress = FirstAddress
		}
		return "route:" + c.lastAddress.String()
	}
	c.check(fmt.Errorf("there is no stand-in for a card of the kind %s", kind))
	return ""
}

func (c *Cluster) disk(vm string, kind volume.Kind) client.Disk {
	switch kind {
	case volume.KindReplicated:
		return "replicated"
	case volume.KindStore:
		return client.Disk(c.newExport(vm))
	case volume.KindDevice:
		return client.Disk(c.newDevice(vm))
	}
	c.check(fmt.Errorf("there is no stand-in for a disk of the kind %s", kind))
	return ""
}
