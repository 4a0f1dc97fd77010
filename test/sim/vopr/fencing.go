// SPDX-License-Identifier: Apache-2.0

package vopr

import (
	"fmt"
	"slices"

	"tandem/internal/cluster/tiebreak"
	"tandem/internal/core/world"
	"tandem/test/sim"
)

// The marks of runs with fence devices.
const (
	markSwitchedOff = "a server is switched off"
	markSecondTurn  = "the second server gives an order"
	markHealed      = "the cable is back while an order is under way"
	markRefused     = "a waiver is refused"
	markInherited   = "a new daemon finds an order under way"
	markUnconfirmed = "an order is not confirmed"
)

// Fencing lists the marks that enough runs with fence devices must reach.
var Fencing = []string{markSwitchedOff, markSecondTurn, markHealed, markRefused, markInherited, markUnconfirmed, "a primary used the tie-breaker"}

// pair is what surrounds two servers without a witness: their networks, their etcd and their fence devices.
type pair struct {
	c         *cluster
	servers   [2]server
	hasLAN    bool       // the VMs are on bridges, so the servers have answers from a LAN and from each other
	echoEvery world.Time // and how often they hear each other
	cut       bool       // the cluster's network is cut
	split     bool       // the LAN is split, and each server still has answers from its half
	dead      *host      // that was confirmed to be off, and has not rejoined
}

// server is one of a pair.
type server struct {
	device       device
	hangs        bool       // it has power, although its host is not up
	offLAN       bool       // its port passes nothing, and keeps its carrier
	fenced       bool       // in this round
	echo, served world.Time // by its own clock; see tiebreak.Sight
}

// device switches a server off.
type device struct {
	exists, timed bool
	shared        bool       // it is on the cluster's network
	dead          bool       // it has no power
	login, delay  world.Time // of each agent, and of the switch
}

// agent is one run of a fence agent.
type agent struct{ ended bool }

func (c *cluster) drawPair() *pair {
	p := &c.plan
	p.hosts, p.vms, p.clients, p.rounds, p.long, p.faults = 2, 1+c.chance().IntN(3), 1, 3, true, nil
	p.timeout, p.think, p.patience, p.look, p.hashEvery, p.cloneRate = 300*ms<<c.chance().IntN(3), 2*sim.Second, sim.Second, sim.Second, sim.Second, 0
	r := &pair{c: c, hasLAN: !c.one(4), echoEvery: 2 * sim.Second}
	for i := range r.servers {
		d := device{exists: !c.one(8), timed: true, shared: c.one(4), login: 100*ms + c.upTo(300*ms), delay: 50*ms + c.upTo(sim.Second)}
		switch c.chance().IntN(6) {
		case 0:
			d.delay = c.upTo(30 * sim.Second)
		case 1:
			d.login = c.upTo(8 * sim.Second)
		case 2:
			d.timed = false
		}
		r.servers[i].device = d
	}
	c.say("%+v, LAN %v", r.servers, r.hasLAN)
	for i := range r.servers {
		c.w.After(c.upTo(sim.Second), func() { r.askLAN(i) })
		c.w.After(c.upTo(2*sim.Second), func() { r.sendEcho(i) })
	}
	return r
}

func (p *pair) other(h *host) *host { return p.c.hosts[1-h.id] }

func (p *pair) askLAN(i int) {
	if d := p.c.hosts[i].daemon; d != nil && !p.servers[i].offLAN {
		p.servers[i].served = d.now()
	}
	p.c.w.After(sim.Second+p.c.upTo(250*ms), func() { p.askLAN(i) })
}

// sendEcho has the rhythm of package tap. The other server's daemon sends the frame back.
func (p *pair) sendEcho(i int) {
	next := 250 * ms
	lanJoins := !p.split && !p.servers[0].offLAN && !p.servers[1].offLAN
	if h := p.c.hosts[i]; h.up && p.other(h).daemon != nil && lanJoins {
		p.servers[i].echo, next = (&daemon{c: p.c, h: h}).now(), p.echoEvery
	}
	p.c.w.After(next, func() { p.sendEcho(i) })
}

// describe adds the fence device and the LAN to what a daemon sees. A daemon that has not read the records does not know the
// device.
func (p *pair) describe(d *daemon, s *tiebreak.Sight) {
	own, dev := p.servers[d.h.id], p.servers[1-d.h.id].device
	s.First, s.Served = d.h.id == 0, d.now()
	if p.hasLAN {
		s.Echo, s.Served = own.echo, own.served
	}
	s.Device.Ready = dev.exists && d.read != nil
	if dev.timed {
		s.Device.Cuts, s.Device.Confirms = dev.login+dev.delay, 2*dev.login+dev.delay
	}
}

func (p *pair) isDead(name string) bool { return p != nil && p.dead != nil && p.dead.name == name }

// isJoined reports whether the two members of etcd reach each other.
func (p *pair) isJoined() bool {
	return !p.cut && p.c.hosts[0].daemon != nil && p.c.hosts[1].daemon != nil
}

func (p *pair) isFencing() bool {
	return slices.ContainsFunc(p.c.hosts, func(h *host) bool { return h.saved.memory.Order != 0 })
}

// rewire works out who reaches whom, and who has a quorum.
func (p *pair) rewire() {
	if p == nil {
		return
	}
	if p.isJoined() {
		p.dead = nil
	}
	for _, h := range p.c.hosts {
		p.c.away[h.id][1-h.id] = p.cut
		if lacks := !p.isJoined() && (p.dead != p.other(h) || h.daemon == nil); lacks != h.noArbiter {
			h.noArbiter = lacks
			p.c.changed(h)
		}
	}
	p.c.net.Retry()
}

// begin carries out an action that concerns the other server.
func (p *pair) begin(d *daemon, a tiebreak.Action, done func(tiebreak.Outcome)) {
	switch a.Kind {
	case tiebreak.AskPromise:
		p.ask(d, done, func(to *daemon) tiebreak.Outcome {
			promise, granted := to.Promise(to.now(), a.Term)
			return tiebreak.Outcome{Promise: promise, Failed: !granted}
		})
	case tiebreak.AskWaiver:
		p.ask(d, done, func(to *daemon) tiebreak.Outcome {
			granted := to.Waive(to.now(), a.VM)
			if !granted {
				p.c.res.Marks.Add(markRefused)
			}
			return tiebreak.Outcome{Failed: !granted}
		})
	case tiebreak.SwitchOff, tiebreak.Probe:
		p.runAgent(d, a, done)
	case tiebreak.Continue:
		d.after(sim.Second, func() {
			p.c.say("%s continues without the other server", d.h.name)
			p.dead = p.other(d.h)
			p.rewire()
			done(tiebreak.Outcome{})
		})
	default:
		p.c.say("%s has news %d", d.h.name, a.News)
		if a.News == tiebreak.Unconfirmed {
			p.c.res.Marks.Add(markUnconfirmed)
		}
	}
}

// ask sends a request to the other daemon. A few are so slow that they arrive, or are answered, after their sender has given up.
func (p *pair) ask(d *daemon, done func(tiebreak.Outcome), answer func(*daemon) tiebreak.Outcome) {
	over, to := false, p.other(d.h)
	end := func(o tiebreak.Outcome) {
		if !over {
			over = true
			done(o)
		}
	}
	way := func() world.Time {
		if p.c.calm || !p.c.one(10) {
			return p.c.upTo(2 * ms)
		}
		return p.c.upTo(1500 * ms)
	}
	d.after(sim.Second, func() { end(tiebreak.Outcome{Failed: true, Silent: true}) })
	p.c.w.After(way(), func() {
		if p.cut || !to.up {
			return
		}
		o := tiebreak.Outcome{Failed: true} // the kernel refuses the connection
		if to.daemon != nil {
			o = answer(to.daemon)
			to.daemon.act()
		}
		d.after(way(), func() {
			if !p.cut {
				end(o)
			}
		})
	})
}

// runAgent logs in, tries until it reaches the device, and waits for the switch. The device may be a fifth slower than in its test.
func (p *pair) runAgent(d *daemon, a tiebreak.Action, done func(tiebreak.Outcome)) {
	c, target, run := p.c, p.other(d.h), &agent{}
	s := &p.servers[target.id]
	if d.agent != nil {
		d.agent.ended = true
	}
	d.agent = run
	end := func(o tiebreak.Outcome) {
		if !run.ended {
			run.ended = true
			done(o)
		}
	}
	if a.Kind == tiebreak.SwitchOff {
		p.checkOrder(d.h)
	}
	var try func()
	try = func() {
		switch {
		case run.ended:
		case s.device.dead || s.device.shared && p.cut:
			d.after(250*ms, try)
		case a.Kind == tiebreak.Probe:
			end(tiebreak.Outcome{Off: !target.up && !s.hangs})
		default:
			delay := s.device.delay + c.upTo(s.device.delay/5)
			c.w.After(delay, func() { p.switchOff(target) })
			d.after(delay, func() { end(tiebreak.Outcome{}) })
		}
	}
	d.after(s.device.login, try)
	d.after(a.Until-d.now(), func() { end(tiebreak.Outcome{Failed: true}) })
}

func (p *pair) checkOrder(by *host) {
	p.c.say("%s orders the other server off", by.name)
	if p.hasLAN && p.servers[by.id].offLAN {
		p.c.w.Breach("%s has lost its LAN, and switches the other server off", by.name)
	}
	if by.id == 1 {
		p.c.res.Marks.Add(markSecondTurn)
	}
}

func (p *pair) switchOff(h *host) {
	s := &p.servers[h.id]
	if !h.up && !s.hangs {
		return
	}
	p.c.res.Marks.Add(markSwitchedOff)
	s.fenced, s.hangs = true, false
	if p.servers[1-h.id].fenced {
		p.c.w.Breach("the servers have switched each other off")
	}
	if h.up {
		p.c.halt(h)
	}
	p.rewire()
}

// round has one kind of fault, and checks that the VMs are served afterwards although nobody switches a server on.
func (p *pair) round() {
	c := p.c
	c.rest()
	if !c.w.RunUntil(minute, func() bool {
		return !slices.ContainsFunc(c.vms, func(v *vm) bool { return !v.protected() || !v.Arbiter.Reserved })
	}) {
		c.w.Breach("the primaries get no tie-breaker")
	}
	c.w.Run(20*sim.Second + c.upTo(2*sim.Second)) // a daemon that has just started leaves the first server a long turn
	restarts, h := c.res.Restarts, c.anyHost()
	if c.one(3) {
		p.loseServer(h)
	} else {
		p.cutForAWhile(h)
	}
	if c.res.Restarts != restarts {
		c.w.Breach("a VM was lost by a failure that it must survive")
	}
	c.w.Run(p.longestPause()) // for any order that is still under way
	p.cut = false
	for i := range p.servers {
		s := &p.servers[i]
		s.offLAN, s.hangs, s.fenced, s.device.dead = false, false, false, false
	}
}

// longestPause is what the status would state.
func (p *pair) longestPause() (longest world.Time) {
	for _, h := range p.c.hosts {
		if h.daemon != nil && p.servers[1-h.id].device.exists {
			pause, _ := h.daemon.Outlook()
			longest = max(longest, pause)
		}
	}
	return longest
}

// loseServer lets a server fail permanently. The primaries on the other server must continue in any case. The VMs of the failed
// server must fail over if its fence device answers.
func (p *pair) loseServer(h *host) {
	c, s, last := p.c, &p.servers[h.id], p.other(h)
	pause, fault := p.longestPause(), c.chance().IntN(4)
	s.device.dead = c.one(4)
	provable := s.device.exists && !s.device.dead
	c.say("%s fails in way %d, and its device has power: %v", h.name, fault, provable)
	switch {
	case fault == 0 && p.hasLAN:
		p.cut, s.offLAN, provable = true, true, provable && !s.device.shared
	default:
		c.halt(h)
		s.hangs = fault > 1
	}
	p.rewire()
	p.awaitService(pause, slices.DeleteFunc(slices.Clone(c.vms), func(v *vm) bool { return !provable && c.holderOf(v) == h }), last)
	if provable && !c.w.RunUntil(pause+slack, func() bool { return p.dead == h }) {
		c.w.Breach("%s does not continue without %s", last.name, h.name)
	}
}

// cutForAWhile cuts the servers off from each other, once or several times, and may restart a daemon meanwhile.
// Without fence devices every VM survives that, so it must do so with them.
func (p *pair) cutForAWhile(h *host) {
	c, pause := p.c, p.longestPause()
	c.calm = false
	p.servers[c.anyHost().id].device.dead = c.one(6)
	if c.one(3) {
		c.w.After(c.upTo(pause), func() { p.restartDaemon(c.anyHost()) })
	}
	// A second cut could hide a device that has just acted, and its proof would then come too late whatever the rules are.
	for again := true; again; again = c.one(3) && !p.servers[0].device.shared && !p.servers[1].device.shared {
		length := c.upTo([]world.Time{6 * sim.Second, pause + slack}[c.chance().IntN(2)])
		p.cut, p.split, p.servers[h.id].offLAN = true, !c.one(4), c.one(2)
		c.say("a cut of %d ms; the LAN is split: %v; %s loses it: %v", length/ms, p.split, h.name, p.servers[h.id].offLAN)
		p.rewire()
		c.w.Run(length)
		c.say("the cut is over")
		p.cut, p.split, p.servers[h.id].offLAN = false, false, false
		p.rewire()
		if p.isJoined() && p.isFencing() {
			c.res.Marks.Add(markHealed)
		}
		c.w.Run(c.upTo(4 * sim.Second))
	}
	c.calm = true
	c.w.Run(pause) // a VM that is served at first may still lose its server
	p.awaitService(max(pause, tiebreak.UntimedTerm.Promise), c.vms, nil)
}

func (p *pair) restartDaemon(h *host) {
	p.c.say("the daemon of %s ends", h.name)
	h.daemon = nil
	p.rewire()
	p.c.w.After(p.c.upTo(2*sim.Second), func() {
		if h.up && h.saved.memory.Order != 0 {
			p.c.res.Marks.Add(markInherited)
		}
		p.c.startDaemon(h)
	})
}

// slack is what a failover takes beyond the stated pause: the restart of etcd, and a few passes of the daemon.
const slack = 3 * sim.Second

// awaitService requires that some VMs have a primary within a pause, on a certain host if one is given, and then answer their clients.
func (p *pair) awaitService(pause world.Time, vms []*vm, on *host) {
	c := p.c
	lacking := func(v *vm) bool { return v.primary() == nil || on != nil && v.primary().host != on }
	end := c.w.Now() + pause + slack
	c.w.Run(c.plan.timeout + 200*ms) // until the copies have noticed
	c.w.RunUntil(end-c.w.Now(), func() bool { return !slices.ContainsFunc(vms, lacking) })
	for _, v := range vms {
		answered := v.clients[0].answered
		if lacking(v) || !c.w.RunUntil(minute, func() bool { return v.clients[0].answered > answered }) {
			c.w.Breach("%s is not served after a pause of %s:\n%s", v.Name, fmt.Sprint((pause+slack)/ms, " ms"), v.describe())
		}
	}
}
