// SPDX-License-Identifier: Apache-2.0

package machines

import (
	"context"
	"errors"
	"net/netip"

	"tandem/internal/cluster/ocf"
)

// Provider is a World in which address agents can run. Its methods are called with the lock held.
type Provider interface {
	// Call begins a run of an agent, which ends when the channel has its result. ctx ends when the agent's process does.
	Call(ctx context.Context, m *Machine, c ocf.Call) <-chan error
	// DropAddress removes an address from a machine's interfaces.
	DropAddress(*Machine, netip.Addr)
}

// CallAgent runs an address agent.
func (d *daemon) CallAgent(ctx context.Context, c ocf.Call) error {
	p, has := d.world.(Provider)
	if !has {
		return errors.New("the agent is not installed")
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	var result <-chan error
	d.locked(func() {
		if ctx.Err() == nil {
			result = p.Call(ctx, d.machine, c)
		}
	})
	select {
	case err := <-result:
		return err
	case <-ctx.Done():
		return ctx.Err()
	}
}

// DropAddress does nothing for a daemon that was killed.
func (d *daemon) DropAddress(address netip.Addr) error {
	if p, has := d.world.(Provider); has && d.life.Err() == nil {
		d.locked(func() { p.DropAddress(d.machine, address) })
	}
	return nil
}
