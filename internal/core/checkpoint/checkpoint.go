// SPDX-License-Identifier: Apache-2.0

// Package checkpoint makes the log of a machine that can't be replayed, and keeps a copy of the machine from that log.
//
// A guest on the host's processors is not deterministic. So its vCPUs are paused now and then, and what has changed
// since the last pause becomes one group of the log:
//
//	inputs, outputs, marks … │ pages, pages, state │ control entry
//	while the guest runs       the checkpoint        if there is one
//
// Package ft needs no rule for this. A backup applies only whole groups and takes over only after one, and an output
// waits for the acknowledgement of the group with its mark. So nothing leaves before the backup has a state that has
// emitted it. The Step of all entries is 0.
//
// Inputs are logged without their data, so that their Seq tells when they are safe; their effect is in the checkpoint.
// Outputs are logged with their data, because a backup writes to its own disks, and repeats outputs when it takes over.
// An entry that changes the machine's description or resets it follows a checkpoint. Both copies are equal there, so
// both apply it.
//
// A Recorder writes the log, and a Standby is the machine that a replay.Replayer applies it to. Hardware executes the
// guest. It is KVM in the product, and Emulated in the simulator.
//
// # Encoding
//
// The Data of an event.Checkpoint is one S2 block, whose content depends on the part. Numbers are little-endian.
//
//	outputs  each a byte for its kind, and its fields in the order of outputState
//	pages    the changes to each page: see package delta
//	state    a byte, 1 if the rest is XORed with the rest of the last state; then the first page and the
//	         number of pages of the sweep (4 bytes each), their XXH64, and machine.Machine.SaveChanges
//
// # Why does a guest on KVM get a budget of time, and not of pages?
//
// Its written pages are known only at a pause, and their compressed size only after it. The last checkpoint says how
// many bytes the guest makes in a millisecond, and its acknowledgement how many the link carries. A budget of time
// needs nothing from KVM, so the simulator tests the real logic.
package checkpoint

import (
	"bytes"
	"errors"
	"fmt"

	"github.com/klauspost/compress/s2"

	"tandem/internal/core/ft"
	"tandem/internal/machine/event"
)

// Hardware executes a guest's vCPUs beside the loop that calls it. The vCPUs touch the machine's devices only between
// two turns of that loop, while Pause waits for them, and during Unlocked.
type Hardware interface {
	// Tick tells the machine the guest time. That may emit an output.
	Tick(now event.Ticks) error
	// Run hands the vCPUs their interrupts, and lets them run until Pause. If busy is set, they make progress only as
	// long as Run is called.
	Run() (busy bool, err error)
	// Pause stops the vCPUs. Then the machine has their state, and its RAM knows of all pages that they may have
	// written since the last Pause, if those are tracked.
	Pause() error
	// Resume undoes Pause, and does not touch the machine.
	Resume()
	// Stalled reports that the vCPUs have stopped by themselves, such as for a full list of written pages. They go on
	// after a Pause.
	Stalled() bool
	// Unlocked calls work, and lets the vCPUs use the devices meanwhile. So work must not touch the machine, except to
	// read its memory.
	Unlocked(work func())
	// TakeWaited returns how long vCPUs have stood still since its last call, other than from a Pause until Resume is called.
	TakeWaited() ft.Time

	// Track begins to turn the tracking of written pages on or off. That takes a while, in which the vCPUs run.
	Track(on bool)
	// Tracks reports that tracking is on.
	Tracks() bool
	// AwaitTracking waits until Track has taken effect.
	AwaitTracking() error
	// Scratch returns ScratchBytes of memory, which keep their content while tracking is on.
	Scratch() []byte

	// CPUTime is what the vCPUs have used beside the loop.
	CPUTime() ft.Time
	// Share calls work for each part from 0 to parts-1, on the processors that the paused vCPUs leave idle.
	Share(parts int, work func(part int))
}

// A checkpoint is taken at once when maxWritten pages are known to be written, or maxLogged bytes of outputs are in
// its group. Hardware stalls after MaxTracked more pages, and each disk has a bounded amount of data in flight.
const (
	// MaxTracked is how many written pages Hardware may report at one Pause.
	MaxTracked = 80 << 10
	maxWritten = 8 << 10
	maxLogged  = 16 << 20

	// maxPages is the most pages that a backup accepts in one checkpoint.
	maxPages = MaxTracked + 4*maxWritten
	// LogBuffer is the ft.Config.LogBuffer that holds the largest group.
	LogBuffer = 640 << 20

	// partSize is how many bytes make a part of outputs or pages full, before they are compressed.
	partSize = 256 << 10
	// maxPart bounds the content of any part, unless it is the state.
	maxPart  = partSize + 5<<20
	maxState = 12 << 20
)

// ErrInvalid is wrapped by the errors of a checkpoint that no Recorder makes.
var ErrInvalid = errors.New("invalid checkpoint")

// Stats count the checkpoints that a Recorder has taken.
type Stats struct {
	Count        uint64
	Paused       ft.Time // that vCPUs stood still, in sum
	Waited       ft.Time // the part of that outside the pauses: for their threads to wake, for the devices, or for room in a list of written pages
	LongestPause ft.Time
	Rested       ft.Time // that vCPUs stood still beside that, because the link was full
	LinkLimits   bool    // they have done so lately
	Compared     uint64  // pages
	Changed      uint64  // pages
	Bytes        uint64  // of all parts, compressed
	Swept        uint64  // pages whose hash was sent
	WholeMemory  uint64  // checkpoints with a hash of all memory
}

// compressor turns the content of parts into entries.
type compressor struct{ scratch []byte }

func (c *compressor) entry(part event.Part, content []byte) event.Checkpoint {
	c.scratch = s2.Encode(c.scratch[:cap(c.scratch)], content) //nolint:staticcheck // the format of the log and of archives is S2
	return event.Checkpoint{Part: part, Data: bytes.Clone(c.scratch)}
}

// decompress returns the content of a part, in buf if that is large enough.
func decompress(buf []byte, in event.Checkpoint) ([]byte, error) {
	limit := maxPart
	if in.Part == event.StatePart {
		limit = maxState
	}
	n, err := s2.DecodedLen(in.Data)
	if err == nil && n > limit {
		err = fmt.Errorf("%d bytes, the limit is %d", n, limit)
	}
	if err != nil {
		return nil, err
	}
	return s2.Decode(buf[:cap(buf)], in.Data)
}
