// SPDX-License-Identifier: Apache-2.0

//go:build e2e

package commands

import (
	"fmt"
	"maps"
	"slices"
)

// The model of TestSequences says which data must still exist. It does not predict whether a
// command succeeds or where copies are placed. It is told what came of each command, and it judges
// what the cluster, its guests and its files show afterwards.

// Each VM has so many drives, and each disk has so many places for a stamp.
const (
	drives = 3
	places = 4
)

// stamp is a number that a guest has written to a place of a disk. A new disk has zeros.
type stamp uint64

// stamps is what one disk holds.
type stamps [places]stamp

// contents lists the stamps that each place of a disk may hold. There are several after a write
// whose outcome is unknown.
type contents [places][]stamp

var blank = contents{{0}, {0}, {0}, {0}}

func (c contents) allows(s stamps) bool {
	for i := range c {
		if !slices.Contains(c[i], s[i]) {
			return false
		}
	}
	return true
}

func (c contents) or(other contents) contents {
	for i := range c {
		c[i] = slices.Concat(c[i], other[i])
	}
	return c
}

// outcome is what came of a command.
type outcome int

const (
	done    outcome = iota
	refused         // It must have changed nothing.
	unknown         // It was cut off, and may take effect in part, also later.
)

func (o outcome) String() string { return [...]string{"done", "refused", "unknown"}[o] }

// modelDisk is a disk whose contents are known. It stays the same disk when it moves.
type modelDisk struct {
	address string
	number  int // Disks are counted as they appear, because their addresses are random.
	may     contents
	doomed  bool // Somebody has asked to delete it.
}

// definition is what only a command may change of a VM.
type definition struct {
	disks                    [drives]string // addresses; empty for an empty drive
	on, template, incomplete bool
}

type modelVM struct {
	definition
	excused   bool // No command has promised that it can start.
	undecided bool // The operator was told to choose the copy of its disks that it starts from.
}

// snapshotOf names a snapshot.
type snapshotOf struct{ vm, name string }

type modelSnapshot struct {
	snapshotOf
	of     *modelVM
	had    definition
	disks  [drives]*modelDisk
	may    [drives]contents
	doomed bool
}

type model struct {
	vms       map[string]*modelVM
	disks     map[string]*modelDisk // by address
	snapshots []*modelSnapshot      // that were taken by hand
	paired    map[string]string     // by VM, the newest other snapshot that two machines have had
	asked     map[string]bool       // VMs that the last command may have changed
	unsure    map[string]bool       // VMs that may still change, after a command with an unknown outcome
}

func newModel() *model {
	return &model{vms: map[string]*modelVM{}, disks: map[string]*modelDisk{}, paired: map[string]string{}, asked: map[string]bool{}, unsure: map[string]bool{}}
}

// commanded notes a command that changes a VM's definition.
func (m *model) commanded(vm string, o outcome) {
	m.asked[vm] = m.asked[vm] || o != refused
	m.unsure[vm] = m.unsure[vm] || o == unknown
}

// follow takes over the cluster's definitions, and reports a change that nobody asked for.
func (m *model) follow(now map[string]definition) error {
	defer clear(m.asked)
	for _, name := range slices.Concat(slices.Collect(maps.Keys(m.vms)), slices.Collect(maps.Keys(now))) {
		v, was := m.vms[name]
		d, is := now[name]
		if !was {
			v = &modelVM{excused: true}
		}
		v.on = v.on || d.on // A VM is started a moment after its disks are filled.
		if (was != is || v.definition != d) && !m.asked[name] && !m.unsure[name] {
			return fmt.Errorf("%s has changed, although no command was accepted for it: from %+v (defined: %v) to %+v (defined: %v)", name, v.definition, was, d, is)
		}
		for i, to := range d.disks {
			if moved := m.disks[v.disks[i]]; moved != nil && to != "" && m.disks[to] == nil {
				delete(m.disks, moved.address)
				moved.address, m.disks[to] = to, moved
			}
		}
		if v.definition, m.vms[name] = d, v; !is {
			delete(m.vms, name)
		}
	}
	return nil
}

// drivesOf returns the known disks in a VM's drives, and what they may hold.
func (m *model) drivesOf(vm string) (disks [drives]*modelDisk, may [drives]contents) {
	for i, address := range m.vms[vm].disks {
		if disks[i] = m.disks[address]; disks[i] != nil {
			may[i] = disks[i].may
		}
	}
	return disks, may
}

// added notes a new disk, unless its contents are unknown.
func (m *model) added(address string, may contents) {
	if address != "" && may[0] != nil {
		m.disks[address] = &modelDisk{address: address, number: len(m.disks), may: may}
	}
}

// created notes a new VM with new disks.
func (m *model) created(vm string, may [drives]contents) {
	m.vms[vm].excused, m.unsure[vm] = false, false
	for i, address := range m.vms[vm].disks {
		m.added(address, may[i])
	}
}

// revived notes a VM from a cluster backup. Its disks are rescued from a request to delete them if
// that request cannot have been carried out. It must start if it has all its disks.
func (m *model) revived(vm string, decided bool, rescued func(*modelDisk) bool) {
	v := m.vms[vm]
	v.excused, v.undecided = false, !decided
	for _, address := range v.disks {
		d := m.disks[address]
		if d != nil && rescued(d) {
			d.doomed = false
		}
		v.excused = v.excused || address != "" && (d == nil || d.doomed)
	}
}

// mustStart reports whether a VM must be able to start. Only an interrupted command may leave its disks incomplete.
func (m *model) mustStart(vm string) bool {
	v := m.vms[vm]
	return v != nil && !v.excused && !(v.incomplete && m.unsure[vm])
}

// userOf returns the VM that has a disk in a drive, if any.
func (m *model) userOf(address string) string {
	for name, v := range m.vms {
		if slices.Contains(v.disks[:], address) {
			return name
		}
	}
	return ""
}

// wrote notes a guest's write. One that was not flushed may or may not last.
func (d *modelDisk) wrote(s stamp, flushed bool) {
	if flushed {
		d.may[s%places] = nil
	}
	d.may[s%places] = append(slices.Clone(d.may[s%places]), s)
}

// doom notes a request to delete disks.
func (m *model) doom(addresses ...string) {
	for _, address := range addresses {
		if d := m.disks[address]; d != nil {
			d.doomed = true
		}
	}
}

func (m *model) snapshotTaken(vm, name string) {
	s := &modelSnapshot{snapshotOf: snapshotOf{vm, name}, of: m.vms[vm], had: m.vms[vm].definition}
	s.disks, s.may = m.drivesOf(vm)
	m.snapshots = append(m.snapshots, s)
}

func (m *model) keptSnapshots() []*modelSnapshot {
	return slices.DeleteFunc(slices.Clone(m.snapshots), func(s *modelSnapshot) bool { return s.doomed })
}

// restored notes a restore that was not refused. A disk that the snapshot does not have stays as it is.
func (m *model) restored(s *modelSnapshot, o outcome) {
	v := m.vms[s.vm]
	disks, _ := m.drivesOf(s.vm)
	for i, d := range disks {
		switch from := slices.Index(s.disks[:], d); {
		case d == nil:
		case from == i && o == done:
			d.may = s.may[i]
		case from >= 0:
			d.may = d.may.or(s.may[from])
		case v == s.of:
		case s.disks[i] != nil: // The operator wants the data of an earlier VM of this name.
			d.may = d.may.or(s.may[i])
		case s.had.disks[i] != "": // Likewise, but that data is unknown.
			delete(m.disks, d.address)
		}
	}
}

// holdings is what the machines and the store have in their files, whether they are up or not.
type holdings struct {
	disks     map[string]map[string]stamps        // by address and machine
	snapshots map[snapshotOf]map[string][]*stamps // by snapshot, machine and drive
}

// holders returns the machines that have a disk as it should be.
func (h holdings) holders(d *modelDisk) (machines []string) {
	for _, machine := range slices.Sorted(maps.Keys(h.disks[d.address])) {
		if d.may.allows(h.disks[d.address][machine]) {
			machines = append(machines, machine)
		}
	}
	return machines
}

// lost reports data that must exist, and is in no file.
func (m *model) lost(h holdings) error {
	for _, d := range m.disks {
		if !d.doomed && h.holders(d) == nil {
			return fmt.Errorf("the disk %s is lost: it should hold %v, and its copies hold %v", d.address, d.may, h.disks[d.address])
		}
	}
	for _, s := range m.keptSnapshots() {
		if !slices.ContainsFunc(slices.Collect(maps.Values(h.snapshots[s.snapshotOf])), s.isIn) {
			return fmt.Errorf("the snapshot %s of %s is lost: none of its %d copies holds %v", s.name, s.vm, len(h.snapshots[s.snapshotOf]), s.may)
		}
	}
	paired := m.newestPairs(h)
	for vm, name := range m.paired {
		if paired[vm] < name {
			return fmt.Errorf("the scheduled snapshot %s of %s was deleted, although no newer one is on two hosts", name, vm)
		}
	}
	m.paired = paired
	return nil
}

func (s *modelSnapshot) isIn(files []*stamps) bool {
	for i, d := range s.disks {
		if d != nil && (files[i] == nil || !s.may[i].allows(*files[i])) {
			return false
		}
	}
	return true
}

// newestPairs names each VM's newest snapshot that is on two machines and was not taken by hand.
func (m *model) newestPairs(h holdings) map[string]string {
	newest := map[string]string{}
	for id, copies := range h.snapshots {
		if len(copies) > 1 && !slices.ContainsFunc(m.snapshots, func(s *modelSnapshot) bool { return s.snapshotOf == id }) {
			newest[id.vm] = max(newest[id.vm], id.name)
		}
	}
	return newest
}
