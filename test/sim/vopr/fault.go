// SPDX-License-Identifier: Apache-2.0

package vopr

import (
	"fmt"
	"math/bits"
	"strings"

	"tandem/internal/cluster/tiebreak"
	"tandem/internal/core/ft"
	"tandem/internal/core/replica"
	"tandem/internal/core/world"
	sums "tandem/internal/core/world/checksum"
	"tandem/internal/machine/event"
	"tandem/test/sim"
)

// plan is what a seed draws before it begins.
type plan struct {
	hosts, vms, clients, keys int
	rounds                    int
	storms                    bool       // several faults at a time; otherwise one, of a cluster that is whole
	round, every, think       world.Time // faults last, and come
	timeout, hashEvery        world.Time
	cloneRate                 int
	disk                      event.DiskMode
	managed                   bool // by the cluster: the disks are tracked, and a backup's may be booted
	faults                    []fault
	several                   bool // see several.go
	bridged                   bool // see bridged.go
	backups                   int
	flushesWait               bool // see replica.Config
	onlyStores                bool // and all copies are of this release, so that commits can be counted

	long     bool
	strikes  int        // of a round, one at a time
	quiet    world.Time // before one, at most
	absence  world.Time // of a host without power, at most
	look     world.Time // of the cluster service, at most
	jump     world.Time // of clocks, at most
	patience world.Time // of a client before it asks again, at most
}

// draw chooses: each run knows some of the faults only, so that they don't always
// drown each other (Groce et al., Swarm Testing, 2012).
func draw(c *sim.Chance) plan {
	p := plan{
		hosts: 3 + c.IntN(3), vms: 1 + c.IntN(2), clients: 1 + c.IntN(4), keys: 1 + c.IntN(keys), rounds: 1 + c.IntN(2),
		storms: !c.OneIn(4), round: c.Between(200*ms, 2*sim.Second), every: c.Between(20*ms, 300*ms), think: 4 * ms << c.IntN(7),
		timeout: c.Between(60*ms, 300*ms), hashEvery: c.Between(2*ms, 50*ms),
		strikes: 2, quiet: 200 * ms, absence: 2 * sim.Second, look: 100 * ms, jump: 20 * ms, patience: 300 * ms,
	}
	if c.OneIn(3) {
		p.cloneRate = 100_000 << c.IntN(6)
	}
	p.pick(c)
	return p
}

// drawLong chooses a cluster that is watched for a day or so: it is idle most of the time,
// and what breaks may stay so for an hour. Its timeout is the product's or longer, the longer
// the more often: each gets as many heartbeats.
func drawLong(c *sim.Chance) plan {
	p := plan{
		hosts: 2 + c.IntN(3), vms: 1, clients: 1 + c.IntN(2), keys: 1 + c.IntN(keys), rounds: 1 + c.IntN(4),
		storms: !c.OneIn(4), round: c.Between(2*hour, 12*hour), every: c.Between(2*minute, 30*minute), think: c.Between(10*sim.Second, 10*minute),
		timeout: 300 * ms << (bits.Len(uint(1+c.IntN(31))) - 1), hashEvery: c.Between(10*ms, sim.Second),
		long: true, strikes: 3 + c.IntN(10), quiet: 2 * hour, absence: hour, look: 2 * sim.Second, jump: 10 * minute, patience: minute,
	}
	p.pick(c)
	return p
}

// pick chooses whose the disks are, and the faults.
func (p *plan) pick(c *sim.Chance) {
	if c.OneIn(3) {
		p.disk = event.ReplicatedDisk + event.DiskMode(c.IntN(2))
	} else if c.OneIn(3) {
		p.disk, p.managed = event.ReplicatedFlush, true
	}
	for _, f := range faults {
		if f.blow && !p.storms {
			continue
		}
		if c.OneIn(2) {
			p.faults = append(p.faults, f)
		}
		if f.often && c.OneIn(2) {
			p.faults = append(p.faults, f, f)
		}
	}
	if len(p.faults) == 0 {
		p.faults = append(p.faults, faults[0])
	}
}

func (p plan) String() string {
	var names []string
	for i, f := range p.faults {
		if i == 0 || p.faults[i-1].name != f.name {
			names = append(names, f.name)
		}
	}
	kind := "one failure at a time"
	if p.storms {
		kind = fmt.Sprintf("faults every %d ms", p.every/ms)
	}
	if p.several {
		kind = fmt.Sprintf("%d backups, %s", p.backups, strings.Replace(kind, "one failure", "two failures", 1))
	}
	disks := []string{"shared disks", "replicated disks", "replicated disks that are flushed together"}[p.disk]
	if p.managed {
		disks += " and managed by the cluster"
	}
	return fmt.Sprintf("%d hosts, %d VMs, %d clients of %d keys each, %s; %d rounds, timeout %d ms, %s: %s",
		p.hosts, p.vms, p.clients, p.keys, disks, p.rounds, p.timeout/ms, kind, strings.Join(names, ", "))
}

// weather sets how bad the networks and disks are for a round.
func (p *plan) weather(c *cluster) {
	odds := func(least, most int) int {
		if c.one(2) {
			return 0
		}
		return least + c.chance().IntN(most-least)
	}
	n := c.net
	n.Loss, n.Twice, n.Spoil = odds(3, 50), odds(3, 50), odds(10, 100)
	n.Late, n.LateBy = odds(20, 500), c.upTo(p.timeout/2)
	if n.Broken = 0; p.storms {
		n.Broken = odds(300, 3000)
	}
	for _, v := range c.vms {
		l := v.LAN
		l.Loss, l.Twice, l.Spoil = odds(3, 30), odds(3, 30), odds(5, 50)
		l.Late, l.LateBy = odds(5, 50), c.upTo(100*ms)
		for _, s := range v.disks() {
			s.Fail, s.Torn, s.Stall, s.StallBy = odds(4, 40), c.one(2), odds(10, 100), c.upTo(400*ms)
			if v.own != nil && !p.storms {
				s.Fail = 0 // it could cost the VM its backup before the one failure
			}
		}
		v.Arbiter.Forget = odds(2, 4)
	}
}

// fault is something that breaks; heal mends what lasts.
type fault struct {
	name  string
	blow  bool // it takes more than one copy, or more than a failure
	often bool
	do    func(c *cluster)
}

var faults = []fault{
	{"kill", false, true, func(c *cluster) { c.victim(func(k *copyOf) { k.p.Kill() }) }},
	{"crash in a turn", false, true, func(c *cluster) {
		c.victim(func(k *copyOf) { k.p.Crash(1+c.chance().IntN(60), c.one(3)) })
	}},
	{"host loses power", false, true, func(c *cluster) { c.powerOff(c.anyHost()) }},
	{"pause", false, false, func(c *cluster) {
		c.victim(func(k *copyOf) { c.pause(k, c.upTo(3*c.plan.timeout)) })
	}},
	{"freeze in a turn", false, false, func(c *cluster) {
		c.victim(func(k *copyOf) { k.p.Freeze(c.chance().IntN(60), c.upTo(3*c.plan.timeout)) })
	}},
	{"clock jumps", false, false, func(c *cluster) {
		c.victim(func(k *copyOf) {
			d, wall := c.upTo(c.plan.jump), c.upTo(sim.Second)-sim.Second/2
			c.jumped += d + max(wall, -wall) // a reset brings the guest's clock up to the host's date
			k.p.Jump(d, int64(wall))
		})
	}},
	{"slow host", false, false, func(c *cluster) {
		h := c.anyHost()
		h.slow = 1 << c.chance().IntN(8)
		c.say("%s is slow: %d", h.name, h.slow)
	}},
	{"one way cut", false, false, func(c *cluster) { c.cut(c.anyHost(), c.anyHost()) }},
	{"cut", false, false, func(c *cluster) { a, b := c.anyHost(), c.anyHost(); c.cut(a, b); c.cut(b, a) }},
	{"host cut off", false, false, func(c *cluster) {
		a := c.anyHost()
		for _, b := range c.hosts {
			c.cut(a, b)
			c.cut(b, a)
		}
		if c.one(2) {
			a.noArbiter, a.noStore, a.noSwitch = true, true, true
			c.changed(a)
		}
	}},
	{"only the channel is lost", false, false, func(c *cluster) {
		c.victim(func(k *copyOf) {
			c.say("no stream reaches %s", k.host.name)
			for _, h := range c.hosts {
				c.only.streams[h.id][k.host.id] = h != k.host
			}
			if c.one(2) {
				k.end.ResetAll()
			}
		})
	}},
	{"only heartbeats are lost", false, false, func(c *cluster) {
		h := c.anyHost()
		c.say("no heartbeat reaches %s", h.name)
		for _, from := range c.hosts {
			c.only.beats[from.id][h.id] = from != h
		}
	}},
	{"reset", false, false, func(c *cluster) { c.victim(func(k *copyOf) { k.end.ResetAll() }) }},
	{"arbiter away", false, false, func(c *cluster) { c.anyVM().Arbiter.Down = true; c.say("the arbiter is away") }},
	{"arbiter out of reach", false, false, func(c *cluster) { h := c.anyHost(); h.noArbiter = true; c.changed(h) }},
	{"store away", false, false, func(c *cluster) { c.anyVM().Storage.Down = true; c.say("the store is away") }},
	{"store out of reach", false, false, func(c *cluster) { h := c.anyHost(); h.noStore = true; c.changed(h) }},
	{"switch out of reach", false, false, func(c *cluster) { h := c.anyHost(); h.noSwitch = true; c.changed(h) }},
	{"a drive hangs", false, false, func(c *cluster) { c.ownDisk("hangs", func(s *sim.Storage) { s.Down = true }) }},
	{"a drive is full", true, false, func(c *cluster) { c.ownDisk("is full", func(s *sim.Storage) { s.Full = true }) }},
	{"slow claims", false, false, func(c *cluster) { h := c.anyHost(); h.lazy = c.upTo(400 * ms); c.changed(h) }},
	{"second backup", false, false, func(c *cluster) {
		if on := c.anyVM().primary(); on != nil {
			if h := c.place(on.host); h != nil {
				c.backup(on, h)
			}
			c.w.After(5*ms, on.end.Reset) // it may be there first
		}
	}},
	{"operator", false, false, func(c *cluster) { c.operate() }},
	{"pause with a held output", false, false, (*cluster).pauseHolder},
	{"kill during a disk request", false, false, (*cluster).killDuringRequest},
	{"kill before an acknowledgement", false, false, (*cluster).killBeforeAck},
	{"blackout", true, false, func(c *cluster) {
		c.say("blackout")
		for _, h := range c.hosts {
			c.powerOff(h)
		}
		for _, v := range c.vms {
			v.Storage.PowerLoss()
		}
		for _, h := range c.hosts {
			c.powerOn(h)
		}
	}},
	{"power cut", true, false, (*cluster).powerCut},
	{"hasty restart", true, false, func(c *cluster) {
		v := c.anyVM()
		if h := c.place(nil); h != nil {
			c.say("somebody starts %s again, whatever runs", v.Name)
			c.boot(v, h)
		}
	}},
}

// strike has a fault happen, or one end.
func (c *cluster) strike() {
	if c.plan.storms && c.one(4) {
		c.heal()
		return
	}
	c.plan.faults[c.chance().IntN(len(c.plan.faults))].do(c)
}

// disks are those that the VM may have written to.
func (v *vm) disks() []*sim.Storage {
	if v.own != nil {
		return v.own
	}
	return []*sim.Storage{v.Storage}
}

// ownDisk does something to one host's copy of a replicated disk.
func (c *cluster) ownDisk(what string, do func(*sim.Storage)) {
	if v, h := c.anyVM(), c.anyHost(); v.own != nil {
		c.say("the disk of %s on %s %s", v.Name, h.name, what)
		do(v.own[h.id])
	}
}

func (c *cluster) anyHost() *host { return c.hosts[c.chance().IntN(len(c.hosts))] }
func (c *cluster) anyVM() *vm     { return c.vms[c.chance().IntN(len(c.vms))] }

// victim is a copy of a VM that is there.
func (c *cluster) victim(do func(k *copyOf)) {
	var all []*copyOf
	for _, k := range c.anyVM().copies {
		if !k.p.Gone() {
			all = append(all, k)
		}
	}
	if len(all) > 0 {
		do(all[c.chance().IntN(len(all))])
	}
}

func (c *cluster) powerOff(h *host) {
	if h.up {
		c.halt(h)
		c.w.After(c.upTo(c.plan.absence), func() { c.powerOn(h) })
	}
}

// halt ends everything on a host, which stays off.
func (c *cluster) halt(h *host) {
	c.say("%s loses power", h.name)
	h.up, h.daemon, h.saved.memory = false, nil, tiebreak.SavedState{}
	for _, k := range c.on(h) {
		k.p.PullPlug()
		h.gone = append(h.gone, k.p)
	}
	for _, v := range c.vms {
		if v.own != nil {
			v.own[h.id].PowerLoss()
		}
	}
}

func (c *cluster) powerOn(h *host) {
	if h.up {
		return
	}
	c.say("%s is up again", h.name)
	h.up = true
	for _, p := range h.gone {
		p.Reboot()
	}
	h.gone = nil
	c.startDaemon(h)
}

// on lists the copies on a host.
func (c *cluster) on(h *host) (list []*copyOf) {
	for _, v := range c.vms {
		for _, k := range v.copies {
			if k.host == h && !k.p.Gone() {
				list = append(list, k)
			}
		}
	}
	return list
}

func (c *cluster) cut(from, to *host) {
	if from != to {
		c.say("nothing goes from %s to %s", from.name, to.name)
		c.away[from.id][to.id] = true
	}
}

// changed tells the copies on a host what they can reach now.
func (c *cluster) changed(h *host) {
	c.say("%s reaches: arbiter %v, store %v, switch %v", h.name, !h.noArbiter, !h.noStore, !h.noSwitch)
	for _, v := range c.vms {
		for _, k := range v.copies {
			if k.host == h {
				c.reach(k)
			}
		}
	}
}

// heal ends all that lasts; in a calm the weather is fine too.
func (c *cluster) heal() {
	c.say("what was broken is mended")
	for _, h := range c.hosts {
		was := *h
		h.slow, h.noArbiter, h.noStore, h.noSwitch, h.lazy = 1, false, false, false, 0
		if was.noArbiter || was.noStore || was.noSwitch || was.lazy != 0 {
			c.changed(h)
		}
		c.powerOn(h)
		clear(c.away[h.id])
		clear(c.only.streams[h.id])
		clear(c.only.beats[h.id])
	}
	for _, v := range c.vms {
		v.Arbiter.Down, v.Storage.Down = false, false
		for _, s := range v.own {
			s.Down, s.Full = false, false
		}
	}
	if c.calm {
		n := c.net
		n.Loss, n.Twice, n.Spoil, n.Late, n.Broken = 0, 0, 0, 0, 0
		for _, v := range c.vms {
			l := v.LAN
			l.Loss, l.Twice, l.Spoil, l.Late, v.Arbiter.Forget = 0, 0, 0, 0, 0
			for _, s := range v.disks() {
				s.Fail, s.Stall = 0, 0
			}
		}
	}
	c.pair.rewire()
	c.net.Retry()
}

// operate has somebody ask for what operators ask for (paper §3.3).
func (c *cluster) operate() {
	v := c.anyVM()
	on := v.primary()
	if on == nil || on.p.InTurn() || on.p.Gone() {
		return
	}
	var err error
	what := []string{"switch", "detach", "CPU share", "reset", "power off", "yield", "verify"}[c.chance().IntN(7)]
	switch what {
	case "switch":
		err = on.Switch()
	case "detach":
		err = on.Detach()
	case "yield":
		err = on.Yield("the cluster finds this host unfit")
	case "verify":
		err = on.Verify(replica.VerifyOptions{Rate: sums.DefaultVerifyRate})
	case "CPU share":
		err = on.SetCPUShare(100 + c.chance().IntN(ft.FullShare-100))
	case "reset":
		if err = on.Reset(); err == nil {
			v.boots++
		}
	case "power off":
		if !c.plan.storms {
			return
		}
		err = on.PowerOff()
	}
	c.say("the operator asks %s for %s: %v", on.p.Name, what, err)
	on.p.Wake()
}

func contains(s, part string) bool { return strings.Contains(s, part) }
