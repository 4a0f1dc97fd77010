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
	// inflowTime is how long frames that were passed on are kept.
	inflowTime     = relayLongest + ft.Second
	maxInflowBytes = 16 << 20
	maxRemembered  = 1 << 16 // frames, and senders
)

// inflow merges the frames that the former primary's host passes on with those that arrive here.
type inflow struct {
	line    *line   // of a handover, while it is open
	until   ft.Time // when all this is forgotten; 0 if there is nothing
	backlog ft.Time // until when the end of the backlog is waited for; 0 once that has come
	queues  [event.MaxSlots][]event.Frame
	bytes   int

	// A frame that the LAN floods reaches both hosts. lead counts, by digest, how often it was passed on, less how often it has arrived here.
	lead map[uint64]int
	// senders are the guest's addresses. What it sends from here reaches the old host too, and must not come back.
	senders map[sender]bool
}

type sender struct {
	slot event.DeviceID
	mac  vswitch.MAC
}

func (in *inflow) open(l *line, now ft.Time) {
	in.line, in.until, in.backlog = l, now+inflowTime, now+backlogWait
	in.lead, in.senders = map[uint64]int{}, map[sender]bool{}
}

// TakeRelayed takes frames that have reached the host of a former primary. A backup keeps them for a moment, in case it takes over.
func (r *Replica) TakeRelayed(batch []byte) error {
	if len(batch) == 0 {
		r.inflow.backlog = 0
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
			in.add(list.Device, f)
		}
	}
	return nil
}

func (in *inflow) add(slot event.DeviceID, f event.Frame) {
	if !vswitch.Check(f) || in.bytes >= maxInflowBytes || in.senders[sender{slot, vswitch.MAC(f.Data[6:])}] {
		return
	}
	// The LAN has sent the backlog's unicasts to the old port alone, so an equal frame here is one that a client repeats.
	if in.backlog != 0 && !isMulticast(f) || in.isFirst(slot, f, 1) {
		in.queues[slot], in.bytes = append(in.queues[slot], f), in.bytes+len(f.Data)
	}
}

// isFirst counts a frame that was passed on (1) or has arrived here (-1), and reports whether it has not come the other way already.
func (in *inflow) isFirst(slot event.DeviceID, f event.Frame, way int) bool {
	if in.lead == nil || f.Offload.GSOType != 0 {
		return true
	}
	// A sender on one of the hosts leaves its checksum and its padding to the wire.
	h := fnv.New64a()
	h.Write([]byte{byte(slot)})
	vswitch.Segment(event.Frame{Offload: f.Offload, Data: bytes.Clone(f.Data)}, func(b []byte) { h.Write(bytes.TrimRight(b, "\x00")) })
	lead, known := in.lead[h.Sum64()]
	if known || len(in.lead) < maxRemembered {
		in.lead[h.Sum64()] = lead + way
	}
	return lead*way >= 0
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
	if ok && !in.isFirst(slot, f, -1) {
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
		s.in.senders[sender{s.slot, vswitch.MAC(f.Data[6:])}] = true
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
	r.inflow.line, r.inflow.backlog = nil, 0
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
