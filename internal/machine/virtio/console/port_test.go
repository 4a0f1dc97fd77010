// SPDX-License-Identifier: Apache-2.0

package console_test

import (
	"bytes"
	"slices"
	"testing"

	"tandem/internal/machine/bus"
	"tandem/internal/machine/event"
	"tandem/internal/machine/virtio"
	"tandem/internal/machine/virtio/console"
	"tandem/internal/machine/virtio/internal/virtiotest"
)

// A driver learns of the port and its name, and a program opens it. Bytes then go both ways, until a reset closes it.
func TestPort(t *testing.T) {
	const controlRx, controlTx, portRx, portTx = 2, 3, 4, 5
	var port *console.Port
	g := virtiotest.New(t, func(mem bus.Memory, line bus.Line, emit bus.Emit) bus.Device {
		port = console.NewPort(slot, "name", mem, line, emit, virtio.Quirks{})
		return port
	})
	g.Start(console.FeatureMultiport, 8, 8, 8, 8, 8, 8)
	send := func(queue int, data string) {
		g.Rings[queue].Add(g.Data([]byte(data)))
		g.Rings[queue].Notify()
	}
	expect := func(queue int, want string) {
		t.Helper()
		buf := g.Space(64)
		g.Rings[queue].Add(buf)
		g.Rings[queue].Notify()
		if used := g.Rings[queue].Collect(); len(used) != 1 || string(g.Bytes(buf)[:used[0].Written]) != want {
			t.Fatalf("queue %d has %v, %q; want %q", queue, used, g.Bytes(buf), want)
		}
	}
	send(controlTx, "\xff\xff\xff\xff\x00\x00\x01\x00")
	expect(controlRx, "\x01\x00\x00\x00\x01\x00\x01\x00")
	send(controlTx, "\x01\x00\x00\x00\x03\x00\x01\x00")
	expect(controlRx, "\x01\x00\x00\x00\x07\x00\x01\x00name\x00")
	expect(controlRx, "\x01\x00\x00\x00\x06\x00\x01\x00")
	closed := port.Session()
	send(controlTx, "\x01\x00\x00\x00\x06\x00\x01\x00")
	if closed != 0 || port.Session() == 0 {
		t.Errorf("the session is %d, and %d when the port is open", closed, port.Session())
	}
	if err := port.In(event.ConsoleIn{Device: slot, Data: []byte("question")}); err != nil {
		t.Fatal(err)
	}
	expect(portRx, "question")
	send(portTx, "answer")
	if out := g.Take(); len(out) != 1 || string(out[0].(event.ConsoleOut).Data) != "answer" {
		t.Errorf("the outputs are %v", out)
	}
	if port.Reset(); port.Session() != 0 {
		t.Error("the port is open after a reset")
	}
}

// FreeBSD sends its first message, and waits for the device to take it, before it sets DRIVER_OK.
func TestPortBeforeDriverOK(t *testing.T) {
	const controlTx = 3
	for _, lenient := range []bool{false, true} {
		g := newPort(t, virtio.Quirks{Strict: !lenient})
		g.Prepare(console.FeatureMultiport|virtio.Version1, 8, 8, 8, 8, 8, 8)
		before := g.Load(virtio.RegStatus)
		g.Rings[controlTx].Add(g.Data([]byte("\xff\xff\xff\xff\x00\x00\x01\x00")))
		g.Rings[controlTx].Notify()
		if taken := len(g.Rings[controlTx].Collect()) == 1; taken != lenient || g.Load(virtio.RegStatus) != before {
			t.Errorf("lenient: %v; the message was taken: %v; the status is %#x", lenient, taken, g.Load(virtio.RegStatus))
		}
	}
}

func newPort(t *testing.T, older virtio.Quirks) *virtiotest.Guest {
	return virtiotest.New(t, func(mem bus.Memory, line bus.Line, emit bus.Emit) bus.Device {
		return console.NewPort(slot, "name", mem, line, emit, older)
	})
}

// The driver for Windows, vioserial, sends a program's write as one chain. It leaves in outputs that the log can hold.
func TestPortLongWrite(t *testing.T) {
	const portTx = 5
	data := bytes.Repeat([]byte("answer "), 30_000)
	for _, strict := range []bool{false, true} {
		g := newPort(t, virtio.Quirks{Strict: strict})
		g.Start(console.FeatureMultiport, 8, 8, 8, 8, 8, 64)
		var pages []virtiotest.Buf
		for page := range slices.Chunk(data, 4096) {
			pages = append(pages, g.Data(page))
		}
		g.Rings[portTx].Add(pages...)
		g.Rings[portTx].Notify()
		var got []byte
		for _, o := range g.Take() {
			out := o.(event.ConsoleOut)
			if out.Offset != uint64(len(got)) || len(out.Data) > 64<<10 {
				t.Errorf("an output has %d bytes at %d, after %d bytes", len(out.Data), out.Offset, len(got))
			}
			got = append(got, out.Data...)
		}
		if g.NeedsReset() != strict || bytes.Equal(got, data) == strict {
			t.Errorf("strict: %v; %d bytes were sent; the device has failed: %v", strict, len(got), g.NeedsReset())
		}
	}
}

// One kick sends at most 4 MiB, however long its chains are.
func TestPortKickIsBounded(t *testing.T) {
	const portTx = 5
	g := newPort(t, virtio.Quirks{})
	g.Start(console.FeatureMultiport, 8, 8, 8, 8, 8, 8)
	for range 8 {
		g.Rings[portTx].Add(virtiotest.Buf{Addr: virtiotest.Base, Len: 1 << 20})
	}
	if g.Rings[portTx].Notify(); len(g.Out) != 64 || !g.NeedsReset() {
		t.Errorf("there are %d outputs; the device has failed: %v", len(g.Out), g.NeedsReset())
	}
}
