// SPDX-License-Identifier: Apache-2.0

//go:build e2e

package commands

import (
	"fmt"
	"maps"
	"slices"
	"time"

	"tandem/client"
	"tandem/test/lab"
)

// The end of a sequence: guests read all data that must exist.

// recoveryTime is how long a VM may take to run again, on a very busy machine.
const recoveryTime = 3 * time.Minute

// recover brings back all hosts and all room, and has guests read all disks and snapshots.
func (s *sequence) recover() {
	s.note("the end")
	s.victim, s.limit = "", recoveryTime
	s.on()
	s.free()
	for s.admit() {
	}
	for _, vm := range slices.Sorted(maps.Keys(s.vms)) {
		if s.vm = vm; s.mustStart(vm) {
			s.readDisks(vm)
			s.readDetached(vm)
		}
	}
	for _, snapshot := range s.keptSnapshots() {
		s.readSnapshot(snapshot)
	}
	s.check()
}

// readDisks starts a VM, and waits until its guest has read all its disks. The copies that the
// cluster then calls current must be right too.
func (s *sequence) readDisks(vm string) {
	var told time.Time
	s.await(recoveryTime, func() error {
		s.look()
		v := s.infos[vm]
		if !s.mustStart(vm) {
			return nil
		}
		if ready := runs(v) && (!v.FT || v.Protected); !ready || !s.readsAll(vm) {
			if time.Since(told) > commandTime {
				s.urge(v, !told.IsZero())
				told = time.Now()
			}
			return fmt.Errorf("%s does not come back, although all hosts are up and have room: %s; %s", vm, v.Status, v.Detail)
		}
		disks, _ := s.drivesOf(vm)
		h := s.holdings()
		for _, d := range disks {
			for _, c := range v.DiskCopies {
				if d == nil || c.State != client.DiskCurrent {
					continue
				}
				if has, found := h.disks[d.address][c.Host]; found && !d.may.allows(has) {
					return fmt.Errorf("the copy of %s on %s is called current, but holds %v instead of %v", d.address, c.Host, has, d.may)
				}
			}
		}
		return nil
	})
}

func (s *sequence) readsAll(vm string) bool {
	a := s.request(vm, 'r', 0)
	disks, _ := s.drivesOf(vm)
	for i, d := range disks {
		if a == nil || d != nil && slices.Contains(a.drives[i][:], unreadable) {
			return false
		}
	}
	return true
}

// urge does what an operator does about a VM that does not work.
func (s *sequence) urge(v client.VMInfo, again bool) {
	if v.Template {
		s.change(v.Name, "template %s --undo", v.Name)
	}
	if again && runs(v) && (!v.FT || v.Protected) && s.unsure[v.Name] { // A disk may have been attached or detached by half.
		s.change(v.Name, "stop %s --no-wait --yes", v.Name)
		s.settle()
	}
	if s.vm = v.Name; !s.startVM() && again {
		s.change(v.Name, "start %s --no-wait", v.Name) // An order ends the pause after a failure.
	}
}

// bestCopy returns a server that has all replicated disks of a VM as they should be.
func (s *sequence) bestCopy(vm string) string {
	disks, _ := s.drivesOf(vm)
	h := s.holdings()
	for _, host := range s.servers {
		lacks := func(d *modelDisk) bool {
			return d != nil && !slices.Contains(h.holders(d), host) && !slices.Contains(h.holders(d), lab.World)
		}
		if !slices.ContainsFunc(disks[:], lacks) {
			return host
		}
	}
	return ""
}

// readDetached puts each detached disk of a running VM into its last drive.
func (s *sequence) readDetached(vm string) {
	for _, detached := range s.infos[vm].Detached {
		if d := s.disks[detached.Disk]; d == nil || d.doomed || !s.mustStart(vm) {
			continue
		}
		s.await(recoveryTime, func() error {
			s.settle()
			switch v := s.infos[vm]; {
			case s.userOf(detached.Disk) == vm:
				return nil
			case s.vms[vm].disks[drives-1] != "":
				s.change(vm, "disk detach %s %d --yes", vm, drives-1)
			case s.change(vm, "disk attach %s %s --drive %d", vm, detached.Disk, drives-1) == refused && runs(v):
				s.tandem("migrate %s --to %s", vm, lab.Elsewhere(v.Primary.Node, s.servers))
			}
			return fmt.Errorf("the detached disk %s cannot be attached to %s again", detached.Disk, vm)
		})
		s.readDisks(vm)
	}
}

// readSnapshot makes a new VM of a snapshot, which also works if the snapshot's VM is gone.
func (s *sequence) readSnapshot(snapshot *modelSnapshot) {
	s.insist(s.servers[0], "snapshot export %s %s exported --no-memory", snapshot.vm, snapshot.name)
	var vm string
	s.await(recoveryTime, func() error {
		vm = fmt.Sprint("copy", len(s.history))
		if s.change(vm, "snapshot import exported --name %s --ft=false --start", vm) != done {
			return fmt.Errorf("the snapshot %s of %s cannot be imported", snapshot.name, snapshot.vm)
		}
		return nil
	})
	s.created(vm, snapshot.may)
	s.vm = vm
	s.settle()
	s.readDisks(vm)
	s.change(vm, "stop %s --no-wait --yes", vm) // A small machine has CPUs for only a few VMs.
}
