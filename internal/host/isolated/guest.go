// SPDX-License-Identifier: Apache-2.0

package isolated

import (
	"context"
	"errors"
	"io"
	"net"
	"sync/atomic"
	"uuid"

	"tandem/internal/core/checkpoint"
	"tandem/internal/core/replica"
	"tandem/internal/core/vswitch"
	"tandem/internal/core/world"
	"tandem/internal/host"
	"tandem/internal/host/agent"
	"tandem/internal/host/process"
	"tandem/internal/host/site"
	"tandem/internal/host/term"
	"tandem/internal/machine"
	"tandem/internal/machine/event"
)

// Guest is the side that runs the machine.
type Guest struct {
	// Waker must be made before the process is confined.
	Waker  *host.Waker
	Engine *process.Engine

	past    history
	harness *harness
	agent   *agent.Client
	console *term.Hub
	off     atomic.Bool
}

// Saw learns the guest's addresses from a frame that it has sent in its past.
func (g *Guest) Saw(f event.FrameOut) {
	if g.past == nil {
		g.past = history{}
	}
	if vswitch.Check(f.Frame) {
		g.past.add(f)
	}
}

// Serve runs a machine on a Network until the client is done. Its date goes on from where it is.
func (g *Guest) Serve(client, network net.Conn, m *machine.Machine, disks [event.MaxSlots]world.Disk) (err error) {
	var cards []card
	for slot, d := range m.Config().Devices {
		if d.Kind == machine.NetDevice {
			cards = append(cards, card{event.DeviceID(slot), d.MAC})
		}
	}
	if g.harness, err = attach(network, cards, g.past, g.Waker.Wake); err != nil {
		return err
	}
	defer g.harness.neighbour.Close()
	devices, hello := world.Devices{Disks: disks}, greeting{Address: g.harness.address()}
	for _, c := range g.harness.cables {
		devices.Networks[c.slot] = c
	}
	g.agent = agent.New(g.Waker.Wake, func(agent.Kind, string) {})
	defer g.agent.Close()
	g.console = term.NewHub(io.Discard, g.Waker.Wake)
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	_, off := m.Exited()
	g.off.Store(off)
	go func() { defer cancel(); g.answer(ctx, client, hello) }()
	if !off {
		if err := g.run(ctx, m, devices); !errors.Is(err, replica.ErrEnded) {
			return err
		}
	}
	g.off.Store(true)
	<-ctx.Done()
	return nil
}

func (g *Guest) run(ctx context.Context, m *machine.Machine, devices world.Devices) error {
	cfg, clock := replica.DefaultConfig(), host.NewClock()
	cfg.FT.VM = [16]byte{'c', 'o', 'p', 'y'}
	m.BeginGeneration(uuid.New())
	nowhere := site.New(site.Config{Slots: make([]site.Slot, len(m.Config().Devices)), Wake: g.Waker.Wake})
	var past pastClock = slowClock{host: clock}
	if m.Config().Checkpoints {
		cfg, past = cfg.WithCheckpoints(checkpoint.Config{}), &haltingClock{host: clock, freeze: g.Engine.Freeze}
	}
	r, err := replica.NewPrimary(cfg, replica.World{Clock: past, Entropy: host.Entropy{}, Site: nowhere, Terminal: g.console, Agent: g.agent,
		Hardware: g.Engine.Hardware(g.Waker.Wake)}, m, 1, devices)
	if err != nil {
		return err
	}
	_ = g.Engine.Loop(ctx, clock, g.Waker, func() (world.Time, bool) { // its error only says that the client is done
		return past.turn(r.Turn)
	})
	return r.Err()
}
