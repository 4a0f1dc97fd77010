// SPDX-License-Identifier: Apache-2.0

package process

import (
	"errors"

	"tandem/internal/core/ft"
	"tandem/internal/core/migrate"
	"tandem/internal/core/replica"
	"tandem/internal/host/control"
	"tandem/internal/machine/event"
)

// useKept offers the memory of an earlier copy to a backup's clone.
func (c *running) useKept() {
	if c.KeptMemory == nil {
		return
	}
	c.tls.Reuses = true
	c.world.Kept = &migrate.Kept{Boot: c.Machine.Boot.Segments, Adopt: func() (func(uint64) bool, error) {
		defer c.KeptMemory.Close()
		return c.memory.Adopt(int(c.KeptMemory.Fd()))
	}, Drop: func() {
		_ = c.KeptMemory.Truncate(0) // otherwise the daemon holds it until the clone is complete
		c.KeptMemory.Close()
	}}
}

// remains finds what the daemon may keep of this copy. It runs in the loop.
func (c *running) remains(r *replica.Replica) (found control.Remains, err error) {
	if r.Machine() == nil {
		return found, errors.New("this copy has no machine yet")
	}
	if r.Role() == ft.RolePrimary {
		for slot, t := range c.site.Taps() {
			if t != nil {
				found.Taps = append(found.Taps, control.RemainingTap{FD: t.FD(), Slot: event.DeviceID(slot), VLAN: c.Slots[slot].VLAN})
			}
		}
	}
	found.Memory, err = c.memory.File()
	c.memoryWanted = err == nil
	return found, err
}

// leaveMemory puts all of a halted copy's memory into the file that its daemon holds.
func (c *running) leaveMemory() {
	if !c.memoryWanted || !c.halted {
		return
	}
	if err := c.memory.Keep(); err != nil {
		c.Log.Info("the next backup on this host gets only a part of this copy's memory", "err", err)
	}
}
