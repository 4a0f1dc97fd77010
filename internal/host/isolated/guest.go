// SPDX-License-Identifier: Apache-2.0

package isolated

import (
	"context"
	"errors"
	"io"
	"net"
	"net/netip"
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
	"tandem/internal/services/netswitch"
)

// Guest is the side that runs the machine.
type Guest struct {
	// Waker must be made before the process is confined.
	Waker  *host.Waker
	Engine *process.Engine

	seen      [event.MaxSlots]netip.Addr
	neighbour *netswitch.Neighbour // nil without a network card
	agent     *agent.Client
	console   *term.Hub
	off       atomic.Bool
}

// Saw learns the guest's address from a frame that it has sent in its past. ARP counts most, because a router sends from any address.
func (g *Guest) Saw(f event.FrameOut) {
	b := f.Frame.Data
	if ip, ok := vswitch.SourceIPv4(b); ok && vswitch.VLAN(b) == 0 && (vswitch.IsARP(b) || !g.seen[f.Device].IsValid()) {
		g.seen[f.Device] = netip.AddrFrom4(ip)
	}
}

// Serve runs a machine until the client is done. Its date goes on from where it is.
func (g *Guest) Serve(client net.Conn, m *machine.Machine, disks [event.MaxSlots]world.Disk) (err error) {
	devices, hello := world.Devices{Disks: disks}, greeting{}
	for slot, d := range m.Config().Devices {
		if d.Kind != machine.NetDevice {
			continue
		}
		c := &cable{frames: make(chan event.Frame, maxFrames), wake: g.Waker.Wake}
		if devices.Networks[slot] = c; g.neighbour == nil {
			if g.neighbour, err = netswitch.NewNeighbour(d.MAC, c.emit); err != nil {
				return err
			}
			c.neighbour, hello.Address = g.neighbour, g.seen[slot]
		}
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

// maxFrames is how many frames may wait for the guest.
const maxFrames = 256

// cable is a world.Network that leads to the neighbour, or nowhere.
type cable struct {
	neighbour *netswitch.Neighbour
	frames    chan event.Frame
	wake      func()
}

func (c *cable) emit(f event.Frame) {
	select {
	case c.frames <- f:
		c.wake()
	default:
	}
}

func (c *cable) Send(f event.Frame) {
	if c.neighbour != nil {
		c.neighbour.Take(f.Data)
	}
}

func (c *cable) Recv() (f event.Frame, ok bool) {
	select {
	case f, ok = <-c.frames:
	default:
	}
	return f, ok
}

func (*cable) Flush()        {}
func (*cable) Mark() uint64  { return 0 }
func (*cable) Logged(uint64) {}
func (*cable) Up() bool      { return true }
func (*cable) Fenced() bool  { return false }
func (*cable) Close() error  { return nil }
