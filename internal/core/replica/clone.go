// SPDX-License-Identifier: Apache-2.0

package replica

import (
	"encoding/binary"
	"fmt"

	"tandem/internal/core/ft"
	"tandem/internal/core/migrate"
	"tandem/internal/core/replica/report"
	"tandem/internal/machine/event"
)

// cloneBacklog is how many bytes of a clone wait for the network at most: the log
// waits behind them.
const cloneBacklog = 8 << 20

// longestRest is how long a guest stands still at a time so that a clone can catch up with it.
const longestRest = 100 * ft.Millisecond

// clone is how the sending of a clone goes (paper §3.1). It shares the goroutine
// with the guest: after each part the guest has its turns.
type clone struct {
	began ft.Time
	due   ft.Time   // of the next part
	seq   event.Seq // that the clone contains, once frozen
	round int       // that was reported
	still ft.Time   // since when the machine stands still for it; 0 if it runs
}

// attach begins to make a follower of whoever connected: first its disks, if it is a backup that has
// disks of its own, then its memory.
func (r *primary) attach(l *line, who ft.Peer) {
	r.now = r.clock()
	if !who.Passive {
		r.stats.ResyncBytes, r.stats.ResyncDone, r.stats.ResyncLeft = 0, 0, 0
		r.ft.ClaimToDismiss(r.anyTracked())
		r.resyncer.resyncing.disks = r.resyncer.newResyncs()
		if r.ft.Backups() > 0 {
			r.pairer.regroupDisks()
			r.ft.ClaimToDismiss(r.anyOwn())
		} else {
			r.gate.doubtful, r.pairing = nil, sharedPairing{}
		}
	}
	var err error
	if len(r.resyncer.resyncing.disks) == 0 {
		err = r.beginClone(who)
	}
	if err == nil {
		l.follower, err = r.ft.Attach(r.now, r.session(), who)
	}
	if err != nil {
		r.endClone()
		r.report(Event{Kind: report.Trouble, Text: "clone: " + err.Error()})
		r.turnAway(l, nil)
		return
	}
	r.cloning = l
	l.follower.Connected(r.now)
}

func (r *primary) beginClone(who ft.Peer) error {
	began := r.now
	r.giveUpSnapshot("a new backup is being created")
	r.archiver.giveUpBase("a new backup is being created")
	if err := r.engine.follow(cloneBegins); err != nil {
		return err
	}
	source, err := migrate.NewSource(r.m)
	if err != nil {
		return err
	}
	if who.Reuses {
		var key migrate.Key
		r.w.Entropy.Fill(key[:])
		if err := source.Compare(key); err != nil {
			source.Close()
			return err
		}
	}
	source.MaySlow = !who.Passive
	r.source, r.clone = source, clone{began: began}
	r.stats.ClonePause, r.stats.CloneTime, r.stats.CloneBytes = 0, 0, 0
	seq, _ := r.engine.Executed()
	r.report(Event{Kind: report.CloneBegan, Seq: seq, Text: fmt.Sprintf("%d MiB of memory", r.m.Config().RAM>>20)})
	r.stood(began)
	return nil
}

// stood notes that the machine stood still since a moment. The making of a part, some
// tenths of a millisecond, is not counted: that is the clone's share of the time.
func (r *primary) stood(since ft.Time) {
	r.stats.ClonePause = max(r.stats.ClonePause, r.clock()-since)
}

// sendClone does what is due for a clone: a part, or the end of the rounds. The
// machine may run afterwards, unless still is set. due is when there is more to do.
func (r *primary) sendClone() (still bool, due ft.Time) {
	defer r.unpark() // writes may have waited for the disks to be sent
	disks := r.resyncer.sendDisks()
	if r.source == nil {
		if len(r.resyncer.resyncing.disks) == 0 || !r.resyncer.resyncing.are((*resync).nearlyDone) {
			return false, disks
		}
		if err := r.beginClone(r.cloning.follower.Peer()); err != nil {
			r.giveUpBackup("clone: " + err.Error())
			return false, ft.Never
		}
	}
	c := &r.clone
	switch {
	case r.cloning.Backlog() >= cloneBacklog && !r.source.Settled():
		c.due = r.now + ft.Millisecond // the network is the slower one
	case r.now < c.due:
	case !r.engine.seesWrites(), r.source.Waits():
		c.due = r.now + ft.Millisecond
	case r.source.Settled() && !r.resyncer.resyncing.are((*resync).nearlyDone), r.source.Frozen() && !r.resyncer.resyncing.are((*resync).gone):
		c.due = r.now + ft.Millisecond // the disks are
	case r.source.Settled() && r.gate.unlogged(): // the new follower could not repeat that read
		c.due = r.now + ft.Millisecond
	case r.source.Settled():
		if err := r.freeze(); err != nil {
			r.giveUpBackup("clone: " + err.Error())
			return false, ft.Never
		}
	default:
		r.sendPart()
		if r.source == nil {
			return false, ft.Never
		}
	}
	if r.source.Saved() >= migrate.MaxSaved && r.cloning.follower.Peer().Passive {
		r.giveUpBackup("a passive follower is dropped, because the guest writes to its memory faster than the clone is sent")
		return false, ft.Never
	}
	// The guest has saved as much as may be, its log has no room, or it writes faster than
	// its pages leave: it waits until some of that has left.
	rests := r.source.Outpaced() && (c.still == 0 || r.now < c.still+longestRest)
	if still = r.source.Saved() >= migrate.MaxSaved || r.ft.Wait() != "" || rests; still && c.still == 0 {
		c.still = r.now
	}
	if c.still != 0 {
		r.stood(c.still)
		if rests && r.cfg.CloneRate > 0 { // that limit holds
			return true, min(c.due, disks, c.still+longestRest)
		}
		c.due = min(c.due, r.now+ft.Millisecond)
	}
	if !still {
		c.still = 0
	}
	return still, min(c.due, disks)
}

// freeze ends the rounds: the present step is that of the clone, and the log is
// kept from here on.
func (r *primary) freeze() error {
	began := r.clock()
	if err := r.engine.follow(cloneFreezes); err != nil {
		return err
	}
	r.collectOutputs()
	if err := r.source.Freeze(); err != nil {
		return err
	}
	r.resyncer.resyncing.freeze()
	var step event.Step
	r.clone.seq, step = r.engine.Executed()
	if err := r.cloning.follower.Begin(r.now, step); err != nil {
		return err
	}
	if r.limit < ft.FullShare { // a clone knows only what its log tells
		r.control(event.CPUShare, uint64(r.limit))
	}
	r.stood(began)
	p := r.source.Progress()
	r.report(Event{Kind: report.CloneFrozen, Seq: r.clone.seq,
		Text: fmt.Sprintf("after %d rounds; %d pages remain to be sent as they were at this step", p.Round+1, p.Pages)})
	return nil
}

// sendPart makes a part and arranges when the next one may follow: the guest has its
// share of the time, and the network no more than its rate.
func (r *primary) sendPart() {
	c := &r.clone
	began := r.clock()
	r.source.Plain = r.cfg.CloneRate == 0 && r.cloning.Backlog() < cloneBacklog*3/4 // the disks alone queue less
	part, ok := r.source.Next()
	b := append(r.outgoing[:0], packetPart)
	if r.source.Ended() {
		b = binary.LittleEndian.AppendUint64(append(b[:0], packetLast), uint64(c.seq))
	}
	if ok {
		r.send(r.cloning, append(b, part...))
		r.resyncer.resyncing.memorySent(len(part))
	}
	r.now = r.clock()
	c.due = r.now
	if !r.idle {
		share := ft.Time(r.cloneShare())
		c.due += (r.now - began) * (1000 - share) / share
	}
	if r.cfg.CloneRate > 0 {
		c.due = max(c.due, began+ft.Time(len(part))*ft.Second/ft.Time(r.cfg.CloneRate))
	}
	r.noteProgress()
	if r.source.Ended() {
		r.stats.Clones++
		r.report(Event{Kind: report.CloneSent, Seq: c.seq, Text: fmt.Sprintf("%d MiB in %.2f s; the guest was paused for %.1f ms",
			r.stats.CloneBytes>>20, float64(r.stats.CloneTime)/float64(ft.Second), float64(r.stats.ClonePause)/float64(ft.Millisecond))})
		r.endClone()
	}
}

// cloneShare is the part of the time that a clone takes from a busy guest: more in
// each round, so that one that writes faster than its pages leave is slowed, and most
// in the last one, behind which the log waits for the backup.
func (r *primary) cloneShare() int {
	const more, most = 100, 900
	if r.source.Frozen() {
		return max(most, r.cfg.CloneShare)
	}
	return max(r.cfg.CloneShare, min(r.cfg.CloneShare+more*r.stats.CloneRound, most))
}

func (r *primary) noteProgress() {
	p := r.source.Progress()
	r.stats.CloneTime = r.now - r.clone.began
	r.stats.CloneBytes, r.stats.CloneRound, r.stats.CloneLeft = uint64(p.Bytes), p.Round, p.Left+p.Written
	if p.Round != r.clone.round {
		r.clone.round = p.Round
		r.report(Event{Kind: report.CloneRound, Text: fmt.Sprintf("round %d: %d pages written meanwhile; %d MiB sent in %.2f s",
			p.Round, p.Pages, p.Bytes>>20, float64(r.stats.CloneTime)/float64(ft.Second))})
	}
}

// endClone gives up what is left of a clone; the machine is as it was.
func (r *primary) endClone() {
	r.resyncer.resyncing.disks, r.cloning = nil, nil
	if r.source != nil {
		_ = r.engine.follow(cloneEnds) // it does not fail
		r.source.Close()
		r.source, r.stats.CloneLeft = nil, 0
	}
}

// session is a number that this VM has not used before.
func (r *leader) session() uint64 {
	var b [8]byte
	r.w.Entropy.Fill(b[:])
	return binary.LittleEndian.Uint64(b[:]) | 1
}
