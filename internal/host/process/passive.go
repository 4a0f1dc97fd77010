// SPDX-License-Identifier: Apache-2.0

package process

import (
	"cmp"
	"context"
	"errors"
	"log/slog"

	"tandem/internal/base/certs"
	"tandem/internal/core/ft"
	"tandem/internal/core/replica"
	"tandem/internal/core/replica/report"
	"tandem/internal/core/world"
	"tandem/internal/host"
	"tandem/internal/host/confine"
	"tandem/internal/host/control/server"
	"tandem/internal/host/link"
	"tandem/internal/machine"
	"tandem/internal/machine/event"
)

// Passive is a passive follower of a VM: it gets a clone and executes the log, but never takes over, and
// no output waits for it.
type Passive struct {
	Name   string // of the VM
	TLS    string // directory with the certificates of its replicas
	Dial   string // HOST:PORT of the primary
	Owner  string // its name in the primary's status; made if empty
	Engine *Engine

	Events, Control string // files; without Events they go to standard error

	// Loaded is given the clone, which contains the entries up to seq. Applied is given each further
	// entry when the machine has applied it. Both run on the follower's loop, and an error ends it.
	Loaded  func(m *machine.Machine, seq event.Seq) error
	Applied func(event.Entry) error
	// Turned, if set, is called after each turn of the loop, and returns when it must be called again.
	Turned func(now world.Time) (next world.Time, err error)

	// Confine, if set, takes from the process what it will not need again.
	Confine func(confine.Needs) error
	Log     *slog.Logger

	lostPrimary bool // the primary has left it, or fallen silent
}

// Run follows the VM. It returns nil when the VM has ended or ctx is done.
func (p *Passive) Run(ctx context.Context) (err error) {
	c := &running{Copy: Copy{VM: VM{Name: p.Name}, Replica: replica.DefaultConfig(), Engine: p.Engine, Control: p.Control}, clock: host.NewClock()}
	defer c.close()
	if c.waker, err = host.NewWaker(); err != nil {
		return err
	}
	c.tls = link.Config{Log: p.Log, Name: cmp.Or(p.Owner, newOwner()), Passive: true}
	if c.tls.Certificate, c.tls.Peers, err = certs.Load(p.TLS, certs.Replica); err != nil {
		return err
	}
	events, err := server.OpenLog(p.Events)
	if err != nil {
		return err
	}
	c.closers = append(c.closers, events)
	if p.Control != "" {
		if c.control, err = server.Listen(p.Control, c.waker.Wake, nil); err != nil {
			return err
		}
		c.closers = append(c.closers, c.control)
	}
	l, err := link.Dial(p.Dial, c.tls, c.waker)
	if err != nil {
		return err
	}
	defer l.Close()
	c.world = replica.World{Clock: c.clock, Quiet: c.waker.Quiet, Entropy: host.Entropy{}, RAM: c.newRAM,
		Engine: func(m *machine.Machine) error { return c.Engine.Use(m, c.memory) }}
	c.connect(l)
	cfg := c.Replica
	cfg.FT.VM, cfg.FT.Machine = vmID(p.Name), machine.Version
	cfg.Loaded, cfg.Sink = p.Loaded, p.Applied
	cfg.Report = func(e replica.Event) {
		p.lostPrimary = p.lostPrimary || e.Kind == report.StateChanged && (e.Cause == ft.PrimaryLost || e.Cause == ft.HandedOver)
		events.Report(e)
	}
	r, err := replica.NewPassive(cfg, c.world)
	if err == nil && p.Confine != nil {
		err = p.Confine(p.needs(c.waker))
	}
	if err != nil {
		return err
	}
	var failed error
	err = host.Run(ctx, c.clock, c.waker, func() (world.Time, bool) {
		c.control.Serve(r)
		next, done := r.Turn()
		if done || p.Turned == nil {
			return next, done
		}
		var again world.Time
		again, failed = p.Turned(c.clock.Now())
		return min(next, again), failed != nil
	})
	if err = cmp.Or(r.Err(), failed, err); errors.Is(err, replica.ErrEnded) || r.Err() == nil && ctx.Err() != nil {
		return nil
	}
	return err
}

func (p *Passive) needs(w *host.Waker) confine.Needs {
	n := p.Engine.Needs()
	n.Also(w.Needs())
	n.Address(p.Dial)
	return n
}
