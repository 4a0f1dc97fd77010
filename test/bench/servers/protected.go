// SPDX-License-Identifier: Apache-2.0

package servers

import (
	"context"
	"fmt"
	"net/netip"
	"time"

	"tandem/internal/base/child"
	"tandem/internal/cli/stage"
	"tandem/internal/host/control"
)

// protectedVM is a primary and its backup, with their disk on a store.
type protectedVM struct {
	vm
	primary *stage.Copy
}

func bootProtected(ctx context.Context, g *stage.Guest, c columnSpec, addr netip.Prefix) (*protectedVM, error) {
	var flags []string
	if c.kind == checkpoints {
		flags = []string{"--checkpoints"}
	}
	s, err := stage.New(ctx, stage.Options{
		Tandem: c.program, Guest: g, Memory: guestMemory, VMs: []string{c.name}, Flags: flags,
		Timeout: 3 * time.Second, // a busy host must not cause a failover
		Bridge:  &stage.Bridge{Name: bridge, Addresses: map[string]netip.Prefix{c.name: addr}},
	})
	if err != nil {
		return nil, err
	}
	primary, err := s.Primary(c.name)
	if err != nil {
		s.Close()
		return nil, err
	}
	p := &protectedVM{primary: primary,
		vm: vm{address: addr, process: primary.Process, thread: primary.PID(), kill: s.Close, log: s.Diagnostics}}
	if err := p.connect(ctx, g); err != nil {
		return nil, err
	}
	if _, err = s.Backup(primary); err == nil {
		err = child.Until(ctx, 2*time.Minute, "the backup is ready", primary.Protected)
	}
	if err != nil {
		defer p.close()
		return nil, fmt.Errorf("%w%s", err, s.Diagnostics())
	}
	return p, nil
}

func (p *protectedVM) usage() (usage, error) {
	u, err := p.vm.usage()
	if err != nil {
		return u, err
	}
	status, err := p.primary.Status()
	if err != nil {
		return u, err
	}
	if status.State != control.Protected { // the figures would be those of another engine
		return u, fmt.Errorf("the VM is no longer protected, its state is %s%s", status.State, p.log())
	}
	if status.Checkpoints != nil {
		u.checkpoints = *status.Checkpoints
	}
	u.steps = status.Step
	u.lag = time.Duration(status.LagSeconds * float64(time.Second))
	u.heldBack = time.Duration((status.WaitTime + status.Slowed) * float64(time.Second))
	return u, nil
}
