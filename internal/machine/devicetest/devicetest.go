// SPDX-License-Identifier: Apache-2.0

// Package devicetest is a guest without a CPU, for the tests of the PCI devices that are not virtio devices.
package devicetest

import (
	"bytes"
	"reflect"
	"slices"
	"testing"

	"github.com/google/go-cmp/cmp"
	"github.com/google/go-cmp/cmp/cmpopts"

	"tandem/internal/machine/bus"
	"tandem/internal/machine/event"
	"tandem/internal/machine/state"
)

// Device is the device under test.
type Device interface {
	bus.Device
	Connect(bus.Interrupts)
}

// Guest is RAM at address 0, the interrupts of one PCI function, and the outputs of its device. Its memory is
// shared, as under KVM.
type Guest struct {
	T       testing.TB
	RAM     []byte
	Out     []event.OutputBody
	Raised  bool     // the pin
	MSIX    bool     // is enabled
	Vectors []uint16 // that were sent

	device Device
}

// New returns a guest with so many bytes of RAM.
func New(t testing.TB, ram int) *Guest { return &Guest{T: t, RAM: make([]byte, ram)} }

// Plug connects a device and powers it on.
func (g *Guest) Plug(d Device) {
	g.device = d
	d.Connect(g)
	d.Reset()
}

// Emit is the device's bus.Emit.
func (g *Guest) Emit(o event.OutputBody) { g.Out = append(g.Out, o) }

// Set implements bus.Interrupts.
func (g *Guest) Set(level bool) { g.Raised = level }

// UsesMSIX implements bus.Interrupts.
func (g *Guest) UsesMSIX() bool { return g.MSIX }

// Interrupt implements bus.Interrupts.
func (g *Guest) Interrupt(vector uint16) {
	if g.MSIX {
		g.Vectors = append(g.Vectors, vector)
	}
}

func (g *Guest) has(pa uint64, b []byte) bool {
	return pa <= uint64(len(g.RAM)) && uint64(len(b)) <= uint64(len(g.RAM))-pa
}

// Read implements bus.Memory.
func (g *Guest) Read(pa uint64, b []byte) bool { return g.has(pa, b) && copy(b, g.RAM[pa:]) >= 0 }

// Write implements bus.Memory.
func (g *Guest) Write(pa uint64, b []byte) bool { return g.has(pa, b) && copy(g.RAM[pa:], b) >= 0 }

// Load16 implements bus.SharedMemory.
func (g *Guest) Load16(pa uint64) (uint16, bool) {
	var b [2]byte
	ok := g.Read(pa, b[:])
	return uint16(b[0]) | uint16(b[1])<<8, ok
}

// Store16 implements bus.SharedMemory.
func (g *Guest) Store16(pa uint64, v uint16) bool {
	if pa%2 != 0 {
		g.T.Fatalf("a store of two bytes at %#x is not aligned", pa)
	}
	return g.Write(pa, []byte{byte(v), byte(v >> 8)})
}

// Get reads a register.
func (g *Guest) Get(register uint64) uint32 {
	v, _ := g.device.Load(register, 4)
	return uint32(v)
}

// Put stores pairs of a register and its value.
func (g *Guest) Put(pairs ...uint64) {
	for p := range slices.Chunk(pairs, 2) {
		g.device.Store(p[0], 4, p[1])
	}
}

// MoveTo replaces the device by a new one that gets its state, as after a failover. The two must then have equal
// fields, apart from their links to other objects and the fields that are named as unsaved.
func (g *Guest) MoveTo(twin Device, unsaved ...string) {
	g.T.Helper()
	var saved bytes.Buffer
	g.device.State(state.Saver(&saved))
	loader := state.Loader(bytes.NewReader(saved.Bytes()))
	twin.Connect(g)
	twin.State(loader)
	ignored := func(p cmp.Path) bool {
		f, ok := p.Last().(cmp.StructField)
		return ok && (f.Type().Kind() == reflect.Interface || f.Type().Kind() == reflect.Func || slices.Contains(unsaved, f.Name()))
	}
	// By itself, cmp needs seconds for the data of a large write, and the fuzzer takes that for a hang.
	data := cmp.FilterValues(func(a, b []byte) bool { return len(a)+len(b) > 0 }, cmp.Comparer(bytes.Equal))
	diff := cmp.Diff(g.device, twin, cmp.Exporter(func(reflect.Type) bool { return true }), cmp.FilterPath(ignored, cmp.Ignore()), cmpopts.EquateEmpty(), data)
	if loader.Err() != nil || diff != "" {
		g.T.Fatalf("the restored device has the error %v, and these differences:\n%s", loader.Err(), diff)
	}
	g.device = twin
}

// Drive is a device that makes disk requests.
type Drive interface {
	Pending() []event.DiskRequest
	Done(event.DiskDone) error
}

// Data is what every disk of these tests holds.
func Data(offset, length uint64) []byte {
	b := make([]byte, length)
	for i := range b {
		b[i] = byte((offset + uint64(i)) % 251)
	}
	return b
}

// Answer completes the pending request with an index, and returns that request.
func (g *Guest) Answer(index int, status event.DiskStatus) event.DiskRequest {
	g.T.Helper()
	d, _ := g.device.(Drive)
	q := d.Pending()[index]
	done := event.DiskDone{Device: q.Device, ID: q.ID, Status: status}
	if status == event.DiskOK && q.Op == event.DiskRead {
		done.Data = Data(q.Offset, q.Length)
	}
	if err := d.Done(done); err != nil {
		g.T.Fatal(err)
	}
	return q
}

// Expect checks the oldest pending request, except for its data, and completes it.
func (g *Guest) Expect(op event.DiskOp, offset, length uint64) event.DiskRequest {
	g.T.Helper()
	q := g.Answer(0, event.DiskOK)
	if q.Op != op || q.Offset != offset || q.Length != length {
		g.T.Fatalf("got operation %d on %d bytes at %d, want %d on %d at %d", q.Op, q.Length, q.Offset, op, length, offset)
	}
	return q
}

// CheckRequests takes the outputs, and fails if one is not a request that a disk of a capacity can carry out.
func (g *Guest) CheckRequests(capacity, maxData uint64) {
	g.T.Helper()
	for _, o := range g.Out {
		q, _ := o.(event.DiskRequest)
		if q.Op < event.DiskRead || q.Op > event.DiskWriteZeroes || q.Offset > capacity || q.Length > capacity-q.Offset ||
			q.Op <= event.DiskWrite && q.Length > maxData || q.Op == event.DiskWrite && uint64(len(q.Data)) != q.Length {
			g.T.Fatalf("operation %d on %d bytes at %d, of a disk of %d bytes", q.Op, q.Length, q.Offset, capacity)
		}
	}
	g.Out = nil
}

// Steps cuts a fuzzer's input into at most 100 steps of a size.
func Steps(script []byte, size int) (steps [][]byte) {
	for part := range slices.Chunk(script[:min(len(script), 100*size)], size) {
		steps = append(steps, append(slices.Clone(part), make([]byte, size-len(part))...))
	}
	return steps
}
