// SPDX-License-Identifier: Apache-2.0

package rewind

import (
	"bufio"
	"cmp"
	"errors"
	"fmt"
	"io"
	"math"
	"os"
	"strings"
	"syscall"

	"github.com/klauspost/compress/zstd"

	"tandem/internal/core/checkpoint"
	"tandem/internal/core/replay"
	"tandem/internal/host/isolated"
	"tandem/internal/machine"
	"tandem/internal/machine/event"
)

// replayer is the state of a Replay.
type replayer struct {
	Task
	Result
	*replay.Replayer
	m       *machine.Machine
	disks   disks
	output  io.Writer
	job     io.ReadWriter
	guest   *isolated.Guest // for a copy
	watcher *watcher        // for versions
	settled bool            // it has seen the last of them

	input     event.Input    // of the entry that is being applied, with its data
	recording *replay.Writer // once it has begun
	err       error          // of a disk or the recording
}

// Replay does a task in a process that a Job has started. restore builds the machine. Only a copy needs the fields of guest.
func Replay(t Task, guest *isolated.Guest, restore func(*replay.Snapshot) (*machine.Machine, error)) Result {
	output, job := bufio.NewWriter(os.NewFile(outputFD, "output")), os.NewFile(needsFD, "job")
	r := &replayer{Task: t, output: output, job: job, guest: guest}
	if t.Goal == ForFiles {
		return r.serveFiles()
	}
	if t.Goal == ForVersions {
		r.watcher = &watcher{chunks: io.NewSectionReader(r.extra(), 0, math.MaxInt64), second: t.Since}
	}
	for i, slot := range t.Slots {
		r.disks.slots[slot] = &disk{slot, os.NewFile(uintptr(firstDiskFD+i), fmt.Sprint("disk ", slot)), job, map[uint64]bool{}}
	}
	if t.Goal == ForLook {
		for i, slot := range t.Slots {
			r.Disks[slot] = t.Sizes[i]
		}
		return Result{State: stateOf(r.searched(), t.Path)}
	}
	if err := cmp.Or(r.run(restore), output.Flush()); err != nil {
		r.Error, _, _ = strings.Cut(err.Error(), "\n")
		r.Full = errors.Is(err, syscall.ENOSPC)
		r.Diverged = errors.As(err, new(*replay.Divergence))
	}
	return r.Result
}

func (r *replayer) extra() *os.File { return os.NewFile(uintptr(firstDiskFD+len(r.Slots)), "extra") }

func (r *replayer) run(restore func(*replay.Snapshot) (*machine.Machine, error)) error {
	in, err := replay.NewReader(bufio.NewReaderSize(os.Stdin, 1<<20))
	if err == nil && in.Snapshot() == nil {
		err = replay.ErrNotRecording
	}
	if err == nil {
		r.m, err = restore(in.Snapshot())
	}
	if err == nil {
		err = r.begin(in.Snapshot().Seq)
	}
	for err == nil && !r.settled {
		if seq, _ := r.Executed(); r.Goal == ForRecording && r.recording == nil && seq >= r.From {
			err = r.beginRecording()
			continue
		}
		var e event.Entry
		if e, err = in.Next(); errors.Is(err, io.EOF) {
			return r.finish()
		} else if err == nil {
			err = r.apply(e)
		}
	}
	return err
}

func (r *replayer) begin(last event.Seq) error {
	var m replay.Machine = r.m
	switch checkpoints := r.m.Config().Checkpoints; {
	case checkpoints && r.Goal == ForRecording:
		return errors.New(replay.NotOnKVM)
	case checkpoints:
		m = checkpoint.NewStandby(r.m)
	default:
		r.disks.reads = map[request][]byte{}
	}
	r.Replayer, r.Checked = replay.NewReplayer(m, last, r.m.LastOutput()), last
	r.Ready, r.Applied = r.ready, r.applied
	for _, q := range r.m.PendingDisk() {
		r.err = cmp.Or(r.err, r.disks.do(q))
	}
	return r.err
}

func (r *replayer) apply(e event.Entry) error {
	if r.watcher != nil {
		if err := r.watch(e.Seq); err != nil {
			return err
		}
	}
	err := r.Feed(e)
	for wait := replay.WaitBudget; err == nil && r.err == nil && wait == replay.WaitBudget; r.takeOutputs() {
		wait, err = r.Advance(^event.Step(0))
	}
	return cmp.Or(r.err, err)
}

func (r *replayer) takeOutputs() {
	for _, o := range r.Outputs() {
		if q, ok := o.Body.(event.DiskRequest); ok && r.err == nil {
			r.err = r.disks.do(q)
		} else if f, ok := o.Body.(event.FrameOut); ok {
			r.guest.Saw(f)
		}
	}
}

func (r *replayer) ready(e event.Entry) (event.Input, bool) {
	r.input = e.Input
	if done, ok := e.Input.(event.DiskDone); ok {
		r.takeOutputs()
		r.input = r.disks.complete(done)
	}
	return r.input, r.err == nil
}

func (r *replayer) applied(e event.Entry) {
	if part, ok := e.Input.(event.Checkpoint); ok && part.Part == event.StatePart || e.Input.Kind() == event.KindHash {
		r.Checks, r.Checked = r.Checks+1, e.Seq
	}
	if e.Input = r.input; r.recording != nil {
		r.err = cmp.Or(r.err, r.recording.Append(e))
	}
}

func (r *replayer) beginRecording() (err error) {
	seq, step := r.Executed()
	if r.recording, err = replay.NewSnapshotWriter(r.output, seq, step); err != nil {
		return err
	}
	return writeSnapshot(r.recording, compress, r.m.Save)
}

// devices notes the sizes that the machine's disks have now, and calls searched.
func (r *replayer) devices() []*io.SectionReader {
	for slot, d := range r.m.Config().Devices {
		if d.Kind == machine.DiskDevice && r.disks.slots[slot] != nil {
			r.Disks[slot] = d.Capacity
		}
	}
	return r.searched()
}

// searched returns the disks on which a path is looked for, by slot. The other slots have empty ones.
func (r *replayer) searched() (devices []*io.SectionReader) {
	for slot, size := range r.Disks {
		var disk io.ReaderAt = r.disks.slots[slot]
		if r.Goal == ForFiles {
			disk = fetchedDisk{event.DeviceID(slot), r.job}
		}
		if r.Disk != nil && *r.Disk != slot {
			size = 0
		}
		devices = append(devices, io.NewSectionReader(disk, 0, int64(size)))
	}
	return devices
}

// finish makes what the task is for, at the end of the log.
func (r *replayer) finish() error {
	_, r.Off = r.m.Exited()
	r.Variables = r.m.Variables()
	switch r.devices(); {
	case r.Goal == ForVersions:
		return r.look()
	case r.Goal == ForCopy:
		return r.runCopy()
	case r.Goal == ForSnapshot && !r.Off:
		return compress(r.output, r.m.Save)
	case r.Goal == ForRecording:
		return r.recording.Close()
	}
	return nil
}

// compress writes a machine's snapshot as snapshots and recordings store it.
func compress(to io.Writer, write func(io.Writer) error) error {
	zip, err := zstd.NewWriter(to, zstd.WithEncoderLevel(zstd.SpeedFastest), zstd.WithEncoderConcurrency(1))
	if err != nil {
		return err
	}
	return cmp.Or(write(zip), zip.Close())
}

// writeSnapshot writes the snapshot with which a recording begins.
func writeSnapshot(w *replay.Writer, pack func(io.Writer, func(io.Writer) error) error, write func(io.Writer) error) error {
	if err := pack(snapshotWriter{w}, write); err != nil {
		return err
	}
	return w.EndSnapshot()
}

type snapshotWriter struct{ w *replay.Writer }

func (s snapshotWriter) Write(b []byte) (int, error) { return len(b), s.w.WriteSnapshot(b) }
