// SPDX-License-Identifier: Apache-2.0

package ft

import (
	"errors"
	"fmt"
	"slices"

	"tandem/internal/machine/event"
)

// ErrState is wrapped by the errors of calls that the present state forbids.
var ErrState = errors.New("not possible in this state")

// Primary is the copy whose outputs reach the world. It numbers nothing: entries
// come with the Seq and outputs with the ID that the recorder gave them. It sees
// that they follow each other, hands the log to each Follower, and lets outputs go.
type Primary struct {
	base
	seq  event.Seq // of the last entry
	step event.Step
	out  held
	log  *journal // nil while no follower reads it

	pauses   pauses // of the machine, because a backup lags
	deferred deferred

	followers []*Follower // oldest first
	backups   int         // how many of them are not passive
	regrouped bool        // the backups are yet to be told of a change among them
	stableBy  Time        // when they must be told at the latest what all of them have
	successor *Follower   // that is about to take over: see Follower.HandOver
	leaving   bool        // there is one
	claim     struct {    // that the arbiter has not decided yet
		open  bool
		named []*Follower // a claim that is repeated must name the same backups
		since Time
	}
	claims bool // even a dismissal ends with a claim: see ClaimToDismiss
	hurry  Time // until then entries hardly wait for others: see Hurry
}

// NewPrimary returns the Solo owner of an epoch, whose log has come to entry seq
// at step and whose outputs up to and including last have left.
func NewPrimary(now Time, cfg Config, owned event.Epoch, seq event.Seq, step event.Step, last event.OutputID) (*Primary, error) {
	if err := cfg.Validate(); err != nil {
		return nil, err
	}
	p := &Primary{base: newBase(cfg, Solo, owned), seq: seq, step: step, stableBy: Never}
	p.out = held{last: last, mark: seq, released: last}
	return p, nil
}

// ClaimToDismiss says whether this side claims the next epoch after a dismissal, before it goes on
// without that backup. It must if the VM may boot from the backup's disks for as long as the epoch lasts.
func (p *Primary) ClaimToDismiss(claims bool) { p.claims = claims }

// Leaving reports whether the roles are changing: what comes of it shows in the
// state, Halted if the backup took over.
func (p *Primary) Leaving() bool { return p.leaving }

// Fenced reports that a newer epoch has shut this copy out of its devices: another
// copy has won it.
func (p *Primary) Fenced(now Time, why string) {
	if p.leaving {
		p.halt(switched)
		return
	}
	p.Fail(now, why)
}

// switched is why a primary halts that has handed over.
const switched = "handed over: the former backup is now the primary"

// Fail ends this copy because something that it depends on has failed. A backup
// that can go on does.
func (p *Primary) Fail(now Time, why string) {
	if p.ended() {
		return
	}
	p.farewell(now, Bye{Why: Failed, Text: why})
	p.halt(why)
}

// farewell is the last word to all followers. A passive one gets the end of the log first.
func (p *Primary) farewell(now Time, b Bye) {
	for _, f := range p.followers {
		if f.who.Passive && f.log.journal != nil {
			p.log.flush(now)
			f.drain(now)
		}
		f.bye(b)
	}
}

// halt ends this copy. Backups that still follow it need not wait for a timeout.
func (p *Primary) halt(why string) {
	for _, f := range p.followers {
		if f.paired() && f != p.successor {
			f.bye(Bye{Why: Failed, Text: why})
		}
		f.hangup()
	}
	p.out.queue, p.out.bytes = nil, 0
	p.end(Halted, why)
}

func (p *Primary) end(to State, why string) {
	for _, f := range p.followers {
		f.state = Halted
	}
	p.followers, p.backups, p.claim.open = nil, 0, false
	p.log, p.stableBy = nil, Never
	p.change(to, "%s", why)
}

// Append takes entries that the recorder has written and the machine has applied.
// An error is a broken invariant: this copy has halted.
func (p *Primary) Append(now Time, entries ...event.Entry) error {
	if p.ended() {
		return nil
	}
	for _, e := range entries {
		if e.Seq != p.seq+1 || e.Step < p.step || e.Input == nil {
			err := fmt.Errorf("entry %d at step %d can't follow entry %d at step %d", e.Seq, e.Step, p.seq, p.step)
			p.Fail(now, err.Error())
			return err
		}
		p.seq, p.step = e.Seq, e.Step
		if c, ok := urgentControl(e.Input); ok {
			p.control(now, e, c)
			continue
		}
		p.write(now, e, nil)
	}
	p.pump(now)
	p.releaseNew(now)
	return nil
}

// control hands a control entry to the followers. One that concerns a single backup reaches the
// others in a form that means nothing.
func (p *Primary) control(now Time, e event.Entry, c event.Control) {
	if c.Op == event.PowerOff {
		p.out.push(Output{ID: p.out.last, Mark: e.Seq, Exit: true})
	}
	p.write(now, e, p.addressee(e.Seq, c))
}

// addressee finds the backup for which a personal entry was recorded, if it is still there.
func (p *Primary) addressee(seq event.Seq, c event.Control) *Follower {
	next := c.Arg == uint64(p.owned+1)
	for _, f := range p.followers {
		switch {
		case !f.paired():
		case c.Op == event.Activate && next && f.holding && !f.opened && f.activate == 0:
			f.activate = seq
			return f
		case c.Op == event.Dismiss && next && f.parting && f.dismiss == 0:
			f.dismiss = seq
			return f
		case c.Op == event.Switch && next && f == p.successor,
			(c.Op == event.Snapshot || c.Op == event.Frozen) && f.state == Protected:
			return f
		}
	}
	return nil
}

// Hold takes an external output that the machine has emitted and whose mark was
// appended. It may be released at once. An error is a broken invariant: this copy
// has halted.
func (p *Primary) Hold(now Time, o Output) error {
	if p.ended() {
		return nil
	}
	if o.ID <= p.out.last || o.Mark < p.out.mark || o.Mark > p.seq {
		err := fmt.Errorf("output %d marked by entry %d can't follow output %d marked by %d; the log ends at %d",
			o.ID, o.Mark, p.out.last, p.out.mark, p.seq)
		p.Fail(now, err.Error())
		return err
	}
	p.out.push(o)
	p.pump(now)
	p.releaseNew(now)
	return nil
}

// limit is the Output Rule: the entry up to which outputs may leave now. Every backup that could
// claim must allow it (rule 11), and have done the flushes before it (rule 17).
func (p *Primary) limit(now Time) event.Seq {
	limit := p.seq
	for _, f := range p.followers {
		limit = min(limit, f.limit(now), f.flushed())
	}
	return limit
}

// Logged is the entry up to which the log is safe: all backups have it, or there is
// none that could go on.
func (p *Primary) Logged() event.Seq {
	safe := p.seq
	for _, f := range p.followers {
		safe = min(safe, f.logged())
	}
	if p.state == Halted {
		return 0
	}
	return safe
}

// MayEmit reports whether something that is no output of the machine, such as an
// announcement of its address, may leave now, or what was released earlier and
// waited: a write for a read of the backup (paper §4.2). It needs no entry, but what
// an output needs besides: nobody else is the VM. If only a younger echo is missing, the
// backup is asked for one.
func (p *Primary) MayEmit(now Time) bool {
	may := !p.ended()
	for _, f := range p.followers {
		f.wanted = f.holding && f.limit(now) == 0
		may = may && !f.wanted
	}
	return may
}

// Reads reports whether the log may leave out what is read from a disk, because its only follower
// reads that disk itself.
func (p *Primary) Reads(d event.DeviceID) bool {
	if len(p.followers) != 1 {
		return false
	}
	f := p.followers[0]
	return f.paired() && f.ready && f.reads.Has(d)
}

// Followed reports whether there may be a backup that executes the log: one that is
// known, or one that was lost and may claim.
func (p *Primary) Followed() bool { return slices.ContainsFunc(p.followers, (*Follower).executes) }

// KeepsLog reports whether any follower gets the entries that are appended now.
func (p *Primary) KeepsLog() bool { return p.log != nil }

// Outpaced reports whether a backup is still catching up although the guest is down to the least CPU share.
func (p *Primary) Outpaced() bool {
	return slices.ContainsFunc(p.followers, func(f *Follower) bool { return f.executes() && !f.holding && f.flow.share <= leastShare })
}

// releaseNew releases an output that has just been added. If an older one is held, both wait for a follower.
func (p *Primary) releaseNew(now Time) {
	if len(p.out.queue) == 1 {
		p.release(now)
	}
}

func (p *Primary) release(now Time) {
	if p.ended() {
		return
	}
	p.confirmFlushes(now)
	before := p.out.released
	exit := p.out.pop(now, p.limit(now))
	if p.out.released != before {
		p.do(Release{p.out.released})
	}
	switch {
	case exit:
		p.farewell(now, Bye{Why: Ended})
		p.end(Off, "the VM has ended")
	case p.out.count >= p.cfg.ReleasedEvery && p.notes():
		p.do(Record{[]event.Input{p.out.note()}})
	}
}

// notes reports whether there is a backup that wants to know what has left, so that it may forget it.
func (p *Primary) notes() bool {
	return slices.ContainsFunc(p.followers, func(f *Follower) bool { return f.opened && f.paired() })
}

// Tick is to be called at Deadline and, so that the detector runs, after the
// sockets were drained.
func (p *Primary) Tick(now Time) {
	if p.claim.open && now >= p.retryAt {
		p.ask()
	}
	for _, f := range p.followers {
		f.watch(now)
	}
	if p.out.count > 0 && now >= p.out.since+p.cfg.ReleasedAfter && p.notes() {
		p.do(Record{[]event.Input{p.out.note()}})
	}
	p.pump(now)
	for _, f := range p.followers {
		if f.who.Passive {
			f.pump(now)
		}
		f.ping(now)
	}
	p.release(now)
}

// Deadline is when Tick must be called at the latest.
func (p *Primary) Deadline() Time {
	at := p.stableBy
	if p.claim.open {
		at = min(at, p.retryAt)
	}
	if p.log != nil {
		at = min(at, p.log.by)
	}
	for _, f := range p.followers {
		at = min(at, f.deadline())
	}
	if p.out.count > 0 && p.notes() {
		at = min(at, p.out.since+p.cfg.ReleasedAfter)
	}
	return at
}

// settle follows a change among the followers. It begins the claim that drops the backups which
// are lost (rule 12), and derives the state. During a handover only the successor's loss is a
// reason to claim: otherwise this side would compete with it.
func (p *Primary) settle(now Time, why string) {
	claim := !p.claim.open && p.any(Claiming) && (!p.leaving || p.successor.state == Claiming)
	to := Solo
	switch {
	case p.any(Protected) || p.any(Rejoining):
		to = Protected
	case p.any(Claiming) || p.claim.open:
		to = Claiming
	case p.Backups() > 0:
		to = Syncing
	}
	if to != p.state {
		p.change(to, "%s", why)
	}
	if claim {
		p.claim.open, p.claim.named, p.claim.since, p.retryAfter = true, nil, now, 0
		for _, f := range p.followers {
			if f.holding && f.paired() {
				p.claim.named = append(p.claim.named, f)
			}
		}
		p.ask()
	}
}

func (p *Primary) ask() {
	var names []string
	for _, f := range p.claim.named {
		names = append(names, f.who.Name)
	}
	p.retryAt = Never
	p.do(Claim{p.owned + 1, names})
}

// Claimed reports the arbiter's answer to a Claim.
func (p *Primary) Claimed(now Time, epoch event.Epoch, o Outcome) {
	if !p.claim.open || epoch != p.owned+1 {
		return
	}
	switch o {
	case Won:
		p.won(now)
	case Lost:
		why := lostClaim
		if p.leaving {
			why = switched
		}
		p.halt(why)
	default:
		p.putOff(now)
	}
}

const lostClaim = "this copy lost the claim: another copy continues as the VM"

// won forgets the lost backups that the new record does not name. One that was lost after the claim
// began is named, and takes another claim.
func (p *Primary) won(now Time) {
	const why = "this copy won the claim"
	p.owned++
	p.claim.open, p.regrouped = false, true
	for _, f := range p.followers {
		if f.state == Claiming && !slices.Contains(p.claim.named, f) {
			p.remove(f, why)
		}
	}
	p.settle(now, why)
	p.pump(now)
	p.release(now)
}

// remove forgets a follower that can't claim. Loops over the followers are not disturbed by it.
func (p *Primary) remove(f *Follower, why string) {
	f.bye(Bye{Why: Dismissed, Text: why})
	f.become(Halted, why)
	p.followers = slices.DeleteFunc(slices.Clone(p.followers), func(other *Follower) bool { return other == f })
	if !f.who.Passive {
		p.backups--
	}
	if f == p.successor {
		p.successor, p.leaving = nil, false
	}
	if f.holding {
		p.regroup()
	}
}
