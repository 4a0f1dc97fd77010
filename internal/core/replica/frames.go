// SPDX-License-Identifier: Apache-2.0

package replica

import (
	"tandem/internal/core/drops"
	"tandem/internal/core/firewall"
	"tandem/internal/core/ft"
	"tandem/internal/core/replay"
	"tandem/internal/core/vswitch"
	"tandem/internal/core/world"
	"tandem/internal/machine"
	"tandem/internal/machine/event"
	"tandem/internal/machine/packet"
	"tandem/internal/machine/virtio/net"
)

// Bounds of what a network can bring in one turn.
const (
	maxFramesPerEntry = 64        // and read from a network at once
	maxFrameBytes     = 256 << 10 // read at once: about what a driver's buffers take
	maxSegments       = 1400      // of a frame: 64 KiB at Linux' smallest segment, 48 bytes
	maxFitted         = 4096      // frames
)

// receiver is the part of a primary that takes frames from the networks.
type receiver struct {
	receiverNeeds
	m        *machine.Machine
	ft       *ft.Primary
	networks *[event.MaxSlots]world.Network
	inflow   *inflow
	firewall *firewall.Firewall
	dropped  *drops.Counter

	moreFrames bool          // a network may hold more than one turn took
	arriving   []event.Frame // the buffer in which takeFrames collects them
	received   []received    // frames not known to be in the backup's log, in order
	blocked    uint32        // slots whose networks may hold frames, which the drivers had no room for
}

// followLink reports to the guest that the cable was plugged in or pulled.
func (r *receiver) followLink(slot event.DeviceID, n world.Network) {
	if up := n.Up() && !r.m.Unplugged(slot); up != r.m.LinkUp(slot) {
		r.wake(true)
		r.record(event.Control{Op: event.Link, Arg: event.LinkArg(slot, up)})
	}
}

// takeFrames hands on what the guest's driver has room for. The rest stays with the
// network, whose queue is longer than the device's and drops later.
func (r *receiver) takeFrames(slot event.DeviceID, n world.Network, now ft.Time) {
	if r.m.FramesWait(slot) {
		r.blocked |= 1 << slot
		return
	}
	frames, size := r.arriving[:0], 0
	for len(frames) < maxFramesPerEntry && size < maxFrameBytes {
		f, ok := r.inflow.next(slot, n, now)
		if !ok {
			break
		}
		size += len(f.Data)
		frames = append(frames, f)
	}
	r.moreFrames = r.moreFrames || len(frames) == maxFramesPerEntry || size >= maxFrameBytes
	admits := func(frame []byte) bool { return r.firewall.Admits(slot, frame, now, r.dropped) }
	mark, fitted := n.Mark(), fit(r.m.Offloads(slot), frames, admits)
	clear(frames)
	r.arriving = frames
	for frames = fitted; len(frames) > 0; {
		n := min(len(frames), maxFramesPerEntry)
		r.wake(true)
		r.record(event.Frames{Device: slot, Frames: frames[:n:n]})
		frames = frames[n:]
	}
	if size > 0 {
		seq, _ := r.executed()
		r.received = append(r.received, received{slot, mark, seq})
	}
}

// unblocked reports whether a driver has made room for frames that may wait.
func (r *receiver) unblocked() bool {
	for slot := event.DeviceID(0); r.blocked>>slot != 0; slot++ {
		if r.blocked>>slot&1 != 0 && !r.m.FramesWait(slot) {
			return true
		}
	}
	return false
}

// received says which entry was the last when frames up to a mark were taken.
type received struct {
	slot event.DeviceID
	mark uint64
	seq  event.Seq
}

// tellLogged lets networks forget the frames that a backup has in its log.
func (r *receiver) tellLogged() {
	if len(r.received) == 0 {
		return
	}
	safe, n := r.ft.Logged(), 0
	for n < len(r.received) && r.received[n].seq <= safe {
		if d := r.networks[r.received[n].slot]; d != nil {
			d.Logged(r.received[n].mark)
		}
		n++
	}
	r.received = append(r.received[:0], r.received[n:]...)
}

// fit prepares received frames for the offloads that a driver has agreed to. Without any, it gets whole frames with their
// checksums. Frames that the log can't carry, and more segments than any driver has room for, are dropped, as networks do.
// admits judges each frame as the guest would get it, because a sender's offload can rewrite any header.
func fit(o net.Offloads, frames []event.Frame, admits func([]byte) bool) []event.Frame {
	out := make([]event.Frame, 0, len(frames))
	add := func(f event.Frame) {
		if admits(f.Data) {
			out = append(out, f)
		}
	}
	for _, f := range frames {
		if len(f.Data) == 0 || !replay.Loggable(f) || len(out) >= maxFitted {
			continue
		}
		kind, partial := f.Offload.GSOType, f.Offload.Flags&packet.NeedsChecksum != 0
		large := kind != packet.GSONone
		takesWhole := o.CSum && (kind == packet.GSOTCPv4 && o.TSO4 || kind == packet.GSOTCPv6 && o.TSO6)
		switch {
		case takesWhole && partial, !large && (o.CSum || !partial):
			add(f)
		case takesWhole: // The server's card has merged it, and the guest's card would drop it as it is.
			if f, ok := vswitch.Partial(f); ok {
				add(f)
			}
		case !large || len(f.Data) <= maxSegments*int(f.Offload.GSOSize):
			vswitch.Segment(f, func(b []byte) { add(event.Frame{Data: b}) })
		}
	}
	return out
}
