// SPDX-License-Identifier: Apache-2.0

package replica

import (
	"errors"
	"fmt"
	"slices"

	"tandem/internal/core/ft"
	"tandem/internal/core/replay"
	"tandem/internal/core/replica/report"
	"tandem/internal/core/world"
)

// Packets of the channel begin with a byte that says what follows: a message of
// package ft, a part of a clone, or the clone's last part behind the Seq of the
// last entry that the machine contains (8 bytes, little-endian), or a part of a disk
// (resync.go), in either direction, or the guest's addresses (stations.go), or frames after a
// handover (relay.go), or the tags of the memory that a new backup has already (package migrate),
// or an update of the firewall (firewall.go).
const (
	packetMessage  = 0
	packetPart     = 1
	packetLast     = 2
	packetDisk     = 3
	packetStations = 4
	packetRelay    = 5
	packetTags     = 6
	packetFirewall = 7
)

// The kinds of packets that a program needs in order to stand in for a backup.
const (
	PacketMessage = packetMessage
	PacketLast    = packetLast
)

var codec = ft.Codec{Append: replay.AppendBatch, Read: replay.ReadBatch}

// line is a channel to one peer. A backup has one; a primary has that one, and one for each follower
// that is apart.
type line struct {
	world.Channel
	key       *ft.Key
	follower  *ft.Follower // of a primary; nil while the line has none
	announced bool         // the peer has taken over, and has told the LAN (relay.go)

	shared  uint64  // the announcer's version that it was told
	shareAt ft.Time // before which it is not told again

	mirrored bool // it has been sent the whole firewall
}

// lineOf returns the line that an action of the protocol means, nil if that follower has none.
func (r *Replica) lineOf(f *ft.Follower) *line {
	for _, l := range r.lines {
		if l.follower == f {
			return l
		}
	}
	return nil
}

// releaseLine is for a line whose peer will not be back.
func (r *Replica) releaseLine(l *line) {
	l.follower = nil
	if l.Release(); l != r.lines[0] {
		r.lines = slices.DeleteFunc(slices.Clone(r.lines), func(other *line) bool { return other == l })
	}
}

func (r *Replica) sendMessage(l *line, m ft.Message) {
	b, err := ft.AppendMessage(append(r.outgoing[:0], packetMessage), m, codec)
	if err != nil {
		r.fail(fmt.Errorf("encode a message for the peer: %w", err))
		return
	}
	r.stats.LogBytes += uint64(len(b))
	r.send(l, b)
}

// send sends a packet that was made in outgoing, and keeps that unless it has grown much.
func (r *Replica) send(l *line, b []byte) {
	l.Send(b)
	if r.outgoing = b; cap(b) > 1<<20 {
		r.outgoing = nil
	}
}

// drainChannel takes in all that arrived, before the detector judges; but only
// one part of a clone, which takes milliseconds. It reports whether it left some.
func (r *Replica) drainChannel() (more bool) {
	for _, l := range r.lines {
		for r.done == nil && slices.Contains(r.lines, l) {
			ev, ok := l.Recv()
			if !ok {
				break
			}
			r.now = r.clock()
			cloned := r.arrived(l, ev)
			r.act()
			if cloned {
				return true
			}
			more = more || ev.Kind == world.Joined
		}
	}
	return more
}

// arrived takes in an event of a line, and reports whether it was a part of a clone.
func (r *Replica) arrived(l *line, ev world.ChannelEvent) (cloned bool) {
	if l == r.inflow.line && ev.Kind == world.Connected { // a new backup has taken its place
		r.inflow.line = nil
	}
	if l == r.inflow.line && ev.Kind != world.Joined {
		r.relayed(ev)
		return false
	}
	switch ev.Kind {
	case world.Joined:
		r.lines = append(r.lines, &line{Channel: ev.Channel})
	case world.Connected:
		l.key, l.shared, l.mirrored = ft.NewKey(l.Key()), 0, false
		r.role.connected(l, ev.Peer)
	case world.Packet:
		r.packet(l, ev.Data)
		return len(ev.Data) > 0 && ev.Data[0] == packetPart && r.Role() == ft.RoleBackup
	case world.Disconnected:
		r.disconnected(l, ev.Err)
	case world.Refused:
		if r.side == nil {
			r.fail(ev.Err)
			break
		}
		r.report(Event{Kind: report.Trouble, Text: ev.Err.Error()}) // the peer was lost already: the detector decides
	default:
		if d := r.role.detector(l); d != nil {
			r.sense(d, l, ev)
		}
	}
	return false
}

// detector is the end of a line in the protocol, which is told of signs of life and death.
type detector interface {
	Heartbeat(ft.Time, ft.Heartbeat)
	HostAlive(ft.Time)
	Unreachable(ft.Time)
}

func (r *Replica) sense(d detector, l *line, ev world.ChannelEvent) {
	switch ev.Kind {
	case world.Datagram:
		if h, err := ft.DecodeHeartbeat(ev.Data, l.key); err == nil { // anybody can send one
			d.Heartbeat(r.now, h)
		}
	case world.HostAlive:
		d.HostAlive(r.now)
	case world.Unreachable:
		d.Unreachable(r.now)
	}
}

func (r *Replica) disconnected(l *line, err error) {
	if passive := l.follower != nil && l.follower.Peer().Passive; err != nil && !passive { // a recorder leaves in this way
		r.report(Event{Kind: report.Trouble, Text: "the logging channel closed: " + err.Error()})
	}
	r.role.disconnected(l)
}

func (r *Replica) packet(l *line, b []byte) {
	var err error
	switch {
	case len(b) == 0:
		err = errors.New("an empty packet")
	case b[0] == packetMessage:
		var m ft.Message
		if m, err = ft.DecodeMessage(b[1:], codec); err == nil {
			err = r.role.message(l, m)
		}
	default:
		err = r.role.packet(l, b[0], b[1:])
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
	l.Hangup()
	r.disconnected(l, err)
}

func unknownPacket(kind byte) error { return fmt.Errorf("a packet of kind %d", kind) }
