// SPDX-License-Identifier: Apache-2.0

package replica

import (
	"slices"
	"testing"

	"tandem/internal/core/vswitch"
	"tandem/internal/core/world"
	"tandem/internal/machine/event"
)

// port holds the frames that have arrived on this host.
type port struct {
	world.Network
	frames []event.Frame
}

func (*port) Send(event.Frame) {}

func (p *port) Recv() (f event.Frame, ok bool) {
	if ok = len(p.frames) > 0; ok {
		f, p.frames = p.frames[0], p.frames[1:]
	}
	return f, ok
}

// The guest's own broadcast does not come back from the old host, and padding hides no duplicate. A unicast
// of the backlog is no duplicate of an equal one that arrives here.
func TestInflow(t *testing.T) {
	frame := func(text string) event.Frame { return event.Frame{Data: []byte(text)} }
	const poll, own, flooded = "\x02guestclient..poll", "\x01.....\x02guest..own", "\x02guestclient..flooded"
	var in inflow
	in.open(&line{}, 0)
	here := &port{frames: []event.Frame{frame(poll), frame(flooded + "\x00\x00")}}
	sending{here, 1, &in}.Send(frame(own))
	in.add(1, frame(poll), 0)
	in.backlog = 0
	in.add(1, frame(own), 0)
	in.add(1, frame(flooded), 0)
	var got []string
	for f, ok := in.next(1, here, 0); ok; f, ok = in.next(1, here, 0) {
		got = append(got, string(f.Data))
	}
	if want := []string{poll, flooded, poll, ""}; !slices.Equal(got, want) {
		t.Errorf("the guest gets %q, want %q", got, want)
	}
}

// A guest that bridges two VLANs still gets the frames of a client whose address it sends with in the other VLAN.
func TestInflowOfBridgingGuest(t *testing.T) {
	frame := []byte("\x02guestclient..poll")
	var in inflow
	in.open(&line{}, 0)
	sending{&port{}, 1, &in}.Send(vswitch.OnVLAN(frame, 20))
	in.add(1, vswitch.OnVLAN(frame, 10), 0)
	if _, ok := in.next(1, &port{}, 0); !ok {
		t.Error("the frame is taken for the guest's own")
	}
}
