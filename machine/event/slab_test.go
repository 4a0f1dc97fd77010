// SPDX-License-Identifier: Apache-2.0

package event

import (
	"bytes"
	"runtime"
	"testing"
)

// Values from a slab are what Go's own conversion gives, also after a garbage collection, and share allocations.
func TestSlab(t *testing.T) {
	var frames Slab[OutputBody, FrameOut]
	var marks Slab[Input, OutputMark]
	var bodies []OutputBody
	for i := range 3 * slabSize {
		bodies = append(bodies, frames.Box(FrameOut{Device: DeviceID(i), Frame: Frame{Data: bytes.Repeat([]byte{byte(i)}, 100)}}))
		if mark := (OutputMark{Last: OutputID(1000 + i)}); marks.Box(mark) != Input(mark) {
			t.Fatalf("mark %d differs", i)
		}
		runtime.GC()
	}
	for i, body := range bodies {
		if f, ok := body.(FrameOut); !ok || f.Device != DeviceID(i) || bytes.Count(f.Frame.Data, []byte{byte(i)}) != 100 {
			t.Fatalf("frame %d is %+v", i, body)
		}
	}
	allocations := testing.AllocsPerRun(10, func() {
		for i := range slabSize {
			bodies[i] = frames.Box(FrameOut{Device: DeviceID(i)})
		}
	})
	if allocations != 1 {
		t.Errorf("%d values take %v allocations", slabSize, allocations)
	}
}
