// SPDX-License-Identifier: Apache-2.0

package ft

import (
	"errors"
	"fmt"
	"slices"

	"tandem/internal/machine/event"
)

// What a primary does only if it has several followers: see rules 11 to 16 of the package comment.

// The most followers that a primary accepts. Three backups allow a VM with two to move one of them.
const (
	MaxBackups = 3
	MaxPassive = 2
)

// rejoinTimes is for how many detection timeouts a new primary waits for a backup that it has named.
// That backup may notice the old primary's loss later, and must then ask the arbiter and connect.
const rejoinTimes = 2

// Peer is what a follower has said about itself when it connected.
type Peer struct {
	Member
	Reuses     bool // it has the memory of an earlier copy, and can compare that with the clone
	Additional bool // it may join beside other backups
	Passive    bool // it is never activated
	Rejoins    bool // it was a backup of the former primary
}

// Apart reports whether the peer needs a channel of its own, beside the one for the first backup.
func (who Peer) Apart() bool { return who.Additional || who.Passive || who.Rejoins }

// Member is a backup as the other copies know it.
type Member struct {
	Name    string // under which it claims
	Address string // at which it accepts backups once it is the primary
}

// Admits reports why a peer can't be attached now. If the error wraps ErrState it may try again later.
func (p *Primary) Admits(who Peer) error {
	switch {
	case p.ended() || p.leaving || p.claim.open || p.Cloning():
		return fmt.Errorf("attach a backup in state %s: %w", p.state, ErrState)
	case who.Name != "" && (who.Name == p.cfg.Name || p.Find(who.Name) != nil):
		return fmt.Errorf("another copy of the VM has the token %s: give each copy its own --owner, or none", who.Name)
	case who.Passive && len(p.followers)-p.Backups() >= MaxPassive:
		return fmt.Errorf("the VM already has %d passive followers, which is the most: end one of them", MaxPassive)
	case who.Passive || p.Backups() == 0:
		return nil
	case !who.Additional:
		return fmt.Errorf("attach a second backup that is not an additional one: %w", ErrState)
	case !who.joins():
		return errors.New("an additional backup needs an address at which the others can reach it: start it with --listen")
	}
	return p.Room()
}

// Room reports why there can be no additional backup.
func (p *Primary) Room() error {
	for _, f := range p.followers {
		if !f.who.Passive && !f.who.joins() {
			return errors.New("the VM's backup has no address at which another backup could reach it: replace it by one that is started with --listen")
		}
	}
	if p.Backups() >= MaxBackups {
		return fmt.Errorf("the VM already has %d backups, which is the most: detach one first", MaxBackups)
	}
	return nil
}

func (who Peer) joins() bool { return who.Name != "" && who.Address != "" }

// Followers returns the backups and passive followers, oldest first. The slice is never changed.
func (p *Primary) Followers() []*Follower { return p.followers }

// Find returns the follower with a name, or nil.
func (p *Primary) Find(name string) *Follower {
	for _, f := range p.followers {
		if f.who.Name == name {
			return f
		}
	}
	return nil
}

// Cloning reports whether a follower is being made. There is one at a time.
func (p *Primary) Cloning() bool { return p.any(Syncing) }

// Steady reports that no backup is being dropped, dismissed or waited for.
func (p *Primary) Steady() bool {
	return !p.claim.open && !slices.ContainsFunc(p.followers, func(f *Follower) bool {
		return f.parting || f.state == Claiming || f.state == Rejoining
	})
}

func (p *Primary) any(s State) bool {
	return slices.ContainsFunc(p.followers, func(f *Follower) bool { return f.state == s })
}

// Backups counts the followers that are not passive.
func (p *Primary) Backups() int { return p.backups }

// mayJoin reports whether a backup may be activated now. One that has been silent would be lost at once.
//
// Outputs from before its snapshot must have left, because it could not repeat them. And every backup must
// have executed what was logged before it was ready. One of several backups claims before it has executed
// its log, so its own disks must have every flush by then; later flushes are waited for (rule 17).
func (f *Follower) mayJoin() bool {
	p := f.p
	behind := func(b *Follower) bool { return b.executes() && b.log.executed.seq < f.readyAt }
	return !p.claim.open && !p.leaving && p.out.released >= f.start.output && f.life.silence < f.patient() &&
		(p.Backups() == 1 || !slices.ContainsFunc(p.followers, behind))
}

// protect finds the backups whose activation is complete. All backups must have the entry, because
// the others then know the new one, and would name it in their claims.
func (p *Primary) protect(now Time) {
	for _, f := range p.followers {
		if f.state == Syncing && f.opened && p.Logged() >= f.activate {
			why := fmt.Sprintf("the backup can take over from entry %d", f.activate)
			f.become(Protected, why)
			p.settle(now, why)
		}
	}
}

// Delays reports whether the oldest held output lacks this follower's acknowledgement, or one of its flushes.
func (f *Follower) Delays() bool {
	queue := f.p.out.queue
	return len(queue) > 0 && f.paired() && min(f.logged(), f.flushed()) < queue[0].Mark
}

// LeaseEnd is the time from which outputs wait for a newer echo of this follower, even if it has acknowledged them.
func (f *Follower) LeaseEnd() Time {
	if !f.holding || !f.paired() {
		return Never
	}
	return f.lease
}

// personal reports whether a control entry concerns one backup only.
func personal(op event.ControlOp) bool {
	switch op {
	case event.Activate, event.Switch, event.Dismiss, event.Snapshot, event.Frozen:
		return true
	}
	return false
}

// Bystander is what all other followers get in place of a personal entry. It has the same effect on
// the machine, and none on the follower: no epoch has the number 0.
var Bystander = event.Control{Op: event.Activate}

func impersonal(e event.Entry) event.Entry {
	if c, ok := e.Input.(event.Control); ok && personal(c.Op) {
		e.Input = Bystander
	}
	return e
}

// told is what a backup has been told about the others. The only backup of a VM is told nothing.
type told struct {
	ever    bool        // it has been sent Members, or must be
	members bool        // and they have not changed since
	epoch   event.Epoch // that it knows the primary to own
	limited bool        // it executes only what is stable
	stable  event.Seq
	atAck   event.Seq // what stable was at its last acknowledgement
}

// regroup notes that the set of backups that could claim has changed.
func (p *Primary) regroup() {
	p.regrouped = true
	for _, f := range p.followers {
		f.told.members = false
	}
}

// planStable follows a backup's progress. Stable alone waits a moment for entries to travel with.
func (p *Primary) planStable(now Time, f *Follower) {
	switch {
	case p.backups < 2 || !f.holding:
	case now < p.hurry:
		p.stableBy = now
	default:
		p.stableBy = min(p.stableBy, now+p.cfg.FlushAfter)
	}
}

// tell sends a backup what has changed about the others. That comes before any further entries.
func (f *Follower) tell() {
	p, t := f.p, &f.told
	if f.who.Passive || len(p.followers) == 1 && !t.ever && t.epoch == p.owned {
		return
	}
	if !t.members || t.epoch != p.owned {
		f.tellMembers()
	}
	if stable := p.Logged(); t.limited && stable > t.stable {
		t.stable = stable
		f.send(Stable{stable})
	}
}

func (f *Follower) tellMembers() {
	p, t := f.p, &f.told
	m := Members{Epoch: p.owned, Primary: p.cfg.Name}
	for _, other := range p.followers {
		if other != f && other.holding {
			m.Others = append(m.Others, other.who.Member)
		}
	}
	t.ever = t.ever || len(m.Others) > 0 || t.epoch != p.owned
	t.members, t.epoch, t.limited = true, p.owned, len(m.Others) > 0
	if t.ever {
		f.send(m)
	}
}

// inherit makes this primary wait for the backups that its claim has named (rule 14). rest is the part
// of the former primary's log that they may lack.
func (p *Primary) inherit(now Time, former string, members []Member, rest []event.Entry) {
	from := p.seq - event.Seq(len(rest))
	p.log = newJournal(from)
	start := newWindow(p.log)
	for _, e := range rest {
		p.log.push(record{entry: e, at: now}, now)
	}
	p.log.flush(now)
	for _, m := range members {
		f := p.add(now, Peer{Member: m}, uint64(p.owned))
		f.takeover = &Takeover{Epoch: f.epoch, Session: f.session, Primary: p.cfg.Name, Former: former, From: from, To: p.seq}
		f.begun, f.ready, f.holding, f.opened, f.told.ever = true, true, true, true, true
		f.log, f.life.broken = start, true
		f.log.sent = p.log.last // it may have got them from the former primary; resume finds out
		f.become(Rejoining, "it was a backup of the former primary too")
	}
	p.trim()
	p.settle(now, "the former primary's other backups can take over")
}
