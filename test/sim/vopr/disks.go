// SPDX-License-Identifier: Apache-2.0

package vopr

import (
	"bytes"
	"slices"

	planner "tandem/internal/cluster"
	"tandem/internal/core/world"
	"tandem/internal/machine"
	"tandem/test/sim"
)

// This file simulates replicated disks that the cluster manages. The real planner chooses where a VM boots, from the marks that
// the hosts have. The clients' history shows whether that has lost an acknowledged write.

// bootHost asks the planner where to boot a VM that has no copy left. It returns nil if the VM must wait.
func (c *cluster) bootHost(v *vm) *host {
	record, err := v.Arbiter.Read()
	if err != nil {
		return nil
	}
	in, known := planner.Instance{VM: v.Name, Epoch: record.Epoch, Arbiter: true, Fence: true, Replicated: true}, record
	in.Reserved = v.Arbiter.Reserved
	if in.Reserved {
		in.Owner, known = c.holderOf(v).name, v.Arbiter.Behind
	}
	var hosts []planner.Host
	for _, h := range c.hosts {
		p := planner.Host{Name: h.name, CPUs: 1, Memory: 1 << 30, Free: 1 << 30, Versions: []planner.Version{machine.Version}, State: planner.Down}
		if h.up {
			p.State = planner.Up
		}
		hosts = append(hosts, p)
		if v.own[h.id].Mark.Has(world.DiskClaim{Epoch: known.Epoch, Owner: known.Owner}) {
			in.Disks = append(in.Disks, h.name)
		}
	}
	want := planner.VM{Name: v.Name, Power: true, Host: c.anyHost().name}
	d, err := planner.Plan(planner.Desired{Policy: planner.DefaultPolicy(), VMs: []planner.VM{want}}, planner.Observed{Hosts: hosts, VMs: []planner.Instance{in}})
	if err != nil {
		c.w.Breach("plan: %v", err)
	}
	if len(d.Actions) == 0 {
		c.res.Marks.Add("a VM waits for the host of its current disk")
		return nil
	}
	h := c.hosts[slices.IndexFunc(c.hosts, func(h *host) bool { return h.name == d.Actions[0].To })]
	if !v.own[h.id].Mark.Boots(record) {
		c.w.Breach("%s is to boot from the stale disk of %s", v.Name, h.name)
	}
	if !contains(record.Owner, "@"+h.name) {
		c.res.Marks.Add("a VM boots from its backup's disk")
	}
	return h
}

// checkDisks checks, for each pair of copies of a VM's disk, the invariant that a resynchronization relies on.
func (c *cluster) checkDisks(v *vm) {
	for i, disk := range v.own {
		for j, other := range v.own[:i] {
			if !agree(disk, other) {
				c.w.Breach("the disks of %s on %s and %s differ where neither lists a change", v.Name, c.hosts[j].name, c.hosts[i].name)
			}
		}
	}
}

// powerCut takes the power from all hosts. They come back one by one, in any order.
func (c *cluster) powerCut() {
	c.say("all hosts lose power")
	for _, h := range c.hosts {
		c.powerOff(h)
	}
}

// agree reports whether two disks keep the invariant of package changes, even if both lose power
// now. The disk of the simulated guest is a single block.
func agree(a, b *sim.Storage) bool {
	paired := slices.ContainsFunc(a.Changes.Pairings(), func(p uint64) bool { return slices.Contains(b.Changes.Pairings(), p) })
	x, y := a.Changes.Blocks(uint64(len(a.Bytes))), b.Changes.Blocks(uint64(len(b.Bytes)))
	if !paired || x.Count()+y.Count() > 0 {
		return true
	}
	return bytes.Equal(a.Bytes, b.Bytes) && bytes.Equal(a.Stable(), a.Bytes) && bytes.Equal(b.Stable(), b.Bytes)
}
