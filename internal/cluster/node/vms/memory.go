// SPDX-License-Identifier: Apache-2.0

package vms

import (
	"cmp"
	"context"
	"slices"

	"tandem/client"
	"tandem/internal/cluster"
	"tandem/internal/cluster/api"
	"tandem/internal/cluster/observe"
	"tandem/internal/cluster/registry"
	"tandem/internal/cluster/vmspec"
	"tandem/internal/image"
	"tandem/internal/machine/event"
)

// Sizes with which a VM can't start are refused. Sizes that may hurt it need "force", which the
// commands call --yes.

const (
	// tightMemory is the size below which a general-purpose guest begins to thrash or kill programs.
	tightMemory = 128 << 20
	// tinyMemory is the size below which no Linux distribution boots.
	tinyMemory = 16 << 20
)

// checkNewSize refuses a new VM that could not start with its memory or CPUs.
func (cr *Creator) checkNewSize(s *registry.Snapshot, v registry.VM) error {
	if _, err := cr.finder.CheckBootFits(v.Spec); err != nil {
		return err
	}
	if hosts, silent := hostsOf(s); silent == "" { // If a host is down, the VM may be meant for that host.
		if err := checkHostsFit(hosts, v.Spec); err != nil {
			return noRoomError{err}
		}
	}
	return nil
}

// checkRoom refuses a new VM that is to start at once, if the other VMs leave no server room for it.
func checkRoom(s *registry.Snapshot, v registry.VM) error {
	var most int64
	for _, h := range s.Nodes {
		if !h.Witness {
			most = max(most, observe.RoomOn(s, h.Name))
		}
	}
	hosts, silent := hostsOf(s)
	if need := v.Spec.Memory + cluster.DefaultPolicy().Overhead; most < need && silent == "" && len(hosts) > 0 {
		return api.Refuse("%s needs %dM of memory with what tandem uses beside it, and no server has more than %dM left: stop a VM, or offer more with tandem node --memory",
			v.Name, need>>20, most>>20)
	}
	return nil
}

// checkChangedSize refuses a change of a VM's memory or CPUs, or asks for it to be confirmed.
func (ed *Editor) checkChangedSize(ctx context.Context, s *registry.Snapshot, v registry.VM, was vmspec.Spec, force bool) error {
	if v.Spec.Memory > was.Memory || v.Spec.CPUs > was.CPUs {
		if err := checkLarger(s, v, force); err != nil {
			return err
		}
	}
	if v.Spec.Memory >= was.Memory {
		return nil
	}
	checked, err := ed.finder.CheckBootFits(v.Spec)
	switch {
	case err != nil || force:
		return err
	case !checked && v.Spec.Memory < tinyMemory:
		return client.AskForConfirmation("%s is unlikely to boot with %s of memory", v.Name, image.Bytes(v.Spec.Memory))
	}
	return checkStarving(v.Name, v.Spec.Memory, ed.sampler.MemoryInUse(ctx, s, v))
}

func checkLarger(s *registry.Snapshot, v registry.VM, force bool) error {
	hosts, silent := hostsOf(s)
	err := checkHostsFit(hosts, v.Spec)
	switch {
	case err != nil && silent == "":
		return err
	case force:
		return nil
	case err != nil:
		return client.AskForConfirmation("no host that is up has room for %s of this size, and %s is down", v.Name, silent)
	case v.FT && len(hosts) > 1 && countFitting(hosts, v.Spec) == 1:
		return client.AskForConfirmation("only one host has room for %s of this size, so it would run without a backup", v.Name)
	}
	return nil
}

// hostsOf returns the reports of the servers that are up, and the name of a server that is down, if there is one.
func hostsOf(s *registry.Snapshot) (hosts []registry.Alive, silent string) {
	for _, h := range s.Nodes {
		switch a, up := s.Alive[h.Name]; {
		case h.Witness:
		case up:
			hosts = append(hosts, a)
		default:
			silent = h.Name
		}
	}
	return hosts, silent
}

// countFitting counts the hosts on which a VM would fit if they ran nothing else.
func countFitting(hosts []registry.Alive, spec vmspec.Spec) (n int) {
	p := cluster.DefaultPolicy()
	for _, h := range hosts {
		if spec.Memory+p.Overhead <= h.Memory && spec.CPUs <= h.CPUs*int(p.CPUFactor) {
			n++
		}
	}
	return n
}

func checkHostsFit(hosts []registry.Alive, spec vmspec.Spec) error {
	if len(hosts) == 0 || countFitting(hosts, spec) > 0 {
		return nil
	}
	p := cluster.DefaultPolicy()
	largest := slices.MaxFunc(hosts, func(a, b registry.Alive) int { return cmp.Compare(a.Memory, b.Memory) })
	if most := largest.Memory - p.Overhead; spec.Memory > most {
		return api.Refuse("no host has %s of memory for a VM: give at most %dM, or add a larger host", image.Bytes(spec.Memory), max(most, 0)>>20)
	}
	return api.Refuse("no host with enough memory has room for %d CPUs: give at most %d, or add a larger host", spec.CPUs, largest.CPUs*int(p.CPUFactor))
}

// checkStarving asks for confirmation before a guest gets much less memory than it uses. Up to half of the memory in use is assumed
// to be cache, which the guest can do without.
func checkStarving(vm string, bytes, inUse int64) error {
	if bytes >= inUse || bytes >= max(inUse/2, tightMemory) {
		return nil
	}
	return client.AskForConfirmation("%s uses about %s of memory now, and with %s its programs may freeze or be killed", vm, image.Bytes(inUse), image.Bytes(bytes))
}

// checkTarget asks for confirmation before a guest is told to give back memory that it probably needs.
func (ed *Editor) checkTarget(ctx context.Context, s *registry.Snapshot, v registry.VM, q client.MemoryRequest) error {
	if q.Force || q.Bytes >= cmp.Or(v.Spec.Target, v.Spec.Memory) {
		return nil
	}
	return checkStarving(v.Name, q.Bytes, ed.sampler.MemoryInUse(ctx, s, v))
}

// SetMemoryTarget asks a guest to use only some of its memory.
func (ed *Editor) SetMemoryTarget(ctx context.Context, name string, q client.MemoryRequest) (registry.VM, error) {
	return ed.changer.Change(ctx, name, func(s *registry.Snapshot, v registry.VM) (client.HardwareChange, error) {
		c := client.HardwareChange{Kind: client.ChangeMemory, Bytes: uint64(q.Bytes)}
		if least := min(event.LeastMemory, v.Spec.Memory); q.Bytes < least || q.Bytes > v.Spec.Memory {
			return c, api.Refuse("memory of %d bytes: choose from %d to %d, the full memory size of %s", q.Bytes, least, v.Spec.Memory, v.Name)
		}
		return c, ed.checkTarget(ctx, s, v, q)
	})
}
