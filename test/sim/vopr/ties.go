// SPDX-License-Identifier: Apache-2.0

package vopr

import "tandem/internal/core/ft"

// breakTies does for a VM what the daemon of its primary does without a witness (package node/ties).
func (c *cluster) breakTies(v *vm) {
	a, on := &v.Arbiter, v.primary()
	record, err := a.Read()
	paired := on != nil && on.p.Name == record.Owner && on.Status().State == ft.Protected
	switch {
	case err != nil:
	case !a.Reserved && paired && !on.host.noArbiter:
		a.Reserved, a.Behind, v.holder = true, record, on.host
	case a.Reserved && v.holder.up && !v.holder.noArbiter && (!paired || record != a.Behind) && (c.calm || c.one(8)):
		a.Reserved = false
	}
}

// loseLoneHolder switches off a primary's host after it has used the tie-breaker, and before it has told the arbiter.
// The former backup's disk then looks current, but is stale.
func (c *cluster) loseLoneHolder() {
	v := c.anyVM()
	if !c.w.RunUntil(aimTime, func() bool { return v.protected() && v.Arbiter.Reserved }) {
		return
	}
	c.calm, v.holder.noArbiter = false, true
	c.changed(v.holder)
	for _, k := range v.copies {
		if k.host != v.holder && !k.p.Gone() {
			k.p.Kill()
		}
	}
	c.w.RunUntil(aimTime, func() bool { // but not until a new backup overwrites that disk
		record, _ := v.Arbiter.Read()
		return record != v.Arbiter.Behind
	})
	c.powerOff(v.holder)
	v.holder.noArbiter = false
	c.w.Run(aimTime)
}
