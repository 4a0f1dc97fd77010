// SPDX-License-Identifier: Apache-2.0

package ft

import (
	"errors"
	"fmt"

	"tandem/internal/machine/event"
)

// # Why is the maximum lag configurable?
//
// Shared hosts slow down at different moments, so a pair that may drift further apart loses less speed. But a failover
// takes as long as the lag. Batching delays do not count as lag, and neither does time in which the primary was
// stopped, or each stop would cause the next. The primary is slowed from 30 % of the maximum and almost stopped at 50
// %. A gentler slope gains little, and causes more full stops, which clients notice.

// Follower is what a Primary has for one reader of its log, a backup or a passive follower: the
// channel, its place in the log, and its lease.
//
//	primary                                        backup
//	Attach: Syncing      ── Hello ──►              Connected
//	the machine is       ◄── Hello ──
//	copied while it runs
//	Begin: the snapshot  ── Begin ──►
//	                     ── Entries … ──►
//	                     ◄── Ready ──              Loaded: the snapshot is there
//	the lag is small: holds outputs,
//	Record Released, Activate(e)
//	opened               ── Entries ──►            Replaying: may claim e
//	Protected            ◄── Ack ──
//	Append, Hold         ── Entries, at once ──►
//	Release              ◄── Ack ──
//
// Its state is Syncing, Protected, Following if it is passive and ready, Rejoining while a primary
// that has taken over waits for it, Claiming from its loss until a claim has dropped it, and then Halted.
type Follower struct {
	side
	p    *Primary
	who  Peer
	log  window
	flow flow
	told told

	takeover *Takeover // until it has rejoined
	proposed Timers    // until it has confirmed them

	begun bool     // the log is kept
	start struct { // of the log: the place at Begin
		seq    event.Seq
		step   event.Step
		output event.OutputID // the last one that was held then
	}
	ready    bool      // it has loaded its snapshot
	readyAt  event.Seq // the last entry then
	reads    Slots     // it reads these disks itself
	holding  bool      // outputs wait for it, from before Activate is recorded
	activate event.Seq // the entry Activate, once it is recorded
	opened   bool      // it has been sent, or a claim named this backup
	parting  bool      // it is being dismissed, for the reason why: see Detach
	why      string
	dismiss  event.Seq // the entry Dismiss, once it is recorded
	blocked  bool      // it has no room for what waits
	wanted   bool      // MayEmit lacked a younger echo

	stamp    Time     // newest that was sent
	asked    Time     // newest that is echoed at once, until it is
	lease    Time     // from the newest echo: outputs may leave before this
	trip     Time     // smoothed, from a stamp to its echo
	room     int      // of its buffer
	peer     Progress // that it has reported
	progress detector // of entries asked of it and not executed
}

// Attach begins to make a backup or a passive follower of a peer. The session is any number
// but 0 that this VM has not used before.
func (p *Primary) Attach(now Time, session uint64, who Peer) (*Follower, error) {
	if session == 0 {
		return nil, fmt.Errorf("attach a backup without a session: %w", ErrState)
	}
	if err := p.Admits(who); err != nil {
		return nil, err
	}
	const why = "a backup was attached"
	for _, b := range p.followers {
		if !b.holding && !who.Passive { // no flush has waited for it, and now it is one of several: see mayJoin
			b.readyAt = p.seq
		}
	}
	f := p.add(now, who, session)
	f.become(Syncing, "it was attached")
	p.settle(now, why)
	return f, nil
}

func (p *Primary) add(now Time, who Peer, session uint64) *Follower {
	f := &Follower{side: newSide(now, p.base, RolePrimary), p: p, who: who, flow: flow{share: FullShare}, progress: detector{last: now}}
	f.to, f.session, f.state, f.told = f, session, Solo, told{epoch: p.owned}
	p.followers = append(p.followers, f)
	if !who.Passive {
		p.backups++
	}
	return f
}

func (f *Follower) become(to State, why string) {
	c := FollowerChanged{Follower: f, From: f.state, To: to, Why: why}
	if to == Claiming {
		c.Cause, c.Silence = BackupLost, f.p.silence
	}
	f.do(c)
	f.state = to
}

// Peer returns who it is.
func (f *Follower) Peer() Peer { return f.who }

// Status returns its state and the figures that concern it.
func (f *Follower) Status() Status {
	return Status{State: f.state, Epoch: f.p.owned, Share: f.flow.share, Lag: f.lag(), Trip: f.trip, LogBytes: f.log.bytes(),
		Last: f.p.seq, Sent: f.log.sent.seq, Acked: f.log.acked.seq, Backup: f.peer}
}

// Begin is called with the machine at the step of the snapshot that the follower will
// load, between two groups. The log is kept from there on.
func (f *Follower) Begin(now Time, step event.Step) error {
	p := f.p
	if f.state != Syncing || f.begun || step < p.step {
		return fmt.Errorf("begin the log of a backup in state %s at step %d: %w", f.state, step, ErrState)
	}
	f.begun, p.step = true, step
	f.start.seq, f.start.step, f.start.output = p.seq, step, p.out.last
	if p.log == nil {
		p.log = newJournal(p.seq)
	}
	f.log = newWindow(p.log)
	f.progress = detector{last: now}
	if f.up {
		f.send(Begin{Seq: p.seq, Step: step})
	}
	return nil
}

// Detach gives the follower up. One that could go on by itself is told by an entry,
// and is forgotten once that is acknowledged (rule 10 of the package comment).
// If it can't be told the claim decides.
func (f *Follower) Detach(now Time, why string) error {
	switch {
	case !f.paired() || f.p.leaving || f.parting:
		return fmt.Errorf("detach the backup in state %s: %w", f.state, ErrState)
	case !f.opened || !f.agreed:
		f.lost(now, why)
	default:
		f.parting, f.why = true, why
		f.do(Record{[]event.Input{event.Control{Op: event.Dismiss, Arg: uint64(f.p.owned + 1)}}})
	}
	return nil
}

// Drop gives the follower up without waiting for its answer, because it holds the primary back.
// It halts if it hears of that in time, and otherwise the claim decides.
func (f *Follower) Drop(now Time, why string) {
	if f.paired() {
		f.bye(Bye{Why: Dismissed, Text: why})
		f.lost(now, why)
	}
}

// Stops reports whether the machine must wait because this follower lags or has no room for the log.
func (f *Follower) Stops() bool { return f.flow.stopped || f.blocked && f.holding }

// HandOver makes a protected backup the primary: the machine stops, the backup
// executes the rest of the log and claims. If it dies before it has claimed, this
// side claims and goes on; otherwise this side loses and halts.
func (f *Follower) HandOver(now Time) error {
	p := f.p
	if f.state != Protected || p.leaving || f.parting || !p.Steady() {
		return fmt.Errorf("hand over in state %s: %w", p.state, ErrState)
	}
	p.successor, p.leaving = f, true
	if p.out.count > 0 { // or the backup would send those outputs again
		f.do(Record{[]event.Input{p.out.note()}})
	}
	f.do(Record{[]event.Input{event.Control{Op: event.Switch, Arg: uint64(p.owned + 1)}}})
	return nil
}

// limit is the entry up to which this follower lets outputs leave now.
func (f *Follower) limit(now Time) event.Seq {
	switch {
	case !f.holding:
		return f.p.seq // it can't claim
	case f.paired() && !f.p.leaving && now < f.lease:
		return f.log.acked.group
	}
	return 0
}

// logged is the entry up to which the log is safe, as far as this follower is concerned.
func (f *Follower) logged() event.Seq {
	switch {
	case !f.holding:
		return f.p.seq
	case f.paired():
		return f.log.acked.group
	}
	return 0
}

// executes reports whether this is a backup that may be executing the log.
func (f *Follower) executes() bool { return f.ready && !f.who.Passive }

// stale reports whether outputs, or what MayEmit was asked for, wait for nothing but a younger
// echo.
func (f *Follower) stale(now Time) bool {
	queue := f.p.out.queue
	return f.paired() && f.agreed && f.holding && now >= f.lease &&
		(f.wanted || len(queue) > 0 && queue[0].Mark <= f.log.acked.group)
}

// ping asks for a younger echo, if none can be on its way. Of an idle guest there is nothing
// to say: where heartbeats don't come through, the question and its answer are the signs of
// life.
func (f *Follower) ping(now Time) {
	if f.stale(now) && now >= f.stamp+f.cfg.BeatEvery || now >= f.pingAt() {
		f.askForEcho(now)
	}
}

// pingAt is when the follower has been silent for long enough, and nothing was asked.
func (f *Follower) pingAt() Time {
	if !f.paired() || !f.agreed || !f.ready {
		return Never
	}
	return max(f.stamp, f.life.last-f.life.silence) + f.patient()
}

// Heartbeat hands over an authentic heartbeat of the follower's. One that hears none of ours
// gets its answer over the channel too.
func (f *Follower) Heartbeat(now Time, h Heartbeat) {
	if f.heartbeat(now, h) && f.agreed && f.ready {
		f.askForEcho(now)
	}
}

// Connected reports a channel to the follower, at first or in place of a broken one.
func (f *Follower) Connected(now Time) {
	if !f.paired() {
		f.do(Hangup{f})
		return
	}
	if f.takeover != nil {
		f.send(*f.takeover)
	}
	f.connected(now, f.start.seq, f.start.step)
	if f.begun && !f.met && f.takeover == nil {
		f.send(Begin{Seq: f.start.seq, Step: f.start.step})
	}
}

// Disconnected reports that the channel is broken, after all that came through it
// was handed over.
func (f *Follower) Disconnected(now Time) {
	if f.up = false; !f.paired() {
		return
	}
	if !f.opened {
		f.lost(now, "the logging channel broke")
		return
	}
	f.disconnected(now)
	f.judge(now)
}

// Unreachable reports that the follower's UDP port does not exist.
func (f *Follower) Unreachable(now Time) {
	if f.paired() {
		f.life.unreachable = true
		f.judge(now)
	}
}

// Receive hands over a message, as it came from the channel.
func (f *Follower) Receive(now Time, m Message) {
	if !f.paired() || !f.up {
		return
	}
	if h, ok := m.(Hello); ok && f.met && !f.agreed && h.Session == 0 {
		// A new backup, before it is known whether the old one is lost.
		f.bye(Bye{Why: Occupied, Text: "the primary already has a backup, or is waiting for it to reconnect"})
		return
	}
	f.Heard(now)
	var err error
	switch m := m.(type) {
	case Hello:
		err = f.greet(now, m)
	case Timers:
		err = f.confirmTimers(m)
	case Ready:
		err = f.loaded(now, m)
	case Ack:
		err = f.ack(now, m)
	case Bye:
		if m.Why == Succeeded && f == f.p.successor {
			f.p.halt(switched)
			return
		}
		if m.Why == Ended && f.endsFirst() {
			f.leave(now, false, "it has ended with the VM")
			return
		}
		err = fmt.Errorf("it disconnected: %s: %s", m.Why, m.Text)
	default:
		err = fmt.Errorf("it sent an unexpected %T", m)
	}
	if err != nil {
		f.lost(now, err.Error())
	}
}

func (f *Follower) greet(now Time, h Hello) error {
	rejoins := f.takeover != nil
	resumed := f.met || rejoins
	err := f.agree(h)
	switch {
	case err != nil:
	case !resumed && h.Session != 0, resumed && h.Session != f.session:
		err = &RefusedError{"session", f.session, h.Session, "start a new backup"}
	case resumed:
		err = f.log.resume(h.Seq)
	}
	if err != nil {
		f.bye(Bye{Why: Refused, Text: err.Error()})
		return err
	}
	f.room, f.takeover = int(min(h.Buffer, 1<<40)), nil
	f.told.members, f.told.stable = false, 0 // those messages may have been lost with the old channel
	if f.proposed != (Timers{}) {
		f.send(f.proposed)
	}
	if rejoins {
		f.become(Protected, fmt.Sprintf("it follows the new primary from entry %d", h.Seq))
	}
	if rejoins || resumed && f.log.unsent() == 0 {
		f.askForEcho(now) // its answer is the acknowledgement that was lost
	}
	f.drain(now)
	return nil
}

func (f *Follower) loaded(now Time, m Ready) error {
	if f.ready || !f.agreed || !f.begun {
		return errors.New("it reported unexpectedly that it is ready")
	}
	if f.ready, f.readyAt, f.reads = true, f.p.seq, m.Reads; f.who.Passive {
		f.reads = 0
		f.become(Following, "it has loaded its clone")
	}
	f.flow.begin(now, f.lag())
	f.steer(now)
	return nil
}

// steer keeps the lag small once a backup executes. When it is, the next epoch
// is opened: the backup can do without us, and would not take long.
func (f *Follower) steer(now Time) {
	if !f.executes() || !f.paired() {
		return
	}
	p, lag := f.p, f.lag()
	stopped := f.flow.stopped
	if f.flow.control(now, lag, !f.holding, &f.cfg); f.flow.stopped != stopped {
		p.pauses.set(now, p.stopped())
	}
	if !f.holding && lag < f.cfg.LagStop/2 && f.mayJoin() {
		f.holding = true // from here on outputs wait
		p.regroup()
		f.do(Record{[]event.Input{p.out.note(), event.Control{Op: event.Activate, Arg: uint64(p.owned + 1)}}})
	}
}

func (f *Follower) lag() Time {
	piece := f.cfg.ClockAfter + f.cfg.AckEvery
	if f.told.limited {
		return f.log.lag(piece, f.told.atAck, f.told.stable)
	}
	return f.log.lag(piece, f.p.seq, f.p.seq)
}

func (f *Follower) ack(now Time, a Ack) error {
	if !f.agreed || a.Echo > f.stamp {
		return fmt.Errorf("it acknowledged a timestamp that was never sent: %d", a.Echo)
	}
	moved, err := f.log.ack(a.Received, a.Executed)
	if err != nil {
		return err
	}
	if moved {
		f.progress.heard(now, f.cfg.MaxGap)
		f.p.trim()
		f.p.planStable(now, f)
	}
	f.peer, f.told.atAck = a.Progress, f.told.stable
	if trip := now - a.Echo; a.Echo != 0 && a.Echo == f.asked {
		if f.asked = 0; f.trip == 0 {
			f.trip = trip
		}
		f.trip += (trip - f.trip) / 16
	}
	f.lease = max(f.lease, a.Echo+f.cfg.Lease)
	f.wanted = f.wanted && now >= f.lease
	if f.dismiss != 0 && f.log.acked.group >= f.dismiss {
		f.leave(now, f.p.claims, "the backup is dismissed: "+f.why)
		return nil
	}
	f.p.protect(now)
	f.p.release(now)
	f.steer(now)
	f.ping(now)
	if f.blocked {
		f.drain(now)
	}
	f.p.pump(now)
	return nil
}

// watch runs the detectors, and the loop that keeps the lag small.
func (f *Follower) watch(now Time) {
	if !f.paired() {
		return
	}
	f.proposeTimers(now)
	f.tick(now)
	f.progress.run(now, f.cfg.MaxGap)
	if !f.ready || f.log.bytes() == 0 || f.told.limited && f.log.executed.seq >= f.told.stable {
		f.progress.silence = 0 // nothing is asked of it
	}
	f.judge(now)
	f.steer(now)
}

func (f *Follower) deadline() Time {
	switch {
	case !f.paired():
		return Never
	case f.state == Rejoining: // each heartbeat advances life.last
		return f.life.last + min(f.cfg.BeatEvery, rejoinTimes*f.cfg.Timeout-f.life.down)
	case !f.met: // so that the detector runs
		return f.life.last + f.cfg.BeatEvery
	}
	at := min(f.beats.next, f.pingAt(), f.doom(f.patience()))
	if f.who.Passive && f.agreed && !f.blocked && f.log.unsent() > 0 {
		at = min(at, f.stamp+f.cfg.ClockAfter)
	}
	return at
}

// patience is how long the follower may be silent. Before it is ready nothing waits
// for it and it can't claim, so a host that is busy loading it has more time.
func (f *Follower) patience() Time {
	if !f.holding {
		return f.cfg.Stall
	}
	return f.cfg.PrimaryTimeout
}

// judge decides whether the follower is lost.
func (f *Follower) judge(now Time) {
	why := f.verdict(f.patience())
	switch claim := &f.p.claim; {
	case why != "" && !f.life.unreachable:
		f.p.timeouts++
	case why != "":
	case f.progress.silence >= f.cfg.Stall:
		why = "it is alive, but has stopped executing the log"
	case f.state == Rejoining && f.life.down >= rejoinTimes*f.cfg.Timeout: // its heartbeats release no output
		why = "it has not connected to the new primary"
	case !f.met && f.life.silence >= f.cfg.Stall:
		why = "it connected, but never completed the handshake"
	case f.holding && claim.open && now >= claim.since+f.cfg.Stall:
		why = "the arbiter does not answer this copy, and may answer that backup"
	}
	if why != "" {
		f.lost(now, why)
	}
}

// lost goes on without the follower: at once if it never could claim, otherwise
// when a claim is won. Until then it hears nothing from us and will take us for
// lost too, so that one of us wins if the other can't reach the arbiter.
func (f *Follower) lost(now Time, why string) {
	switch {
	case !f.paired():
	case f.who.Passive:
		f.leave(now, false, why)
	case f.opened:
		f.p.silence = max(1, f.life.silence)
		f.leave(now, true, "backup lost: "+why)
		f.p.silence = 0 // with other backups, the primary's state has not changed
	default:
		f.leave(now, false, "backup lost before it was activated: "+why)
	}
}

// leave drops what is kept for the follower. Until it is removed it counts as having none of the log, so the other
// backups are not told to execute more (rule 13).
func (f *Follower) leave(now Time, claim bool, why string) {
	p := f.p
	f.log, f.peer, f.blocked, f.flow = window{}, Progress{}, false, flow{share: FullShare}
	p.trim()
	p.pauses.set(now, p.stopped())
	if claim {
		f.become(Claiming, why)
		p.cause = BackupLost
		p.settle(now, why)
		return
	}
	p.remove(f, why)
	p.settle(now, why)
	p.protect(now)
	p.release(now)
}
