// SPDX-License-Identifier: Apache-2.0

package replica

import (
	"bytes"
	"cmp"
	"errors"
	"hash/fnv"

	"tandem/internal/core/ft"
	"tandem/internal/core/replay"
	"tandem/internal/core/vswitch"
	"tandem/internal/core/world"
	"tandem/internal/machine/event"
)

const (
	// backlogWait is how long a new primary leaves its own networks unread, so that older frames reach the guest first.
	backlogWait = 10 * ft.Millisecond
	// floodSkew is how much later a flooded frame may arrive here than by way of the other host.
	floodSkew = 2 * ft.Millisecond
	// inflowTime is how long frames that were passed on are kept.
	inflowTime     = relayLongest + ft.Second
	maxInflowBytes = 16 << 20
	maxRemembered  = 1 << 16 // frames, and senders
)

// inflow merges the frames that the former primary's host passes on with those that arrive here.
type inflow struct {
	line     *line   // of a handover, while it is open
	until    ft.Time // when all this is forgotten; 0 if there is nothing
	backlog  ft.Time // until when the end of the backlog is waited for; 0 once that has come
	caughtUp bool    // it has come, which it may before this copy knows that it has won
	queues   [event.MaxSlots][]event.Frame
	bytes    int

	// A frame that the LAN floods reaches both hosts. tallies finds those by their digests.
	tallies map[uint64]tally
	// A frame that was passed on before horizon has reached this host by now, or never will. settled is what that time was when
	// each network was last found empty. An equal frame after that is one that a client repeats.
	horizon ft.Time
	settled [event.MaxSlots]ft.Time
	// senders are the guest's addresses. What it sends from here reaches the old host too, and must not come back.
	senders map[sender]bool
}

type tally struct {
	lead  int // how often a frame was passed on, less how often it has arrived here
	since ft.Time
}

// sender includes the VLAN, because a bridge in the guest sends in one VLAN with the addresses of clients in another.
type sender struct {
	slot event.DeviceID
	station
}

func senderOf(slot event.DeviceID, f event.Frame) sender {
	return sender{slot, station{vswitch.MAC(f.Data[6:]), vswitch.VLAN(f.Data)}}
}

func (in *inflow) open(l *line, now ft.Time) {
	if in.line, in.until = l, now+inflowTime; !in.caughtUp {
		in.backlog = now + backlogWait
	}
	in.tallies, in.senders = map[uint64]tally{}, map[sender]bool{}
}

// announced tells the former primary that the LAN is learning the new port.
func (in *inflow) announced() {
	if in.line != nil {
		in.line.Send([]byte{packetRelay})
	}
}

// TakeRelayed takes frames that have reached the host of a former primary. A backup keeps them for a moment, in case it takes over.
func (r *Replica) TakeRelayed(batch []byte) error {
	if len(batch) == 0 {
		r.inflow.backlog, r.inflow.caughtUp = 0, true
		return nil
	}
	entries, err := replay.ReadBatch(bytes.Clone(batch))
	if err != nil {
		return err
	}
	in := &r.inflow
	in.until = cmp.Or(in.until, r.clock()+inflowTime)
	for _, e := range entries {
		list, ok := e.Input.(event.Frames)
		if !ok || list.Device >= event.MaxSlots {
			return errors.New("what was passed on is not a list of frames")
		}
		for _, f := range list.Frames {
			in.add(list.Device, f, r.now)
		}
	}
	return nil
}

func (in *inflow) add(slot event.DeviceID, f event.Frame, now ft.Time) {
	if !vswitch.Check(f) || in.bytes >= maxInflowBytes || in.senders[senderOf(slot, f)] {
		return
	}
	// The LAN has sent the backlog's unicasts to the old port alone, so an equal frame here is one that a client repeats.
	if in.backlog != 0 && !isMulticast(f) || in.isFirst(slot, f, 1, now) {
		in.queues[slot], in.bytes = append(in.queues[slot], f), in.bytes+len(f.Data)
	}
}

// isFirst counts a frame that was passed on (1) or has arrived here (-1), and reports whether it has not come the other way already.
func (in *inflow) isFirst(slot event.DeviceID, f event.Frame, way int, now ft.Time) bool {
	if in.tallies == nil || f.Offload.GSOType != 0 {
		return true
	}
	// A sender on one of the hosts leaves its checksum and its padding to the wire.
	h := fnv.New64a()
	h.Write([]byte{byte(slot)})
	vswitch.Segment(event.Frame{Offload: f.Offload, Data: bytes.Clone(f.Data)}, func(b []byte) { h.Write(bytes.TrimRight(b, "\x00")) })
	t, known := in.tallies[h.Sum64()]
	if !known || t.lead > 0 && t.since < in.settled[slot] {
		t = tally{since: now}
	}
	if known || len(in.tallies) < maxRemembered {
		in.tallies[h.Sum64()] = tally{t.lead + way, t.since}
	}
	return t.lead*way >= 0
}

// next returns the next frame for the guest. Its data is empty if it was a duplicate.
func (in *inflow) next(slot event.DeviceID, n world.Network, now ft.Time) (event.Frame, bool) {
	if q := in.queues[slot]; len(q) > 0 {
		in.queues[slot], in.bytes = q[1:], in.bytes-len(q[0].Data)
		return q[0], true
	}
	if now < in.backlog {
		return event.Frame{}, false
	}
	f, ok := n.Recv()
	if !ok {
		in.settled[slot] = in.horizon
	} else if !in.isFirst(slot, f, -1, now) {
		f.Data = nil
	}
	return f, ok
}

// sending is a network that notes the senders for an inflow.
type sending struct {
	world.Network
	slot event.DeviceID
	in   *inflow
}

// Send implements world.Network.
func (s sending) Send(f event.Frame) {
	if s.in.line != nil && len(s.in.senders) < maxRemembered && vswitch.Check(f) {
		s.in.senders[senderOf(s.slot, f)] = true
	}
	s.Network.Send(f)
}

// relayed takes an event of the line to the former primary.
func (r *Replica) relayed(ev world.ChannelEvent) {
	switch batch, is := bytes.CutPrefix(ev.Data, []byte{packetRelay}); {
	case ev.Kind == world.Disconnected:
		r.endRelay()
	case ev.Kind != world.Packet || !is:
	case r.TakeRelayed(batch) != nil:
		r.endRelay()
	}
}

// endRelay frees the line for a new backup.
func (r *Replica) endRelay() {
	if l := r.inflow.line; l != nil {
		l.Hangup()
		l.Release()
	}
	r.inflow.line, r.inflow.backlog, r.inflow.horizon = nil, 0, r.now-relayQuiet/2
}

// expireInflow forgets an inflow whose time is over, and otherwise returns when to look again.
func (r *Replica) expireInflow() ft.Time {
	switch in := &r.inflow; {
	case r.now < in.backlog:
		return in.backlog
	case r.now < in.until:
		return in.until
	case in.until != 0:
		r.endRelay()
		*in = inflow{}
	}
	return ft.Never
}
