// SPDX-License-Identifier: Apache-2.0

package replay

import (
	"slices"

	"tandem/internal/machine/event"
)

// AppendRelayed encodes up to 64 frames of one network for replica.Replica.TakeRelayed. It leaves out those that no log could carry.
func AppendRelayed(b []byte, slot event.DeviceID, frames []event.Frame) []byte {
	frames = slices.DeleteFunc(slices.Clone(frames), func(f event.Frame) bool { return len(f.Data) == 0 || !Loggable(f) })
	with, err := AppendBatch(b, []event.Entry{{Seq: 1, Input: event.Frames{Device: slot, Frames: frames}}})
	if err != nil || len(frames) == 0 {
		return b
	}
	return with
}

// Loggable reports whether an entry can carry a frame.
func Loggable(f event.Frame) bool {
	switch f.Offload.GSOType {
	case 0, 1, 4, 0x81, 0x84:
		return f.Offload.Flags <= 3 && len(f.Data) <= MaxFrame
	}
	return false
}
