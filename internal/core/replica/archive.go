// SPDX-License-Identifier: Apache-2.0

package replica

import (
	"slices"

	"tandem/internal/core/ft"
	"tandem/internal/core/history"
	"tandem/internal/machine"
	"tandem/internal/machine/event"
	"tandem/internal/machine/packet"
)

// restEvery is how often a primary that makes no entries tells the archive so.
const restEvery = ft.Second

// archiver keeps a copy's recent log for the VM's archive (package history). It outlives a failover, and is
// nil while the VM has no archive.
type archiver struct {
	*Replica
	log *history.Log

	pending   []event.DiskRequest // writes, and reads whose data must stay in the log; without their data
	uncertain ft.Slots            // where a replay may not know what the disk holds, as after a failed write
	repaired  ft.Slots            // likewise, until a base is stored that was fixed after the repair
	drives    ft.Slots            // that hold a disk
	offered   []event.Frame       // of the entry that is being made

	arrivals []arrival // of entries that a backup has not applied yet
	epoch    ft.Time   // the Unix time at which the replica's clock read 0
	ran      ft.Time   // of Stats.Ran, what the log knows
	safe     event.Seq // no failover can discard the entries up to here
	restAt   ft.Time
	base     base
	mark     baseMark

	pieces     []piece
	unreadable []Place // sectors that were, at some time
}

// arrival says when a backup received the entries up to last. No client has seen their effects before that.
type arrival struct {
	last event.Seq
	at   ft.Time
}

// pollArchive takes the daemon's messages.
func (r *Replica) pollArchive() {
	for r.w.Archive != nil {
		m, ok := r.w.Archive.Recv()
		switch a := r.archiver; {
		case !ok:
			return
		case m.Kind == history.Follow && a == nil:
			r.archiver = &archiver{Replica: r, ran: r.stats.Ran}
		case a == nil:
		case m.Kind == history.Stop:
			a.giveUpBase("")
			r.archiver = nil
		default:
			a.obey(m)
		}
	}
}

func (a *archiver) obey(m history.Message) {
	switch p, leads := a.role.(*primary); {
	case m.Kind == history.Cancel:
		a.giveUpBase("")
	case m.Kind == history.Follow:
		if a.log != nil {
			a.log.Resend()
		}
	case m.Kind == history.Changes && leads:
		a.tellChanges(m)
	case m.Kind == history.Named && leads:
		a.nameBase(m)
	case m.Kind == history.Forget && a.log != nil:
		a.log.Forget(m.Seq)
	case m.Kind == history.Read && leads:
		a.readAhead(m)
	case m.Kind == history.Take && leads:
		a.giveUpBase("")
		a.base = base{primary: p, request: m}
	}
}

// begin starts the log after an entry.
func (a *archiver) begin(last event.Seq) {
	a.log = history.NewLog(last, kindOf(a.m).archiveBuffer)
	a.setClock()
	a.findPending()
	for slot, d := range a.m.Config().Devices {
		if isDisk(d) {
			a.drives = a.drives.With(event.DeviceID(slot))
		}
	}
}

// findPending learns the requests that this copy has not seen begin, or that are about to be issued again. Such a read
// may overtake a later write, unlike in a replay.
func (a *archiver) findPending() {
	if a == nil || a.log == nil {
		return
	}
	a.pending = a.m.PendingDisk()
	for i := range a.pending {
		a.pending[i].Data = nil
	}
}

func (a *archiver) setClock() { a.epoch = ft.Time(a.w.Clock.Wall()) - a.clock() }

func (a *archiver) millis(t ft.Time) history.Millis {
	return history.Millis((a.epoch + t) / ft.Millisecond)
}

// received notes entries that a backup has got.
func (a *archiver) received(entries []event.Entry) {
	if a != nil && len(entries) > 0 {
		a.arrivals = append(a.arrivals, arrival{entries[len(entries)-1].Seq, a.now})
	}
}

// logged takes an entry that the machine has applied.
func (a *archiver) logged(e event.Entry) {
	if a == nil {
		return
	}
	if a.log == nil {
		a.begin(e.Seq)
		return
	}
	switch in := e.Input.(type) {
	case event.DiskDone:
		e.Input = a.completed(in)
	case event.Medium:
		a.changedMedium(in)
	case event.Control:
		a.resized(in)
	case event.Frames:
		a.receives(in)
	}
	for len(a.arrivals) > 0 && a.arrivals[0].last < e.Seq {
		a.arrivals = a.arrivals[1:]
	}
	at := a.now
	if len(a.arrivals) > 0 {
		at = a.arrivals[0].at
	}
	a.log.Append(e, a.millis(at))
	a.base.logged(e)
}

// offer sees an input before a primary applies it, because the entry of a machine with checkpoints lacks the frames.
func (a *archiver) offer(in event.Input) {
	if frames, is := in.(event.Frames); is && a != nil {
		a.offered = frames.Frames
	}
}

func (a *archiver) receives(in event.Frames) {
	if len(in.Frames) == 0 {
		in.Frames = a.offered
	}
	if a.offered = nil; len(in.Frames) == 0 {
		a.log.Receives(event.Frame{})
	}
	for _, f := range in.Frames {
		a.log.Receives(f)
	}
}

// completed returns a completion as the archive keeps it: without the data that a replay finds on its own disk.
func (a *archiver) completed(done event.DiskDone) event.DiskDone {
	i := slices.IndexFunc(a.pending, func(q event.DiskRequest) bool { return q.Device == done.Device && q.ID == done.ID })
	if i < 0 {
		if len(done.Data) > 0 && a.drives.Has(done.Device) && !(a.uncertain | a.repaired).Has(done.Device) {
			done.FromDisk, done.Data = true, nil
		}
		return done
	}
	if q := a.pending[i]; q.Changes() {
		a.log.Wrote(history.ExtentOf(q.Device, q.Offset, q.Length))
		if done.Status != event.DiskOK {
			a.uncertain = a.uncertain.With(q.Device)
		}
	}
	a.pending = slices.Delete(a.pending, i, i+1)
	return done
}

// changedMedium sees a disk come, move or go. No base has the content of one that comes.
func (a *archiver) changedMedium(m event.Medium) {
	a.giveUpBase("a disk was attached, moved or detached")
	switch has := a.m.Config().Devices[m.Device].Kind == machine.DiskDevice && m.Capacity > 0; {
	case has && !a.drives.Has(m.Device):
		a.drives = a.drives.With(m.Device)
		a.log.Wrote(history.ExtentOf(m.Device, 0, m.Capacity))
		a.log.Break()
	case !has:
		a.drives &^= ft.Slots(0).With(m.Device)
	}
}

// resized sees a disk grow. The new part of a shared one may hold anything.
func (a *archiver) resized(c event.Control) {
	if slot, size := event.Resized(c.Arg); c.Op == event.Resize && !a.m.Config().Devices[slot].Disk.Own() {
		a.uncertain = a.uncertain.With(slot)
		a.log.Wrote(history.ExtentOf(slot, 0, size))
	}
}

// emitted sees an output of the machine.
func (a *archiver) emitted(o event.OutputBody) {
	if a == nil || a.log == nil {
		return
	}
	switch o := o.(type) {
	case event.DiskRequest:
		if o.Data = nil; o.Changes() {
			a.pending = append(a.pending, o)
			a.log.Wrote(history.ExtentOf(o.Device, o.Offset, o.Length))
		} else if a.mayLack(o) {
			a.pending = append(a.pending, o)
		}
	case event.FrameOut:
		if a.log.Sent(o.Frame); !onlyAnswersProbe(o.Frame.Data) {
			a.log.Urge()
		}
	}
}

// onlyAnswersProbe reports whether a frame is ARP or ICMP, which even an idle guest sends all the time.
func onlyAnswersProbe(frame []byte) bool {
	p, isIP := packet.InFrame(frame)
	return isIP && (p.Protocol == packet.ICMP || p.Protocol == packet.ICMPv6) || packet.Type(frame) == packet.TypeARP
}

// archiveRepair sees a write to the primary's disk that is not the guest's, and that no replay repeats.
func (r *leader) archiveRepair(q event.DiskRequest) {
	if a := r.archiver; a != nil && a.log != nil {
		a.log.Wrote(history.ExtentOf(q.Device, q.Offset, q.Length))
		a.repaired, a.mark.lacks = a.repaired.With(q.Device), a.mark.lacks.With(q.Device)
	}
}

// unlogged notes that the machine has changed in a way that no entry describes.
func (a *archiver) unlogged() {
	if a != nil && a.log != nil {
		a.giveUpBase("the VM has booted another kernel, or got other disks")
		a.log.Break()
	}
}

// diverged notes that this copy continues with a machine and with disks that may differ from the log.
func (a *archiver) diverged() {
	if a == nil || a.log == nil {
		return
	}
	a.log.Break()
	for slot, d := range a.m.Config().Devices {
		a.log.Wrote(history.ExtentOf(event.DeviceID(slot), 0, d.Capacity))
	}
}

// send hands the daemon the chunks that no failover can discard, and returns when there will be more.
func (a *archiver) send() (due ft.Time) {
	if a == nil || a.log == nil {
		return ft.Never
	}
	a.log.Ran(uint64(a.stats.Ran - a.ran))
	a.ran = a.stats.Ran
	p, leads := a.role.(*primary)
	resting := a.now >= a.restAt
	if resting {
		a.restAt = a.now + restEvery
		a.setClock()
	}
	if !leads {
		return ft.Never
	}
	now := a.millis(a.now)
	a.safe, a.arrivals = max(a.safe, p.ft.Durable()), nil
	if a.log.CloseBy(now); a.done != nil {
		a.log.Close(now + 1)
	} else if resting && a.safe == a.log.Last() {
		a.log.Rest(now)
	}
	for a.log.Waiting() && (a.done != nil || a.w.Archive.Room()) {
		k, ok := a.log.Next(a.safe)
		if !ok {
			break
		}
		a.w.Archive.Send(history.Message{Kind: history.Entries, Data: k.Append(nil)})
	}
	if end := a.log.Due(); end != 0 {
		return ft.Time(end)*ft.Millisecond - a.epoch
	}
	return a.restAt
}
