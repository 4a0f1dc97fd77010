// SPDX-License-Identifier: Apache-2.0

package records

import (
	"context"
	"errors"
	"slices"
	"time"

	"tandem/client"
	"tandem/internal/cluster/api"
	"tandem/internal/cluster/controller"
	"tandem/internal/cluster/etcd"
	"tandem/internal/cluster/node/local"
	"tandem/internal/cluster/observe"
	"tandem/internal/cluster/registry"
)

// VMHosts lists the members that are not witnesses, this host first.
func (rc *Records) VMHosts(s *registry.Snapshot) (hosts []client.Node) {
	for _, h := range s.Nodes {
		switch {
		case h.Witness:
		case h.Name == rc.Self():
			hosts = slices.Insert(hosts, 0, h)
		default:
			hosts = append(hosts, h)
		}
	}
	return hosts
}

// PeersUp lists the other hosts that run VMs and have a heartbeat.
func (rc *Records) PeersUp(s *registry.Snapshot) []client.Node {
	return slices.DeleteFunc(rc.VMHosts(s), func(h client.Node) bool {
		_, up := s.Alive[h.Name]
		return !up || h.Name == rc.Self()
	})
}

// Silent reports whether an error means that etcd has not answered.
func Silent(err error) bool { return errors.Is(err, etcd.ErrSilent) }

// SnapshotPeers are the other hosts that can hold snapshots.
func (rc *Records) SnapshotPeers(s *registry.Snapshot) []client.Node {
	return slices.DeleteFunc(slices.Clone(s.Nodes), func(h client.Node) bool { return h.Name == rc.Self() || h.Witness })
}

// Retry calls do with the current records until it succeeds, is refused, or ctx ends. Between two calls it waits for a
// change of the records, or for a second.
func (rc *Records) Retry(ctx context.Context, do func(*etcd.Client, *registry.Snapshot) error) error {
	changed, stop := controller.Listen(&rc.Changed)
	defer stop()
	for {
		c, s, err := rc.Load(ctx)
		if err == nil {
			err = do(c, s)
		}
		if err == nil || errors.Is(err, ErrForgotten) || errors.As(err, new(client.Failure)) || ctx.Err() != nil {
			return err
		}
		select {
		case <-ctx.Done():
			return err
		case <-changed:
		case <-controller.Next(time.Second):
		}
	}
}

// Change changes the record of a VM at an operator's request, and tries again after a conflict.
func (rc *Records) Change(ctx context.Context, vm string, do func(*registry.VM)) (v registry.VM, err error) {
	err = rc.Retry(ctx, func(c *etcd.Client, s *registry.Snapshot) error {
		var exists bool
		if v, exists = s.VM(vm); !exists {
			return api.NotFound("VM", vm)
		}
		v.Revision++
		v.Told = time.Now().Unix()
		do(&v)
		return c.SaveVM(ctx, s, v)
	})
	return v, err
}

// DropPendingStart withdraws a start that was asked for while a VM was running. It would take effect when the guest powers off.
func (rc *Records) DropPendingStart(ctx context.Context, vm string) error {
	ctx, cancel := context.WithTimeout(ctx, local.FindTime)
	defer cancel()
	return rc.Retry(ctx, func(c *etcd.Client, s *registry.Snapshot) error {
		v, exists := s.VM(vm)
		if started := s.States[vm].Revision; exists && v.Asked > started && observe.IsThere(observe.InstanceOf(s, v).Primary) {
			v.Revision, v.Asked = v.Revision+1, started
			return c.SaveVM(ctx, s, v)
		}
		return nil
	})
}

// ErrForgotten ends a Retry whose work is no longer wanted.
var ErrForgotten = errors.New("the VM was deleted, or another operation is filling its disks")

// StoredFlash returns the flash of a VM that is off, or nil if it has none.
func (rc *Records) StoredFlash(ctx context.Context, vm string) ([]byte, error) {
	c, err := rc.Connected()
	if err != nil {
		return nil, err
	}
	packed, err := c.Variables(ctx, vm)
	if err != nil {
		return nil, err
	}
	return packed.Flash()
}

// DiskHost returns a host that can read all disks of a VM that is off. It prefers this host.
func (rc *Records) DiskHost(s *registry.Snapshot, v registry.VM) (string, error) {
	hosts := observe.UpHosts(s, observe.CurrentHosts(s, v))
	switch {
	case len(v.Spec.ReplicatedDisks()) == 0 || slices.Contains(hosts, rc.Self()):
		return rc.Self(), nil
	case len(hosts) == 0:
		return "", api.Refuse("%s: %s", v.Name, observe.WhereDisksAre(s, v))
	}
	return hosts[0], nil
}

// Load returns a copy of the view, after a read of one key has shown that it is current.
func (rc *Records) Load(ctx context.Context) (*etcd.Client, *registry.Snapshot, error) {
	return rc.read(ctx, (*etcd.Client).Load)
}

// Current is Load for a caller that changes no part of the records. They are shared, so they need not be decoded again.
func (rc *Records) Current(ctx context.Context) (*registry.Snapshot, error) {
	_, s, err := rc.read(ctx, (*etcd.Client).Current)
	return s, err
}

func (rc *Records) read(ctx context.Context, get func(*etcd.Client, context.Context) (*registry.Snapshot, error)) (*etcd.Client, *registry.Snapshot, error) {
	c, err := rc.Connected()
	if err != nil {
		return nil, nil, err
	}
	s, err := get(c, ctx)
	if err != nil {
		rc.mu.Lock()
		defer rc.mu.Unlock()
		err = rc.votes.Explain(err)
	}
	return c, s, err
}

// LoadVM is Load for a request about one VM, which must exist.
func (rc *Records) LoadVM(ctx context.Context, name string) (c *etcd.Client, s *registry.Snapshot, v registry.VM, err error) {
	if c, s, err = rc.Load(ctx); err != nil {
		return c, s, v, err
	}
	v, ok := s.VM(name)
	if !ok {
		err = api.NotFound("VM", name)
	}
	return c, s, v, err
}

// CurrentVM is LoadVM for a caller that only reads, and so can share the records.
func (rc *Records) CurrentVM(ctx context.Context, name string) (*registry.Snapshot, registry.VM, error) {
	s, err := rc.Current(ctx)
	if err != nil {
		return nil, registry.VM{}, err
	}
	v, exists := s.VM(name)
	if !exists {
		return nil, v, api.NotFound("VM", name)
	}
	return s, v, nil
}
