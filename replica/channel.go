// SPDX-License-Identifier: Apache-2.0

package replica

import (
	"errors"
	"fmt"

	"tandem/ft"
	"tandem/replay"
	"tandem/world"
)

// Packets of the channel begin with a byte that says what follows: a message of
// package ft, a part of a clone, or the clone's last part behind the Seq of the
// last entry that the machine contains (8 bytes, little-endian), or a part of a disk
// (resync.go), in either direction.
const (
	packetMessage = 0
	packetPart    = 1
	packetLast    = 2
	packetDisk    = 3
)

var codec = ft.Codec{Append: replay.AppendBatch, Read: replay.ReadBatch}

func (r *Replica) sendMessage(m ft.Message) {
	b, err := ft.AppendMessage(append(r.outgoing[:0], packetMessage), m, codec)
	if err != nil {
		r.fail(fmt.Errorf("encode a message for the peer: %w", err))
		return
	}
	r.stats.LogBytes += uint64(len(b))
	r.send(b)
}

// send sends a packet that was made in outgoing, and keeps that unless it has grown much.
func (r *Replica) send(b []byte) {
	r.w.Channel.Send(b)
	if r.outgoing = b; cap(b) > 1<<20 {
		r.outgoing = nil
	}
}

// drainChannel takes in all that arrived, before the detector judges; but only
// one part of a clone, which takes milliseconds. It reports whether it left some.
func (r *Replica) drainChannel() (more bool) {
	if r.w.Channel == nil {
		return false
	}
	for r.done == nil {
		ev, ok := r.w.Channel.Recv()
		if !ok {
			return false
		}
		r.now = r.clock()
		cloned := r.arrived(ev)
		r.act()
		if cloned {
			return true
		}
	}
	return false
}

// arrived takes in an event of the channel, and reports whether it was a part of a clone.
func (r *Replica) arrived(ev world.ChannelEvent) (cloned bool) {
	switch ev.Kind {
	case world.Connected:
		r.key = ft.NewKey(r.w.Channel.Key())
		r.role.connected()
	case world.Packet:
		r.gap, r.heard = (7*r.gap+min(r.now-r.heard, 2*unhurried))/8, r.now
		r.packet(ev.Data)
		return len(ev.Data) > 0 && ev.Data[0] == packetPart
	case world.Disconnected:
		r.disconnected(ev.Err)
	}
	if r.side == nil {
		if ev.Kind == world.Refused {
			r.fail(ev.Err)
		}
		return false
	}
	switch ev.Kind {
	case world.Datagram:
		if h, err := ft.DecodeHeartbeat(ev.Data, r.key); err == nil { // anybody can send one
			r.side.Heartbeat(r.now, h)
		}
	case world.Refused: // the peer was lost already: the detector decides
		r.report(Event{Kind: Trouble, Text: ev.Err.Error()})
	case world.Breath:
		r.side.Breath(r.now)
	case world.Unreachable:
		r.side.Unreachable(r.now)
	}
	return false
}

func (r *Replica) disconnected(err error) {
	if err != nil {
		r.report(Event{Kind: Trouble, Text: "the logging channel closed: " + err.Error()})
	}
	r.role.disconnected()
}

func (r *Replica) packet(b []byte) {
	var err error
	switch {
	case len(b) == 0:
		err = errors.New("an empty packet")
	case b[0] == packetMessage:
		var m ft.Message
		if m, err = ft.DecodeMessage(b[1:], codec); err == nil {
			err = r.role.message(m)
		}
	default:
		err = r.role.packet(b[0], b[1:])
	}
	if err == nil {
		return
	}
	err = fmt.Errorf("the peer sent invalid data: %w", err)
	if r.m == nil {
		r.fail(err)
		return
	}
	// The protocol decides what the end of the channel means.
	r.w.Channel.Hangup()
	r.disconnected(err)
}

func unknownPacket(kind byte) error { return fmt.Errorf("a packet of kind %d", kind) }
