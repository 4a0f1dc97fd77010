// SPDX-License-Identifier: Apache-2.0

package ft

import (
	"errors"
	"fmt"
	"slices"

	"tandem/internal/machine/event"
)

// What a backup does only if it is one of several: see rules 13 to 16 of the package comment.
//
//	winner                                              loser
//	Claiming: names the loser                           Claiming: the record names this copy
//	Draining, Fencing, Live                             Rejoining: Follow the winner's address
//	its Follower is Rejoining   ── Takeover, Hello ──►  cuts its log where the winner's ended
//	Protected                   ◄── Hello ──            Replaying
//	                            ── Members, Entries ──►
//	Release                     ◄── Ack ──

// group is what a backup knows about the other copies. It is empty in a pair.
type group struct {
	primary      string        // from which the log came
	others       []Member      // the backups that could claim
	stable       event.Seq     // they all have the log up to here
	rest         []event.Entry // of a winner: what was not stable
	won          bool          // the claim is won, and the log is being executed
	recheckEpoch bool          // a fence failed, so the arbiter is asked whether the epoch is still the newest
	slack        int           // bytes in the buffer that a new primary does not know of
}

// Winner is the arbiter's record, to which a claim has lost.
type Winner struct {
	Epoch   event.Epoch
	Owner   string
	Backups []string
}

// grouped reports whether another backup may have to follow this one, or this one another.
func (b *Backup) grouped() bool { return len(b.group.others) > 0 }

// members takes the primary's list. The arbiter's record may have told of a newer epoch already.
func (b *Backup) members(m Members) error {
	if !b.agreed {
		return errors.New("the primary listed its backups at an unexpected time")
	}
	if b.group.primary = m.Primary; m.Epoch >= b.owned {
		b.owned, b.group.others = m.Epoch, m.Others
	}
	b.hand()
	return nil
}

// hand gives the replica the complete groups that it may execute (rule 13).
func (b *Backup) hand() {
	n := len(b.waiting)
	if b.grouped() && !b.group.won {
		for n > 0 && (b.waiting[n-1].Seq > b.group.stable || !b.waiting[n-1].GoLive) {
			n--
		}
	}
	if n == 0 || !b.loaded {
		return
	}
	b.handed = event.Entry{Seq: b.waiting[n-1].Seq, Step: b.waiting[n-1].Step}
	b.do(Apply{b.waiting[:n:n]})
	if b.waiting = b.waiting[n:]; len(b.waiting) == 0 {
		b.waiting = nil
	}
}

// names are those of the backups that this one's claim names.
func (b *Backup) names() (names []string) {
	for _, m := range b.group.others {
		names = append(names, m.Name)
	}
	return names
}

// contend goes for the next epoch. One of several backups claims first, because it can't follow the
// winner once it has executed what the winner may lack.
func (b *Backup) contend(why string) {
	if b.grouped() {
		b.claim(why)
		return
	}
	b.change(Draining, "%s", why)
	b.hand()
	b.drained()
}

// succeed executes the rest of the log, now that nobody else can be the one to go on.
func (b *Backup) succeed() {
	b.bye(Bye{Why: Succeeded}) // the channel is still there if the primary has handed over
	b.group.won, b.group.rest = true, slices.Clone(b.waiting)
	b.change(Draining, "this copy won the claim")
	b.hand()
	b.drained()
}

// Outbid reports that a Claim is lost, and the arbiter's newest record. A backup that the record names
// is still one (rule 15). It follows the owner if it can, and otherwise claims the next epoch.
func (b *Backup) Outbid(now Time, epoch event.Epoch, w Winner) {
	if b.state != Claiming || epoch != b.owned+1 || w.Epoch < epoch || b.diverged || !slices.Contains(w.Backups, b.cfg.Name) {
		b.Claimed(now, epoch, Lost)
		return
	}
	b.hangup()
	known, drained := b.group.others, !b.grouped()
	b.owned, b.retryAfter = w.Epoch, 0
	b.group.others = slices.DeleteFunc(slices.Clone(known), func(m Member) bool { return !slices.Contains(w.Backups, m.Name) })
	i := slices.IndexFunc(known, func(m Member) bool { return m.Name == w.Owner })
	switch {
	case drained:
		b.ask()
	case i < 0: // the primary that it has left: it never goes back (rule 7)
		b.contend(fmt.Sprintf("the lost primary had won epoch %d, and named this copy", w.Epoch))
	default:
		b.life = detector{last: now}
		b.change(Rejoining, "%s won the claim, and named this copy as its backup", w.Owner)
		b.do(Follow{known[i].Address})
	}
}

// awaitWinner gives the winner time to execute the rest of its log and to fence.
func (b *Backup) awaitWinner(now Time) {
	if b.life.run(now, b.cfg.MaxGap); b.life.silence >= b.hung(b.cfg.Timeout)+b.cfg.LagStop {
		b.hangup()
		b.contend(fmt.Sprintf("the winner of the claim has not answered for %d ms", b.life.silence/Millisecond))
	}
}

// rejoin takes the first message on a channel of a backup that is Rejoining.
func (b *Backup) rejoin(now Time, m Message) error {
	switch m := m.(type) {
	case Takeover:
		return b.takeover(now, m)
	case Bye:
		if m.Why == Dismissed {
			b.halt("dismissed by the new primary: " + m.Text)
			return nil
		}
	}
	b.hangup()
	b.do(Dial{})
	return nil
}

// takeover goes on with the new primary's log, from the last entry that both have (rule 16).
func (b *Backup) takeover(now Time, m Takeover) error {
	switch {
	case m.Former != b.group.primary:
		return fmt.Errorf("the new primary continues the log of %s, and this copy has the log of %s", m.Former, b.group.primary)
	case b.handed.Seq > m.To || b.complete < m.From || m.Session == 0:
		return fmt.Errorf("the new primary can continue from an entry between %d and %d, and this copy between %d and %d", m.From, m.To, b.handed.Seq, b.complete)
	}
	keep := min(b.complete, m.To)
	b.waiting = slices.Clip(b.waiting[:keep-b.handed.Seq])
	b.discard(keep)
	if b.step = b.handed.Step; len(b.waiting) > 0 {
		b.step = b.waiting[len(b.waiting)-1].Step
	}
	if b.powerOff > keep {
		b.powerOff = 0
	}
	b.group.primary, b.group.stable, b.group.slack = m.Primary, b.handed.Seq, b.bytes
	b.side = newSide(now, b.base, RoleBackup)
	b.epoch, b.session, b.met, b.echo, b.older = m.Epoch, m.Session, true, 0, keep
	b.change(Replaying, "this copy follows the new primary from entry %d", keep)
	b.connected(now, b.received, b.step)
	return nil
}
