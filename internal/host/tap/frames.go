// SPDX-License-Identifier: Apache-2.0

package tap

import (
	"errors"

	"golang.org/x/sys/unix"

	"tandem/internal/core/vswitch"
	"tandem/internal/machine/event"
	"tandem/internal/machine/packet"
)

// Frames wait in a queue in each direction. The system calls at the other end of the queues are
// made by the loop itself, or by the offload thread while that is active.
const (
	maxOutgoing = 1024
	maxIncoming = 256
)

// Recv implements world.Network. Without a frame it makes no system call.
func (t *Tap) Recv() (event.Frame, bool) {
	t.followOffload()
	if t.incoming.Len() == 0 && t.input != nil && t.input.Ready() && !t.receive() {
		t.input.Drained()
	}
	return t.incoming.Pop()
}

// followOffload has the loop watch the device for as long as the loop is the one to read it.
func (t *Tap) followOffload() {
	switch own := t.loop != nil && !t.gone.Load() && !t.loop.Offload().Active(); {
	case own && t.input == nil:
		t.input = t.loop.Input(t.fd)
	case !own && t.input != nil:
		t.input.Close()
		t.input = nil
	}
}

// Send implements world.Network.
func (t *Tap) Send(f event.Frame) {
	if t.outgoing.Full() && t.loop != nil {
		t.transmit()
	}
	if t.loop == nil || !t.outgoing.Push(f) {
		t.dropped.Add(1)
	}
}

// Flush implements world.Network.
func (t *Tap) Flush() {
	t.followOffload()
	if t.outgoing.Len() > 0 && !t.loop.Offload().Active() {
		t.transmit()
	}
}

// exchange is the tap's task on the offload thread.
func (t *Tap) exchange() {
	t.transmit()
	n := 0
	for n < maxIncoming && t.receive() {
		n++
	}
	if n > 0 {
		t.loop.Wake()
	}
}

// receive reads one frame into the queue, and reports whether there was one.
func (t *Tap) receive() bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	for echoes := 0; !t.incoming.Full() && !t.gone.Load(); {
		n, err := unix.Read(t.fd, t.buf)
		switch {
		case err == nil && t.takeEcho(t.buf[:n]):
			if echoes++; echoes == maxIncoming {
				t.loop.Wake() // a flood must not keep the caller here
				return true
			}
		case err == nil:
			if f, ok := t.parse(t.buf[:n]); ok {
				return t.incoming.Push(f)
			}
			t.dropped.Add(1)
		case errors.Is(err, unix.EAGAIN):
			return false
		case !errors.Is(err, unix.EINTR): // the device was deleted: the watcher sees that too
			t.gone.Store(true)
			t.up.Store(false)
		}
	}
	return false
}

// parse copies a frame out of the buffer.
func (t *Tap) parse(b []byte) (f event.Frame, ok bool) {
	if len(b) < headerLen {
		return f, false
	}
	f.Offload = packet.ParseOffload(b)
	if !vswitch.Check(event.Frame{Offload: f.Offload, Data: b[headerLen:]}) {
		return f, false
	}
	f.Data = t.arena.Take(len(b) - headerLen)
	copy(f.Data, b[headerLen:])
	return f, true
}

// transmit writes the frames that are queued now. The kernel takes a frame at once or not at all.
func (t *Tap) transmit() {
	t.mu.Lock()
	defer t.mu.Unlock()
	for range t.outgoing.Len() {
		if f, _ := t.outgoing.Pop(); !vswitch.Check(f) || t.write(f) != nil {
			t.dropped.Add(1)
		}
	}
}

func (t *Tap) write(f event.Frame) error {
	head := packet.AppendOffload(t.buf[:0], f.Offload)
	for {
		if _, err := unix.Writev(t.fd, [][]byte{head, f.Data}); !errors.Is(err, unix.EINTR) {
			return err
		}
	}
}
