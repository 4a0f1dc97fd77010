// SPDX-License-Identifier: Apache-2.0

package kvm

import (
	"cmp"
	"slices"

	"tandem/machine/event"
	"tandem/machine/mem"
	"tandem/machine/x86/apic"
)

// KVM keeps its own copy of a few things that the machine decides. This file brings them up to date.

// begin gives the vCPUs the machine's state, after a reset or when this copy runs for the first time.
func (v *VM) begin() error {
	v.m.RAM().UseAll()
	if err := cmp.Or(v.loadVCPUs(), v.routeLevels()); err != nil {
		return err
	}
	for _, m := range v.levels { // KVM may have had the end of an interrupt, and not have reported it yet
		if m.Level && !slices.ContainsFunc(v.vcpus, func(c *vcpu) bool { return c.state.handles(m.Vector) }) {
			v.native.EndOfInterrupt(m.Vector)
		}
	}
	v.boots = v.native.Boots()
	return nil
}

// loadVCPUs sets the vCPUs' state. Their clocks jump by the guest time that has passed since it was saved.
func (v *VM) loadVCPUs() error {
	now, tsc := v.m.Time(), uint64(0)
	for i, c := range v.vcpus {
		if saved := v.native.VCPUs[i]; len(saved) > 0 {
			if err := c.state.load(saved); err != nil {
				return err
			}
		} else {
			c.state = c.afterReset
			c.state.time = now
			if start, kernel := v.native.Start(); kernel && i == 0 {
				c.state.enter(start)
			}
		}
		tsc = max(tsc, c.state.msrs.entries[0].value)
	}
	first := &v.vcpus[0].state
	passed := uint64(max(now, first.time) - first.time)
	const ticksPerMilli = event.TicksPerSecond / 1000
	kHz := uint64(v.model.TSCKHz)
	err := cmp.Or(v.setTSC(tsc+passed/ticksPerMilli*kHz+passed%ticksPerMilli*kHz/ticksPerMilli),
		do(v.fd, setClock, &clock{nanoseconds: first.clock + passed*nanosPerTick}))
	for _, c := range v.vcpus {
		err = cmp.Or(err, c.state.write(c.fd))
		_, _ = notePause.withValue(c.fd, 0) // so that Linux takes the jump for no lockup; it fails for a guest without KVM's clock
	}
	return err
}

// setTSC gives all vCPUs the same time-stamp counter.
func (v *VM) setTSC(tsc uint64) error {
	first, list, offset := v.vcpus[0].fd, listOf(msrTSC), new(uint64)
	err := cmp.Or(tscOffset(first, getAttribute, offset), list.all(first, getMSRs))
	*offset += tsc - list.entries[0].value
	for _, c := range v.vcpus {
		err = cmp.Or(err, tscOffset(c.fd, setAttribute, offset))
	}
	return err
}

// deliver passes on what the devices have done.
func (v *VM) deliver() error {
	if err := cmp.Or(v.mapMemory(false), v.routeLevels()); err != nil {
		return err
	}
	for _, m := range v.native.TakeInterrupts() {
		msi := messageOf(m)
		_ = do(v.fd, signalMSI, &msi) // it fails if the guest has named no processor
	}
	_, pending := v.native.External().Pending()
	if was := v.external.Swap(pending); pending && !was && v.running {
		v.vcpus[0].kick()
	}
	return nil
}

func messageOf(m apic.Message) message {
	address, data := m.MSI()
	return message{address: uint64(address), data: data}
}

// routeLevels tells KVM the level-triggered interrupts, because it reports the end of only those.
func (v *VM) routeLevels() error {
	levels := v.native.Levels()
	if levels == v.levels {
		return nil
	}
	v.levels = levels
	var list routeList
	for pin, m := range levels {
		if m.Level {
			list.routes[list.count] = route{pin: uint32(pin), kind: messageRoute, message: messageOf(m)}
			list.count++
		}
	}
	return do(v.fd, setRoutes, &list)
}

// mapMemory gives KVM the regions of RAM that have moved, or all of them. Each has the slot of its index.
func (v *VM) mapMemory(all bool) (err error) {
	ram := v.m.RAM()
	v.scratch = ram.AppendRegions(v.scratch[:0])
	if v.regions == nil {
		v.regions = make([]mem.Region, len(v.scratch))
	}
	for i, r := range v.scratch {
		old := v.regions[i]
		if old != r && old.Size > 0 {
			err = cmp.Or(err, do(v.fd, setMemory, &memorySlot{index: uint32(i)}))
		}
		if (old != r || all) && r.Size > 0 {
			slot := memorySlot{index: uint32(i), address: r.Address, size: r.Size, host: ram.Ptr().Address() + r.Offset}
			if v.tracks {
				slot.flags = logWrites
			}
			err = cmp.Or(err, do(v.fd, setMemory, &slot))
		}
		v.regions[i] = r
	}
	return err
}

// harvest tells the machine's RAM of the pages that the stopped vCPUs may have written. Those that have cooled down are
// write-protected again, or all of them.
func (v *VM) harvest(all bool) (err error) {
	ram, reset := v.m.RAM(), false
	written := func(slot uint32, page uint64) { ram.Touch(v.regions[slot].Offset+page<<mem.PageShift, 1) }
	for _, c := range v.vcpus {
		reset = c.ring.harvest(all, written) || reset
	}
	if reset {
		_, err = resetRings.withValue(v.fd, 0)
	}
	return err
}
