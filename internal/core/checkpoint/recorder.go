// SPDX-License-Identifier: Apache-2.0

package checkpoint

import (
	"bytes"
	"cmp"
	"crypto/subtle"
	"errors"
	"fmt"
	"slices"

	"tandem/internal/core/checkpoint/delta"
	"tandem/internal/core/ft"
	"tandem/internal/machine"
	"tandem/internal/machine/event"
	"tandem/internal/machine/state"
)

// Config says when checkpoints are taken.
type Config struct {
	// MaxDelay is the least time between two checkpoints, and so how long an output may wait for the next.
	MaxDelay ft.Time
	// FreeLag is how far a backup may be behind without slowing the guest down. A checkpoint may occupy the link for that long.
	FreeLag ft.Time
	// CompareEvery, unless it is 0, is how often a checkpoint has a hash of all memory.
	CompareEvery ft.Time
}

const (
	// idleEvery is the time between two checkpoints for which nothing waits.
	idleEvery = 100 * ft.Millisecond
	// copyEvery is how often the first clone learns which pages were written.
	copyEvery = 20 * ft.Millisecond
)

// Recorder writes the log of a primary. All inputs go through it, and it collects the outputs.
//
//	no backup ─ BeginClone ─► written pages are tracked ─ FreezeClone ─► checkpoints ─ Unprotect ─► no backup
type Recorder struct {
	cfg  Config
	m    *machine.Machine
	hw   Hardware
	now  func() ft.Time
	sink func(event.Entry)

	seq     event.Seq
	outputs event.Outbox[event.Output]
	tracks  bool
	cache   *delta.Cache
	pages   *pageEncoder // nil while no backup gets checkpoints
	cloning bool         // a clone has pages that are newer than the checkpoints, so no sweep would match

	group     group
	last      event.Seq // the end of the last checkpoint
	began     ft.Time   // its pause
	resumed   ft.Time
	pacer     pacer
	sweeper   *sweeper
	compareAt ft.Time
	stats     Stats

	compressor
	content   bytes.Buffer
	devices   bytes.Buffer // their saved state
	lastState []byte
}

// group is what has been logged since the last checkpoint.
type group struct {
	open       bool
	awaited    bool // something waits for its end
	bytes      int  // of outputs
	frameBytes int
	compressed int // bytes of its parts
}

// NewRecorder returns the Recorder of a machine whose log has come to entry last. sink gets each entry as it is made.
func NewRecorder(cfg Config, m *machine.Machine, hw Hardware, last event.Seq, now func() ft.Time, sink func(event.Entry)) *Recorder {
	return &Recorder{cfg: cfg, m: m, hw: hw, now: now, sink: sink, seq: last, pacer: pacer{rate: assumedRate}}
}

// Executed returns the last entry, and the step of all entries.
func (r *Recorder) Executed() (event.Seq, event.Step) { return r.seq, 0 }

// Outputs takes the outputs that were collected, in order. A later call reuses the slice.
func (r *Recorder) Outputs() []event.Output { return r.outputs.Take() }

// Stats returns the counts so far.
func (r *Recorder) Stats() Stats {
	r.stats.LinkLimits = r.now() < r.pacer.limitsUntil
	return r.stats
}

// Record applies an input and logs it.
func (r *Recorder) Record(in event.Input) error {
	if appliedByAll(in) {
		return r.control(in)
	}
	r.Collect()
	if in.Kind() == event.KindReleased {
		r.log(in, !r.group.open)
		return nil
	}
	if err := r.m.Apply(in); err != nil {
		return err
	}
	r.log(withoutData(in), false)
	r.group.awaited = r.group.awaited || in.Kind() == event.KindControl
	r.Collect()
	if r.pages != nil && r.full() {
		return r.Take(false)
	}
	return nil
}

// appliedByAll reports whether a backup applies an input too. Such an input must not depend on the guest's memory,
// which a new backup may have in a later state.
func appliedByAll(in event.Input) bool {
	c, control := in.(event.Control)
	return control && c.Op != event.PowerButton || in.Kind() == event.KindMedium
}

func withoutData(in event.Input) event.Input {
	switch in := in.(type) {
	case event.Frames:
		return event.Frames{Device: in.Device}
	case event.DiskDone:
		return event.DiskDone{Device: in.Device, ID: in.ID, Status: in.Status}
	case event.Entropy:
		return event.Entropy{Device: in.Device, ID: in.ID}
	case event.ConsoleIn:
		return event.ConsoleIn{Device: in.Device}
	}
	return in
}

// Mark logs an entry that is acknowledged soon, and only once the backups have the machine as it is now.
func (r *Recorder) Mark() {
	r.log(event.Clock{}, false)
	r.Hurry()
}

// Hurry says that something waits for the entries so far.
func (r *Recorder) Hurry() { r.group.awaited = r.group.open }

// log writes an entry. Without checkpoints each is a group of its own.
func (r *Recorder) log(in event.Input, ends bool) {
	r.seq++
	if r.group.open = !ends && r.pages != nil; !r.group.open {
		r.group = group{}
	}
	r.sink(event.Entry{Seq: r.seq, GoLive: !r.group.open, Input: in})
}

// Collect takes and logs what the machine has emitted.
func (r *Recorder) Collect() {
	list := r.takeOutputs()
	if r.pages == nil || len(list) == 0 {
		return
	}
	r.content.Reset()
	c, external := state.Saver(&r.content), false
	for i, o := range list {
		outputState(c, r.trimmed(o.Body))
		q, _ := o.Body.(event.DiskRequest)
		external = external || o.External()
		r.group.awaited = r.group.awaited || o.External() && q.Op != event.DiskFlush // the replica knows whether a flush waits
		if r.content.Len() < partSize && i < len(list)-1 {
			continue
		}
		r.group.bytes += r.content.Len()
		r.logPart(r.entry(event.OutputsPart, r.content.Bytes()), false)
		if r.content.Reset(); external {
			r.log(event.OutputMark{Last: o.ID}, false)
			external = false
		}
	}
}

func (r *Recorder) takeOutputs() []event.Output {
	list := r.m.Outputs()
	for _, o := range list {
		r.outputs.Add(o)
	}
	return list
}

// trimmed leaves out the data of frames beyond maxFrameBytes.
func (r *Recorder) trimmed(o event.OutputBody) event.OutputBody {
	if f, ok := o.(event.FrameOut); ok {
		if r.group.frameBytes += len(f.Frame.Data); r.group.frameBytes > maxFrameBytes {
			return event.FrameOut{Device: f.Device}
		}
	}
	return o
}

func (r *Recorder) logPart(part event.Checkpoint, ends bool) {
	r.stats.Bytes += uint64(len(part.Data))
	r.group.compressed += len(part.Data)
	r.log(part, ends)
}

func (r *Recorder) full() bool {
	return r.m.RAM().Written() >= maxWritten || r.group.bytes >= maxLogged
}

// Due is when Take is to be called. The backups have the log up to entry safe, and outputs wait for them if held is set.
func (r *Recorder) Due(safe event.Seq, held bool) ft.Time {
	switch {
	case r.hw.Stalled(), r.pages != nil && r.full():
		return 0
	case r.pages == nil && r.tracks && r.hw.Tracks():
		return r.resumed + copyEvery
	case r.pages == nil, safe < r.last:
		return ft.Never
	case r.pacer.resting:
		return 0
	case r.group.awaited && held: // the guest has at least half of the time
		return max(r.began+r.cfg.MaxDelay, r.resumed+min(r.resumed-r.began, idleEvery))
	}
	return r.resumed + max(idleEvery, r.cfg.MaxDelay)
}

// Take pauses the vCPUs, and takes a checkpoint if a backup gets those. If resume is set, they go on as soon as they can.
func (r *Recorder) Take(resume bool) error {
	if err := r.pause(); err != nil {
		return err
	}
	if r.m.WantsReset() { // that is no part of the state, so it must be in the same group
		return r.control(event.Control{Op: event.Reset, Arg: event.ByGuest})
	}
	return r.capture(resume, true)
}

func (r *Recorder) pause() error {
	r.began = r.now()
	return r.hw.Pause()
}

// capture logs a checkpoint of a paused machine. Only its memory is needed before the vCPUs resume, because they
// can't touch a device until its state is saved too.
func (r *Recorder) capture(resume, ends bool) error {
	written := r.m.RAM().TakeWritten()
	var all sweep
	if r.pages != nil {
		r.stats.Changed += uint64(r.pages.capture(written, r.hw))
		r.sweeper.correct(written)
		all = r.wholeMemory()
	}
	if r.resumed = r.now(); resume {
		r.hw.Resume()
	}
	if r.Collect(); r.pages == nil {
		return nil
	}
	r.devices.Reset()
	if err := r.m.SaveChanges(&r.devices); err != nil {
		return err
	}
	if r.devices.Len() > maxState-stateHead {
		return fmt.Errorf("the state of the devices has %d bytes, and a checkpoint holds %d", r.devices.Len(), maxState-stateHead)
	}
	var parts []event.Checkpoint
	r.hw.Unlocked(func() { parts = append(r.pages.compress(r.hw), r.statePart(cmp.Or(all, r.sweeper.take()))) })
	size := r.group.compressed
	for i, part := range parts {
		size += len(part.Data)
		r.logPart(part, ends && i == len(parts)-1)
	}
	if r.last = r.seq; !resume {
		r.resumed = r.now()
	}
	r.pacer.sent(flight{end: r.last, bytes: int64(size), sent: r.now()}, r.began, r.resumed)
	r.count(len(written))
	return nil
}

func (r *Recorder) count(compared int) {
	pause, waited := r.resumed-r.began, r.hw.TakeWaited()
	r.stats.Count++
	r.stats.Compared += uint64(compared)
	r.stats.Paused += pause + waited
	r.stats.Waited += waited
	r.stats.LongestPause = max(r.stats.LongestPause, pause)
}

// wholeMemory returns the sweep of all memory if that is due, and otherwise none.
func (r *Recorder) wholeMemory() (all sweep) {
	if r.cloning || r.cfg.CompareEvery == 0 || r.began < r.compareAt {
		return all
	}
	all.count = r.m.RAM().Pages()
	all.hash = all.of(r.m.RAM())
	r.compareAt = r.now() + r.cfg.CompareEvery
	r.stats.WholeMemory++
	return all
}

// stateHead is the size of what a state part has before the state of the devices.
const stateHead = 1 + 4 + 4 + 8

func (r *Recorder) statePart(swept sweep) event.Checkpoint {
	r.stats.Swept += uint64(swept.count)
	r.content.Reset()
	c, relative := state.Saver(&r.content), r.lastState != nil
	c.Bool(&relative)
	swept.state(c)
	r.content.Write(r.devices.Bytes())
	now, before := r.content.Bytes()[1:], r.lastState
	r.lastState = bytes.Clone(now)
	xor(now, before)
	return r.entry(event.StatePart, r.content.Bytes())
}

// Sweep hashes some more memory for the next checkpoint, if that is due. It returns when it is to be called again, or
// after the next checkpoint.
func (r *Recorder) Sweep() ft.Time {
	if r.pages == nil || r.cloning {
		return ft.Never
	}
	if r.now() >= r.sweeper.due() {
		r.hw.Unlocked(func() { r.sweeper.step(r.now) })
	}
	return r.sweeper.due()
}

// xor changes b by with, as far as both go.
func xor(b, with []byte) { subtle.XORBytes(b, b, with) }

// control logs a checkpoint and an input that all copies apply to it. The vCPUs stay paused.
func (r *Recorder) control(in event.Input) error {
	if err := r.pause(); err != nil {
		return err
	}
	if err := r.capture(false, false); err != nil {
		return err
	}
	if err := r.m.Apply(in); err != nil {
		return err
	}
	if written := r.m.RAM().TakeWritten(); r.pages != nil {
		r.pages.cache.Forget(written)
	}
	marked := slices.ContainsFunc(r.takeOutputs(), event.Output.External)
	if r.log(in, !marked); marked {
		r.log(event.OutputMark{Last: r.m.LastOutput()}, true)
	}
	return nil
}

// BeginClone begins to track the pages that the guest writes, so that a clone can send them again. The clone must send
// no page before Hardware.Tracks.
func (r *Recorder) BeginClone() {
	if r.cache == nil {
		r.cache = delta.NewCache(r.m.RAM().Pages(), r.hw.Scratch())
	}
	r.tracks = true
	r.hw.Track(true)
}

// FreezeClone ends the group, and leaves the vCPUs paused at the state that a clone gets. The clone sends its last pages
// while the guest writes to them again. The first checkpoint after EndClone corrects that, because the next ones hold
// whole pages.
func (r *Recorder) FreezeClone() error {
	if err := r.Take(false); err != nil {
		return err
	}
	r.pages, r.lastState, r.cloning = newPageEncoder(r.m.RAM(), r.cache, r.m.Config().Harts), nil, true
	r.sweeper = newSweeper(r.m.RAM())
	r.hw.TakeWaited()
	return nil
}

// EndClone says that no further page of a clone is sent.
func (r *Recorder) EndClone() { r.cloning = false }

// Inherit begins the checkpoints for backups that have the machine as it is.
func (r *Recorder) Inherit() error {
	defer r.EndClone()
	r.BeginClone()
	return errors.Join(r.hw.AwaitTracking(), r.FreezeClone())
}

// Unprotect ends checkpoints and tracking, because no backup is left.
func (r *Recorder) Unprotect() {
	r.tracks, r.pages, r.sweeper, r.group = false, nil, nil, group{}
	r.hw.Track(false)
}
