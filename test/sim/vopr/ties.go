// SPDX-License-Identifier: Apache-2.0

package vopr

import (
	"maps"
	"slices"
	"strings"

	"tandem/internal/cluster/registry"
	"tandem/internal/cluster/tiebreak"
	"tandem/internal/core/ft"
	"tandem/internal/core/world"
	"tandem/internal/machine/event"
	"tandem/test/sim"
)

// daemon runs the real tie-breaker on a host, as package node/tiebreakcontroller does.
type daemon struct {
	*tiebreak.Server
	c      *cluster
	h      *host
	read   map[string]storedClaim // by VM: what the last Read has found; nil before the first
	nextAt world.Time             // of its next pass
	agent  *agent
}

// saved is what outlives a daemon.
type saved struct {
	memory tiebreak.SavedState       // until the host loses power
	used   map[string]registry.Claim // on its drive
}

// storedClaim is a VM's claim in etcd.
type storedClaim struct {
	registry.Claim
	revision int
}

func (c *cluster) startDaemon(h *host) {
	if !c.ties || !h.up || h.daemon != nil {
		return
	}
	if h.saved.used == nil {
		h.saved.used = map[string]registry.Claim{}
	}
	h.daemon = &daemon{c: c, h: h}
	h.daemon.Server = tiebreak.New(h.name, h.daemon.now(), h.saved.memory, maps.Clone(h.saved.used))
	h.daemon.wake()
	c.pair.rewire()
}

// now is the time on the daemon's host. The clocks of two hosts differ by an hour, and their rates by a thousandth.
func (d *daemon) now() tiebreak.Time {
	t, id := d.c.w.Now(), world.Time(d.h.id)
	return t + id*(hour+t/1000)
}

// after calls f after some time, unless the daemon has ended.
func (d *daemon) after(wait world.Time, f func()) {
	d.c.w.After(wait, func() {
		if d.h.daemon == d {
			f()
		}
	})
}

// wake lets a daemon look at its host soon, if there is one.
func (d *daemon) wake() {
	if d != nil {
		d.passIn(d.c.upTo(5 * ms))
	}
}

func (d *daemon) passIn(wait world.Time) {
	at := d.c.w.Now() + wait
	if d.nextAt != 0 && d.nextAt <= at {
		return
	}
	d.nextAt = at
	d.after(wait, func() {
		if d.nextAt == at {
			d.nextAt = 0
			d.See(d.now(), d.sight())
			d.act()
		}
	})
}

// act stores the server's memory, begins its actions, and arranges the next pass.
func (d *daemon) act() {
	d.h.saved.memory = d.SavedState()
	for _, a := range d.Actions() {
		d.begin(a, func(o tiebreak.Outcome) {
			d.Done(d.now(), a, o)
			d.act()
		})
	}
	if d.c.pair == nil || d.IsHurried(d.now()) {
		d.passIn(100 * ms)
	} else {
		d.passIn(sim.Second)
	}
}

var states = map[ft.State]tiebreak.State{ft.Syncing: tiebreak.Leading, ft.Protected: tiebreak.Leading, ft.Claiming: tiebreak.Waiting, ft.Solo: tiebreak.Alone}

func (d *daemon) sight() tiebreak.Sight {
	s := tiebreak.Sight{Looked: d.now()}
	for _, k := range d.c.on(d.h) {
		status := k.Status()
		c := tiebreak.Copy{VM: k.v.Name, Token: k.p.Name, State: max(states[status.State], tiebreak.Busy), Epoch: uint64(status.Epoch), PeerTimeout: 4 * d.c.plan.timeout, LeftBehind: k.behind}
		s.Copies = append(s.Copies, c)
		if k.v.claim().Owner == c.Token { // some faults put two copies on one host, and the first counts
			slices.Reverse(s.Copies)
		}
	}
	if d.c.pair != nil {
		d.c.pair.describe(d, &s)
	}
	return s
}

func (v *vm) claim() storedClaim {
	r := v.Arbiter.Behind
	if !v.Arbiter.Reserved {
		r = v.Arbiter.Truth()
	}
	_, host, _ := strings.Cut(r.Owner, "@")
	return storedClaim{registry.Claim{Epoch: uint64(r.Epoch), Owner: r.Owner, Disk: r.DiskGeneration, Node: host, Reserved: v.Arbiter.Reserved}, v.revision}
}

func recordOf(cl registry.Claim) world.Record {
	return world.NewRecord(event.Epoch(cl.Epoch), cl.Owner, cl.Disk, nil)
}

func (c *cluster) holderOf(v *vm) *host {
	return c.hosts[slices.IndexFunc(c.hosts, func(h *host) bool { return h.name == v.claim().Node })]
}

func (c *cluster) vmNamed(name string) *vm {
	return c.vms[slices.IndexFunc(c.vms, func(v *vm) bool { return v.Name == name })]
}

// begin carries out an action, and calls done with its outcome.
func (d *daemon) begin(a tiebreak.Action, done func(tiebreak.Outcome)) {
	soon := func(do func() tiebreak.Outcome) { d.after(100*us+d.c.upTo(3*ms), func() { done(do()) }) }
	switch a.Kind {
	case tiebreak.Read:
		soon(d.readRecords)
	case tiebreak.Reserve, tiebreak.Release, tiebreak.Record, tiebreak.Overrule:
		soon(func() tiebreak.Outcome { return d.write(a) })
	case tiebreak.Give, tiebreak.Forget, tiebreak.NoteLeftBehind, tiebreak.EndBackup:
		soon(func() tiebreak.Outcome { d.actOnHost(a); return tiebreak.Outcome{} })
	default:
		d.c.pair.begin(d, a, done)
	}
}

func (d *daemon) actOnHost(a tiebreak.Action) {
	v := d.c.vmNamed(a.VM)
	if a.Kind == tiebreak.Give {
		d.h.saved.used[a.VM] = a.Claim
		v.Arbiter.Give(recordOf(a.Claim))
	}
	for _, k := range d.c.on(d.h) {
		if k.v == v && a.Kind == tiebreak.NoteLeftBehind {
			k.behind = true
		} else if k.v == v && a.Kind == tiebreak.EndBackup {
			d.c.w.Breach("%s was left behind, and its primary's server is taken for off", k.p.Name)
			k.p.Kill()
		}
	}
}

func (d *daemon) readRecords() tiebreak.Outcome {
	if d.h.noArbiter || slices.ContainsFunc(d.c.vms, func(v *vm) bool { return v.Arbiter.Down }) {
		return tiebreak.Outcome{Failed: true}
	}
	r := tiebreak.Records{Witness: tiebreak.None}
	d.read = map[string]storedClaim{}
	for _, v := range d.c.vms {
		d.read[v.Name] = v.claim()
		cl := d.read[v.Name].Claim
		there := slices.ContainsFunc(v.copies, func(k *copyOf) bool { return k.host != d.h && !k.p.Gone() })
		r.VMs = append(r.VMs, tiebreak.VM{Name: v.Name, Claim: cl, FT: true, OnOther: there, Reservable: true, HolderOff: d.c.pair.isDead(cl.Node)})
	}
	return tiebreak.Outcome{Records: r}
}

// write replaces a claim. Some writes get no answer, and are stored later.
func (d *daemon) write(a tiebreak.Action) tiebreak.Outcome {
	c, v, read := d.c, d.c.vmNamed(a.VM), d.read[a.VM]
	store := func() bool {
		if v.Arbiter.Down || v.claim() != read {
			return false
		}
		if a.Kind == tiebreak.Record { // this may come before the Give
			v.Arbiter.Give(recordOf(a.Claim))
		} else if read.Reserved && v.Arbiter.Truth() != v.Arbiter.Behind {
			c.w.Breach("%s writes %+v, although the tie-breaker of %s was used", d.h.name, a.Claim, v.Name)
		}
		c.say("%s writes %+v", d.h.name, a.Claim)
		v.Arbiter.Reserved, v.Arbiter.Behind, v.revision = a.Claim.Reserved, v.Arbiter.Truth(), v.revision+1
		return true
	}
	if !d.h.noArbiter && !c.calm && c.one(8) {
		c.w.After(c.upTo(sim.Second), func() { store() })
		return tiebreak.Outcome{Failed: true}
	}
	return tiebreak.Outcome{Failed: d.h.noArbiter || !store()}
}

// loseLoneHolder switches off a primary's host after it has used the tie-breaker, and before it has told the arbiter.
// The former backup's disk then looks current, but is stale.
func (c *cluster) loseLoneHolder() {
	v := c.anyVM()
	if !c.w.RunUntil(aimTime, func() bool { return v.protected() && v.Arbiter.Reserved }) {
		return
	}
	holder := c.holderOf(v)
	c.calm, holder.noArbiter = false, true
	c.changed(holder)
	for _, k := range v.copies {
		if k.host != holder && !k.p.Gone() {
			k.p.Kill()
		}
	}
	c.w.RunUntil(aimTime, func() bool { // but not until a new backup overwrites that disk
		record, _ := v.Arbiter.Read()
		return record != v.Arbiter.Behind
	})
	c.powerOff(holder)
	holder.noArbiter = false
	c.w.Run(aimTime)
}
