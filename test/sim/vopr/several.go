// SPDX-License-Identifier: Apache-2.0

package vopr

import (
	"slices"

	"tandem/internal/core/ft"
	"tandem/internal/core/replica"
	"tandem/internal/core/replica/report"
	"tandem/internal/core/world"
	"tandem/internal/machine"
	"tandem/internal/machine/event"
	"tandem/test/sim"
)

// This file has the runs with several backups. A storm draws from all faults, and also from passive followers and planned moves.
// In a run without storms, a fully protected VM gets two faults in quick succession, or one in the middle of a move, and must
// survive without booting from its disk. A backup that was protected must always be able to follow a winner that was protected
// too.

// Several are the marks that enough runs with several backups must reach.
var Several = []string{
	"a backup rejoined", "a backup waited for the winner in vain", "a backup claimed again after its lost primary",
	"one of several backups was dropped", "a winner gave up waiting for a backup", "a passive follower executes the log",
	"a move changed the primary", "a move replaced a backup", "two faults came together",
}

// losses are the faults that cost a VM one copy at most.
var losses = []string{"kill", "crash in a turn", "host loses power", "pause", "freeze in a turn", "one way cut", "cut", "reset"}

// widen turns a plan into one with several backups.
func (p *plan) widen(c *sim.Chance) {
	p.several, p.backups, p.hosts = true, 2, max(p.hosts, 4)
	if c.OneIn(4) {
		p.backups = 1 // a second backup exists only during moves
	}
	if p.storms = c.OneIn(2); p.storms {
		p.faults = append(p.faults, fault{name: "move", do: func(c *cluster) { c.move(c.anyVM()) }}, fault{name: "passive follower", do: (*cluster).observe})
		return
	}
	p.faults = slices.DeleteFunc(slices.Clone(faults), func(f fault) bool { return !slices.Contains(losses, f.name) })
	p.faults = append(p.faults, p.faults[:3]...)
}

// second adds to a single fault what a VM with several backups must also survive.
func (c *cluster) second() {
	if c.one(4) {
		c.observe()
	}
	if c.plan.backups == 1 || c.one(3) {
		c.move(c.anyVM())
		c.w.Run(c.upTo(c.plan.timeout >> c.chance().IntN(4)))
		return
	}
	c.strike()
	c.w.Run(c.upTo(8 * c.plan.timeout >> c.chance().IntN(12)))
	c.res.Marks.Add("two faults came together")
}

// introduce sets what a copy tells its peer about itself. Some backups have kept no memory.
func (c *cluster) introduce(k *copyOf) {
	k.end.Self = world.Peer{Member: ft.Member{Name: k.p.Name, Address: k.p.Name}, Additional: c.plan.several, Reuses: c.names%7 != 0}
}

// vacant returns a host that has no copy of a VM, or nil if it finds none.
func (c *cluster) vacant(v *vm) *host {
	for range c.hosts {
		h := c.anyHost()
		if h.up && !slices.ContainsFunc(v.copies, func(k *copyOf) bool { return k.host == h && !k.passive }) {
			return h
		}
	}
	return nil
}

// replenish gives a VM as many backups as the plan says. A backup that may still rejoin counts.
func (c *cluster) replenish(v *vm, on *copyOf) {
	n := 0
	for _, k := range v.copies {
		isLiveBackup := !k.passive && !k.p.Gone() && k.Role() == ft.RoleBackup
		if k != on && isLiveBackup && (k.to == on || k.Status().State != ft.Receiving) {
			n++
		}
	}
	if n >= c.plan.backups {
		return
	}
	if h := c.vacant(v); h != nil {
		c.backup(on, h)
	}
}

// protectedBy counts a primary's backups if all of them could take over, and is 0 otherwise.
func (k *copyOf) protectedBy() (n int) {
	for _, f := range k.Followers() {
		switch {
		case f.Passive:
		case f.State != ft.Protected:
			return 0
		default:
			n++
		}
	}
	return n
}

// move first adds a backup, and then hands over to it or dismisses another backup.
func (c *cluster) move(v *vm) {
	on, h := v.primary(), c.vacant(v)
	if on == nil || h == nil {
		return
	}
	c.backup(on, h)
	c.finishMove(on, v.copies[len(v.copies)-1], c.one(2))
}

func (c *cluster) finishMove(on, added *copyOf, primary bool) {
	switch {
	case on.p.Gone() || added.p.Gone():
		return
	case on.p.InTurn() || !added.protected:
		c.w.After(c.plan.look/50, func() { c.finishMove(on, added, primary) })
		return
	}
	var err error
	what, oldest := "a move changed the primary", on.Followers()
	switch i := slices.IndexFunc(oldest, func(f replica.Follower) bool { return !f.Passive && f.Name != added.p.Name }); {
	case i < 0:
		return
	case primary:
		err = on.SwitchTo(added.p.Name)
	default:
		what, err = "a move replaced a backup", on.DetachBackup(oldest[i].Name)
	}
	c.say("the operator asks %s: %s: %v", on.p.Name, what, err)
	if err == nil {
		c.res.Marks.Add(what)
	}
	on.p.Wake()
}

// observe attaches a passive follower, which must get every entry after its clone.
func (c *cluster) observe() {
	on, h := c.anyVM().primary(), c.place(nil)
	if on == nil || h == nil {
		return
	}
	k := c.process(on.v, h)
	k.to, k.passive, k.end = on, true, c.net.Join(k.p, on.end)
	c.introduce(k)
	k.end.Self.Passive, k.end.Self.Additional = true, false
	cfg, last := c.config(k), event.Seq(0)
	cfg.Loaded = func(_ *machine.Machine, seq event.Seq) error { last = seq; return nil }
	cfg.Sink = func(e event.Entry) error {
		last++
		if e.Seq != last {
			c.w.Breach("%s gets entry %d in place of %d", k.p.Name, e.Seq, last)
		}
		c.res.Marks.Add("a passive follower executes the log")
		return nil
	}
	w := c.outside(k)
	w.Site, w.Terminal = nil, nil
	var err error
	if k.Replica, err = replica.NewPassive(cfg, w); err != nil {
		c.w.Breach("passive follower: %v", err)
		return
	}
	c.say("%s is to be a passive follower of %s", k.p.Name, on.p.Name)
	k.p.Start()
	k.end.Redial()
}

// reportSeveral checks an event of a copy in a run with several backups.
func (c *cluster) reportSeveral(k *copyOf, e replica.Event) {
	find := func(is func(*copyOf) bool) *copyOf {
		if i := slices.IndexFunc(k.v.copies, is); i >= 0 {
			return k.v.copies[i]
		}
		return &copyOf{}
	}
	switch {
	case e.Kind == report.Diverged:
		c.w.Breach("%s has diverged: %s", k.p.Name, e.Text)
	case e.Kind == report.FollowerChanged && e.To == ft.Protected:
		find(func(b *copyOf) bool { return contains(e.Text, b.p.Name+":") }).protected = true
	case e.Kind == report.FollowerChanged && e.From == ft.Rejoining && e.To == ft.Claiming:
		c.res.Marks.Add("a winner gave up waiting for a backup")
	case e.Kind == report.FollowerChanged && e.From == ft.Claiming && k.Status().State == ft.Protected:
		c.res.Marks.Add("one of several backups was dropped")
	case e.Kind == report.StateChanged && contains(e.Text, "the new primary can continue from"):
		if k.protected && find(func(w *copyOf) bool { return w.p == k.end.Primary() }).protected {
			c.w.Breach("%s can't follow the winner: %s", k.p.Name, e.Text)
		}
	}
}
