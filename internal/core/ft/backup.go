// SPDX-License-Identifier: Apache-2.0

package ft

import (
	"errors"
	"fmt"

	"tandem/internal/machine/event"
)

// Backup is the copy that executes the primary's log a little later and is ready
// to go on alone.
//
//	log   ─ Entries ─► [complete groups …][partial]
//	                     │ Apply          └ never executed
//	                     ▼
//	                   replica ─ Executed ─►
//
//	the primary is lost: the partial group is discarded
//	Executed, all        Draining  → Claiming   Claim(e)
//	Claimed: won         Claiming  → Fencing    Fence(e)
//	Fenced               Fencing   → Live       GoLive: re-issue, announce, Primary()
type Backup struct {
	side
	begun    bool      // it is known where the log begins
	start    event.Seq // the log begins after it
	step     event.Step
	received event.Seq
	complete event.Seq     // the last entry of the last complete group
	older    event.Seq     // and before the newest message
	partial  []event.Entry // after it
	waiting  []event.Entry // complete groups that may not be executed yet
	handed   event.Entry   // the place of the last entry before those
	sizes    []int         // of the entries done.Executed+1 … received
	bytes    int           // their sum
	loaded   bool
	group    group

	active   bool           // Activate(owned+1) is in a complete group
	released event.OutputID // Released, in complete groups
	powerOff event.Seq      // in a complete group, or 0
	diverged bool           // could not execute the log
	claimAt  Time           // and claims then, unless it had to drain the log

	done    Progress
	echo    Time // newest stamp received
	acked   Progress
	owed    bool      // entries came that are not acknowledged yet
	waited  bool      // the primary waits for a flush that is done here: see Flushed
	awaited event.Seq // the primary waits until this entry is executed: see Awaited
	nextAt  Time      // an acknowledgement that nobody has asked for may go out
}

// NewBackup returns a backup that may claim the epoch after owned once its
// primary, which owns that, has activated it.
func NewBackup(now Time, cfg Config, owned event.Epoch) (*Backup, error) {
	if err := cfg.Validate(); err != nil {
		return nil, err
	}
	return &Backup{side: newSide(now, newBase(cfg, Receiving, owned), RoleBackup)}, nil
}

// Connected reports a channel from the primary, at first or in place of a broken one.
func (b *Backup) Connected(now Time) {
	switch {
	case b.state == Rejoining: // the new primary speaks first
		b.up = true
	case b.paired():
		b.connected(now, b.received, b.step)
	default:
		b.do(Hangup{})
	}
}

// Disconnected reports that the channel is broken, after all that came through it
// was handed over.
func (b *Backup) Disconnected(now Time) {
	if b.up = false; b.state == Rejoining {
		b.do(Dial{})
	}
	if !b.paired() {
		return
	}
	if !b.active {
		b.lost("the logging channel broke")
		return
	}
	b.disconnected(now)
	b.judge()
}

// Unreachable reports that the primary's UDP port does not exist.
func (b *Backup) Unreachable(now Time) {
	if b.paired() {
		b.life.unreachable = true
		b.judge()
	}
}

// Receive hands over a message, as it came from the channel.
func (b *Backup) Receive(now Time, m Message) {
	var err error
	switch {
	case !b.up:
	case b.state == Rejoining:
		err = b.rejoin(now, m)
	case b.paired():
		b.Heard(now)
		err = b.receive(now, m)
	}
	if err != nil {
		b.Fail(now, err.Error())
	}
}

func (b *Backup) receive(now Time, m Message) error {
	switch m := m.(type) {
	case Hello:
		return b.greet(m)
	case Begin:
		return b.begin(m)
	case Entries:
		return b.entries(now, m)
	case Timers:
		return b.adoptTimers(now, m)
	case Members:
		return b.members(m)
	case Stable:
		b.group.stable = m.Seq
		b.hand()
		return nil
	case Takeover: // again, if the first channel broke before the primary had the answer
		if !b.agreed && m.Session == b.session {
			return nil
		}
	case Bye:
		b.farewell(m)
		return nil
	}
	return fmt.Errorf("the primary sent an unexpected %T", m)
}

func (b *Backup) greet(h Hello) error {
	resumed := b.met
	err := b.agree(h)
	if err == nil && (h.Session == 0 || resumed && h.Session != b.session) {
		err = &RefusedError{"session", b.session, h.Session, "start a new backup"}
	}
	if err != nil {
		b.bye(Bye{Why: Refused, Text: err.Error()})
		return err
	}
	if resumed {
		return nil
	}
	b.session = h.Session
	return nil
}

func (b *Backup) begin(m Begin) error {
	if !b.agreed || b.begun {
		return errors.New("the primary began its log at an unexpected time")
	}
	b.begun, b.start, b.step = true, m.Seq, m.Step
	b.received, b.complete, b.handed = m.Seq, m.Seq, event.Entry{Seq: m.Seq, Step: m.Step}
	b.done = Progress{Executed: m.Seq, Step: m.Step}
	b.acked = b.done
	return nil
}

// Loaded reports that the snapshot taken after entry seq at step is loaded, and which
// disks this copy reads itself. An
// error says that the log does not begin there; this copy has halted.
func (b *Backup) Loaded(now Time, seq event.Seq, step event.Step, reads Slots) error {
	if !b.paired() || b.loaded {
		return fmt.Errorf("snapshot loaded in state %s: %w", b.state, ErrState)
	}
	if !b.begun || seq != b.start || step != b.done.Step {
		err := fmt.Errorf("the snapshot was taken after entry %d at step %d, the log begins after entry %d at step %d",
			seq, step, b.start, b.done.Step)
		b.Fail(now, err.Error())
		return err
	}
	b.loaded = true
	b.hand()
	b.send(Ready{reads})
	return nil
}

// entries takes a part of the log. The acknowledgement comes first: outputs may wait
// for it.
func (b *Backup) entries(now Time, m Entries) error {
	if !b.agreed || m.Stamp < b.echo || !b.begun {
		return errors.New("the primary sent entries at an unexpected time")
	}
	b.echo = m.Stamp
	before := len(b.partial)
	b.older = b.complete
	for _, e := range m.Entries {
		if err := b.take(e); err != nil {
			return err
		}
	}
	asked := asks(m.Entries) || asks(b.partial) || b.grouped() // the other backups wait for it too
	groups, last, err := b.groups(before)
	if err != nil {
		return err
	}
	if b.owed, b.nextAt = true, max(b.nextAt, now); asked {
		b.ack(now)
	}
	switch {
	case last == event.Dismiss:
		b.cause = LetGo
		b.halt("dismissed by the primary")
		return nil
	case len(b.waiting) == 0:
		b.waiting = groups
	default:
		b.waiting = append(b.waiting, groups...)
	}
	b.hand()
	if last == event.Switch { // the channel stays, so that the primary can be told the outcome
		b.cause = HandedOver
		b.discard(b.complete)
		b.contend("primary lost: it hands over")
	}
	return nil
}

func (b *Backup) take(e event.Entry) error {
	size := Size(e)
	switch {
	case e.Seq != b.received+1 || e.Step < b.step || e.Input == nil:
		return fmt.Errorf("entry %d at step %d came after entry %d at step %d", e.Seq, e.Step, b.received, b.step)
	case b.bytes > 0 && b.bytes+size > b.cfg.LogBuffer+b.group.slack:
		return fmt.Errorf("the primary sent more than the log buffer holds: %d bytes are already waiting", b.bytes)
	}
	b.received, b.step = e.Seq, e.Step
	b.sizes = append(b.sizes, size)
	b.bytes += size
	b.partial = append(b.partial, e)
	return nil
}

// groups takes the complete groups from the head of partial, of which the entries
// up to seen were known before, and what they say to ft. last is the operation, if
// there is one, that makes these the last entries of a primary: Switch or Dismiss.
func (b *Backup) groups(seen int) (groups []event.Entry, last event.ControlOp, err error) {
	end := 0
	for i, e := range b.partial[seen:] {
		if e.GoLive {
			end = seen + i + 1
		}
	}
	groups, b.partial = b.partial[:end:end], append([]event.Entry(nil), b.partial[end:]...)
	for _, e := range groups {
		b.complete = e.Seq
		switch in := e.Input.(type) {
		case event.Released:
			b.released = max(b.released, in.Last)
		case event.Control:
			if err := b.control(e.Seq, in); err != nil {
				return nil, 0, err
			}
			if in.Op == event.Switch || in.Op == event.Dismiss {
				last = in.Op
			}
		}
	}
	return groups, last, nil
}

func (b *Backup) control(seq event.Seq, c event.Control) error {
	// A primary with several backups may have won an epoch since it recorded the entry.
	fits := c.Arg == uint64(b.owned+1) || b.group.primary != "" && c.Arg <= uint64(b.owned)
	if c == Bystander {
		return nil
	}
	switch c.Op {
	case event.PowerOff:
		b.powerOff = seq
	case event.Activate:
		if !b.loaded || b.active || b.cfg.Passive || !fits {
			return fmt.Errorf("entry %d opens epoch %d for a backup that waits for epoch %d", seq, c.Arg, b.owned+1)
		}
		b.active = true
		b.change(Replaying, "this copy may now claim epoch %d if the primary fails", b.owned+1)
	case event.Switch, event.Dismiss:
		if !b.active || !fits {
			return fmt.Errorf("entry %d hands over or takes back epoch %d, but this copy can only claim epoch %d", seq, c.Arg, b.owned+1)
		}
	}
	return nil
}

func (b *Backup) ack(now Time) {
	b.waited = b.waited && b.done.Disk == b.acked.Disk
	b.acked, b.owed, b.nextAt = b.done, false, now+b.cfg.AckEvery
	b.send(Ack{Received: b.received, Progress: b.done, Echo: b.echo})
}

// Executed reports how far the machine has come, and whether it has exited there.
func (b *Backup) Executed(now Time, done Progress, exited bool) error {
	if b.ended() {
		return nil
	}
	if !b.loaded || done.Executed < b.done.Executed || done.Executed > b.complete || done.Disk < b.done.Disk {
		err := fmt.Errorf("invalid progress: entry %d is executed and disk operations are done up to output %d, but these were already %d and %d, and the last complete entry is %d",
			done.Executed, done.Disk, b.done.Executed, b.done.Disk, b.complete)
		b.Fail(now, err.Error())
		return err
	}
	n := int(done.Executed - b.done.Executed)
	for _, size := range b.sizes[:n] {
		b.bytes -= size
	}
	b.sizes, b.done = b.sizes[n:], done
	switch {
	case exited || b.powerOff != 0 && done.Executed >= b.powerOff:
		if b.agreed {
			b.ack(now)
		}
		b.bye(Bye{Why: Ended})
		b.change(Off, "the VM has ended")
	case b.state == Draining:
		b.drained()
	case b.paired() && b.agreed && now >= b.reportAt():
		b.ack(now)
	}
	return nil
}

// Flushed reports that a flush for which the primary waits is done here. The next progress of the
// disks is acknowledged at once.
func (b *Backup) Flushed() { b.waited = true }

// Awaited reports that the primary's outputs may wait until an entry is executed. That is acknowledged at once.
func (b *Backup) Awaited(seq event.Seq) { b.awaited = seq }

// reportAt is when an acknowledgement that nobody has asked for may leave. A guest's
// flush or write may wait for what the disk has done here, so that goes sooner. Others wait
// a little for the machine: one that tells of all that came saves the next.
func (b *Backup) reportAt() Time {
	switch {
	case b.done.Disk != b.acked.Disk && b.waited, b.acked.Executed < b.awaited && b.awaited <= b.done.Executed:
		return b.nextAt - b.cfg.AckEvery
	case b.done.Disk != b.acked.Disk:
		return b.nextAt - b.cfg.AckEvery + min(b.cfg.FlushAfter, b.cfg.AckEvery)
	case !b.owed && b.done == b.acked:
		return Never
	case b.done.Executed < b.older: // the primary must know soon that we fall behind
		return b.nextAt - b.cfg.AckEvery/2
	case b.done.Executed < b.complete:
		return b.nextAt + b.cfg.FlushAfter
	}
	return b.nextAt
}

// Diverged reports that the machine has come as far as done, has emitted outputs up
// to last, and differs from the log at entry seq. The primary is told, and goes on
// alone: it claims at once. With the primary gone the policy decides, unless the rest
// of the log ends the VM.
//
// A primary that is thought to be alive may be dead all the same. So a backup that
// could go on claims too, after the primary has had its time, and halts as it loses.
func (b *Backup) Diverged(now Time, done Progress, last event.OutputID, seq event.Seq, what string) {
	bye := Bye{Why: Diverged, Seq: seq, Text: what}
	switch {
	case b.ended():
	case !b.active, b.state == Rejoining, b.grouped() && b.powerOff == 0: // if there are other backups, one of them goes on
		b.bye(bye)
		b.halt("diverged from the primary: " + what)
	case b.state != Replaying && b.state != Draining && !b.grouped() || b.diverged:
	case b.powerOff != 0:
		b.bye(Bye{Why: Ended})
		b.change(Off, "the VM has ended")
	default:
		paired := b.paired()
		b.done, b.complete = done, done.Executed // the rest of the log is not for this state
		b.diverged, b.partial = true, nil
		b.released = min(b.released, last)
		if !paired {
			b.claim("diverged from the lost primary's log: " + what)
			return
		}
		b.bye(bye)
		b.claimAt = now + 2*b.cfg.Timeout
		b.change(Draining, "diverged from the primary, which continues if it is alive: %s", what)
	}
}

// Fail ends this copy because something that it depends on has failed. It costs
// the backup, not the VM.
func (b *Backup) Fail(now Time, why string) {
	if b.ended() {
		return
	}
	b.bye(Bye{Why: Failed, Text: why})
	b.halt(why)
}

func (b *Backup) halt(why string) {
	b.hangup()
	b.partial, b.waiting, b.sizes, b.bytes = nil, nil, nil, 0
	b.change(Halted, "%s", why)
}

// Tick is to be called at Deadline and, so that the detector runs, after the
// sockets were drained.
func (b *Backup) Tick(now Time) {
	switch {
	case (b.state == Claiming || b.state == Fencing) && now >= b.retryAt:
		b.ask()
	case b.state == Draining && b.diverged && now >= b.claimAt:
		b.claim("the primary has had time to claim first")
	case b.state == Rejoining:
		b.awaitWinner(now)
	}
	if !b.paired() {
		return
	}
	b.tick(now)
	if b.judge(); !b.paired() {
		return
	}
	if b.agreed && now >= b.reportAt() {
		b.ack(now)
	}
}

// Deadline is when Tick must be called at the latest.
func (b *Backup) Deadline() Time {
	switch {
	case b.state == Claiming || b.state == Fencing:
		return b.retryAt
	case b.state == Draining && b.diverged:
		return b.claimAt
	case b.state == Rejoining:
		return b.life.last + b.cfg.MaxGap
	case !b.paired() || !b.met:
		return Never
	}
	at := min(b.beats.next, b.doom(b.patience()))
	if b.agreed {
		at = min(at, b.reportAt())
	}
	return at
}

// patience is how long the primary may be silent; see Primary.patience. Once the
// snapshot is loaded the primary holds outputs for us.
func (b *Backup) patience() Time {
	if !b.active && !b.loaded || b.cfg.Passive {
		return b.cfg.Stall
	}
	return b.cfg.Timeout
}

// judge decides whether the primary is lost. A silent one may be alive and hold a
// lease for Timeout after this side last heard of it, not longer.
func (b *Backup) judge() {
	if why := b.verdict(b.patience()); why != "" {
		if !b.life.unreachable {
			b.timeouts++
		}
		b.lost(why)
	}
}

// farewell ends a pair that the primary has left. Having left, it releases
// nothing, so nobody need wait.
func (b *Backup) farewell(m Bye) {
	switch m.Why {
	case Dismissed, Refused:
		if m.Why == Dismissed {
			b.cause = LetGo
		}
		b.halt(fmt.Sprintf("%s by the primary: %s", m.Why, m.Text))
	default:
		if m.Why == Ended { // all backups have the end of the log
			b.group.others = nil
		}
		b.lost(fmt.Sprintf("it disconnected: %s: %s", m.Why, m.Text))
	}
}

// lost leaves the primary behind for good: what is complete in the log is
// executed, the rest never happened.
func (b *Backup) lost(why string) {
	if b.cause == "" {
		b.cause = PrimaryLost
	}
	if !b.active && !(b.cfg.Passive && b.loaded) {
		b.halt("primary lost before this copy was able to take over: " + why)
		return
	}
	b.hangup()
	b.discard(b.complete)
	b.silence = max(1, b.life.silence)
	b.contend("primary lost: " + why)
}

// discard forgets the entries after one that ends a group. None of them was handed to the replica.
func (b *Backup) discard(last event.Seq) {
	for ; b.received > last; b.received-- {
		b.bytes -= b.sizes[len(b.sizes)-1]
		b.sizes = b.sizes[:len(b.sizes)-1]
	}
	b.partial, b.complete = nil, last
}

func (b *Backup) drained() {
	if b.done.Executed != b.complete {
		return
	}
	switch {
	case b.cfg.Passive:
		b.halt("the primary is gone, and its log has been executed")
	case b.group.won:
		b.fence(drainedLog)
	default:
		b.claim(drainedLog)
	}
}

const drainedLog = "the rest of the log has been executed"

func (b *Backup) fence(why string) {
	b.change(Fencing, "%s", why)
	b.ask()
}

// ask puts the question of the state to the world, at first or again, and waits
// for the answer.
func (b *Backup) ask() {
	b.retryAt = Never
	switch {
	case b.state != Fencing:
		b.do(Claim{b.owned + 1, b.names()})
	case b.group.recheckEpoch:
		b.do(Claim{b.owned, b.names()})
	default:
		b.do(Fence{b.owned})
	}
}

func (b *Backup) claim(why string) {
	b.change(Claiming, "%s", why)
	b.ask()
}

// Claimed reports the arbiter's answer to a Claim.
func (b *Backup) Claimed(now Time, epoch event.Epoch, o Outcome) {
	again := b.state == Fencing && b.group.recheckEpoch && epoch == b.owned
	if !again && (b.state != Claiming || epoch != b.owned+1) {
		return
	}
	switch {
	case o == Lost:
		b.halt(lostClaim)
	case again:
		b.group.recheckEpoch = false
		b.ask()
	case o != Won:
		b.putOff(now)
	case b.grouped():
		b.owned, b.retryAfter = epoch, 0
		b.succeed()
	default:
		b.owned, b.retryAfter = epoch, 0
		b.bye(Bye{Why: Succeeded}) // as in succeed
		b.fence("this copy won the claim")
	}
}

// Fenced reports the outcome of a Fence; after an error it is tried again, and
// nothing leaves this copy before it has succeeded.
func (b *Backup) Fenced(now Time, epoch event.Epoch, err error) {
	switch {
	case b.state != Fencing || epoch != b.owned:
	case err != nil:
		b.group.recheckEpoch = b.grouped() // a backup that has waited in vain may have claimed the next epoch
		b.putOff(now)
	default:
		b.change(Live, "older epochs are fenced")
		b.do(GoLive{Epoch: b.owned, Seq: b.complete, Released: b.released, Diverged: b.diverged, Restart: b.restart()})
	}
}

func (b *Backup) restart() bool { return b.diverged && b.cfg.OnDivergence == RestartOnDivergence }

// Primary returns what a backup that is Live has become. Outputs that are not
// known to have left are then held. They leave at once, unless the claim named other backups.
func (b *Backup) Primary(now Time) (*Primary, error) {
	if b.state != Live {
		return nil, fmt.Errorf("become the primary in state %s: %w", b.state, ErrState)
	}
	if b.restart() {
		return NewPrimary(now, b.cfg, b.owned, b.complete, 0, 0)
	}
	p, err := NewPrimary(now, b.cfg, b.owned, b.complete, b.done.Step, b.released)
	if err == nil {
		p.timeouts = b.timeouts
		p.inherit(now, b.group.primary, b.group.others, b.group.rest)
	}
	return p, err
}

// Alone reports whether the VM has no other backup that could follow this one. Only then may its
// machine run on past the log while it claims.
func (b *Backup) Alone() bool { return !b.grouped() }

// Status returns the present state.
func (b *Backup) Status() Status {
	return Status{State: b.state, Epoch: b.owned, Share: FullShare, LogBytes: b.bytes,
		Last: b.received, Sent: b.received, Acked: b.complete, Backup: b.done, Released: b.released}
}
