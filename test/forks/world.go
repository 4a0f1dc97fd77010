// SPDX-License-Identifier: Apache-2.0

// Package forks runs the real fork.Machine of two servers against a model of etcd, of one protected VM and of its replicated disk.
//
// A seed chooses each step: one action of a machine, a step of a copy, or a mishap. So a daemon or a server fails between any two
// actions, and the copies go on meanwhile. The operator tells the truth, and switches a machine on again only while it can reach
// the server that has continued. Run fails if the VM runs twice, if an acknowledged write is on no drive any more, or if the
// machines do not end in one history that serves the VM.
package forks

import (
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"time"

	"tandem/client"
	"tandem/internal/cluster/fork"
	"tandem/internal/cluster/fork/splitbrain"
	"tandem/internal/cluster/registry"
	"tandem/internal/cluster/vmspec"
)

const (
	vm           = "db"
	troubleSteps = 600
	calmSteps    = 3000
	stepTime     = 250 * time.Millisecond
)

var definition = registry.VM{Name: vm, Power: true, FT: true, Spec: vmspec.Parse(client.Spec{Disks: []client.Disk{"replicated:0123456789ab"}})}

// records is what a member of etcd has. A value is never changed in place.
type records struct {
	history  splitbrain.History
	revision int64
	seats    []splitbrain.Seat
	claim    registry.Claim
	forks    []registry.Fork
	dead     []string
}

// machine is a server or the witness.
type machine struct {
	name    string
	on, cut bool
	promise bool // the operator has confirmed that it is off

	// On its drive.
	member  uint64 // 0 without a log
	log     records
	dump    *records
	history splitbrain.History
	seats   []splitbrain.Seat
	saved   []byte
	disk    disk

	daemon *daemon // nil on the witness, and while it is down
	copy   *replica
}

// Counts says how often a run has reached what the tests are about.
type Counts struct{ Forks, Interrupted, GivenWay, SetAside, Ended int }

type world struct {
	Counts
	rand      *rand.Rand
	now       time.Time
	machines  []*machine // a, b and perhaps w
	serial    uint64     // for writes, members, tokens and forks
	acked     []uint64
	hasPulses bool // servers hear each other through a cut
	trace     []string
	err       error
}

// Run simulates one seed.
func Run(seed uint64) (Counts, error) {
	w := newWorld(seed)
	for step := 0; step < troubleSteps && w.err == nil; step++ {
		if w.rand.IntN(12) == 0 || w.isForking() && w.rand.IntN(8) == 0 {
			w.mishap()
		}
		w.step()
	}
	w.note("all is repaired")
	for step := 0; step < calmSteps && w.err == nil && !w.isWell(); step++ {
		for _, m := range w.machines {
			m.cut = false
			w.powerOn(m)
		}
		w.step()
	}
	if !w.isWell() {
		for _, m := range w.machines {
			w.note("%s: on %v, %+v, copy %+v, disk %+v", m.name, m.on, m.log, m.copy, m.disk.report())
		}
		w.fail("the machines do not return to one history with a protected VM")
	}
	return w.Counts, w.err
}

func newWorld(seed uint64) *world {
	w := &world{rand: rand.New(rand.NewPCG(seed, 1)), now: time.Unix(1e9, 0), hasPulses: seed%4 < 2}
	first := records{history: splitbrain.History{Cluster: "c", Generation: 1}, revision: 1, claim: registry.Claim{Epoch: 1, Owner: "first", Node: "a"}}
	for _, name := range []string{"a", "b", "w"}[:2+seed%2] {
		w.machines = append(w.machines, &machine{name: name, member: w.next(), history: first.history, saved: []byte("{}")})
		first.seats = append(first.seats, splitbrain.Seat{ID: w.serial, Name: name, Votes: true})
	}
	for _, m := range w.machines {
		m.log, m.dump, m.seats, m.disk = first, &first, first.seats, disk{mark: first.claim, writes: map[uint64]bool{}}
		w.powerOn(m)
	}
	return w
}

func (w *world) next() uint64 {
	w.serial++
	return w.serial
}

func (w *world) note(format string, args ...any) {
	w.trace = append(w.trace, fmt.Sprintf(format, args...))
}

func (w *world) fail(why string) {
	if w.err == nil {
		w.err = errors.New(why + ", after:\n" + strings.Join(w.trace[max(0, len(w.trace)-80):], "\n"))
	}
}

func (w *world) servers() []*machine { return w.machines[:2] }

func (w *world) other(m *machine) *machine { return w.machines[1-slices.Index(w.machines, m)] }

func reaches(m, o *machine) bool { return m.on && o.on && (m == o || !m.cut && !o.cut) }

func (w *world) step() {
	w.now = w.now.Add(stepTime)
	m := w.servers()[w.rand.IntN(2)]
	switch choice := w.rand.IntN(10); {
	case !m.on:
	case choice < 3:
		w.stepCopy(m)
	case m.daemon == nil:
		w.startDaemon(m)
	case choice < 8:
		w.stepDaemon(m)
	case choice < 9:
		w.stepPlanner(m)
	default:
		w.stepOperator(m)
	}
	w.stepEtcd()
	w.check()
}

func (w *world) isForking() bool {
	return slices.ContainsFunc(w.servers(), func(m *machine) bool { return m.daemon != nil && len(m.daemon.starter)+len(m.daemon.request) > 0 })
}

func (w *world) mishap() {
	m := w.machines[w.rand.IntN(len(w.machines))]
	switch choice := w.rand.IntN(20); {
	case choice < 4 && m.on:
		w.note("%s loses power", m.name)
		w.killDaemon(m)
		m.on, m.copy = false, nil
	case choice < 8 && m.daemon != nil:
		w.note("the daemon of %s is killed", m.name)
		w.killDaemon(m)
	case choice < 11 && !w.isAnyPromised():
		m.cut = !m.cut
		w.note("%s is cut off: %v", m.name, m.cut)
	case choice < 12 && !m.on && m.name != "w":
		w.note("%s loses its log", m.name)
		m.member, m.log = 0, records{}
	case choice < 13 && len(w.machines) == 3 && w.machines[1].cut: // the room of the majority loses power
		w.note("a and w lose power")
		for _, m := range []*machine{w.machines[0], w.machines[2]} {
			w.killDaemon(m)
			m.on, m.copy = false, nil
		}
	case choice >= 16:
		w.powerOn(m)
	}
}

func (w *world) isAnyPromised() bool {
	return slices.ContainsFunc(w.machines, func(m *machine) bool { return m.promise })
}

// powerOn keeps the operator's promise: a machine that was confirmed to be off stays off until a server has continued, and can be reached.
func (w *world) powerOn(m *machine) {
	hasContinued := func(o *machine) bool {
		return o.on && !o.promise && !o.cut && o.daemon != nil && o.daemon.phase == ready
	}
	if m.on || m.promise && !slices.ContainsFunc(w.servers(), hasContinued) {
		return
	}
	w.note("%s is switched on", m.name)
	m.on, m.cut = true, m.cut && !m.promise
}

func (w *world) check() {
	if a, b := w.machines[0].copy, w.machines[1].copy; a != nil && b != nil && a.serves() && b.serves() && a.alone && b.alone {
		w.fail("the VM runs twice")
	}
}

// checkWrites is called whenever a disk has been overwritten.
func (w *world) checkWrites() {
	kept := map[uint64]bool{}
	for _, m := range w.servers() {
		maps.Copy(kept, m.disk.writes)
		maps.Copy(kept, m.disk.aside)
	}
	if at := slices.IndexFunc(w.acked, func(write uint64) bool { return !kept[write] }); at >= 0 {
		w.fail(fmt.Sprintf("the acknowledged write %d is lost", w.acked[at]))
	}
}

func (w *world) isWell() bool {
	a, b := w.machines[0], w.machines[1]
	isPaired := a.copy != nil && b.copy != nil && (a.copy.peer == b.copy || b.copy.peer == a.copy) && !a.copy.claiming && !b.copy.claiming
	return isPaired && a.history.Compare(b.history) == 0 && a.daemon != nil && b.daemon != nil && a.daemon.Saved().Fork == nil && b.daemon.Saved().Fork == nil
}

// snapshot presents records as the daemon reads them.
func (w *world) snapshot(r records) *registry.Snapshot {
	s := &registry.Snapshot{VMs: []registry.VM{definition}, Claims: map[string]registry.Claim{vm: r.claim}, Storage: map[string]registry.Storage{}}
	s.Forks = map[string]registry.Forks{vm: {List: r.forks}}
	for _, m := range w.machines {
		s.Nodes = append(s.Nodes, client.Node{Name: m.name, Witness: m.name == "w", Dead: map[bool]string{true: "confirmed"}[slices.Contains(r.dead, m.name)]})
	}
	for _, m := range w.servers() {
		s.Storage[m.name] = m.disk.report()
	}
	return s
}

// sight is what a server's daemon sees.
func (w *world) sight(m *machine) fork.Sight {
	s := fork.Sight{Now: w.now, Self: w.peerState(m), Since: m.daemon.since, Seated: true, Quorum: w.isConnected(m), Records: w.snapshot(*m.dump)}
	if s.Quorum {
		s.Records = w.snapshot(m.log)
	}
	if m.copy != nil {
		s.Copies = []fork.Copy{m.copy.describe()}
	}
	for _, o := range w.machines {
		s.Peers = append(s.Peers, fork.Peer{Name: o.name, Listens: reaches(m, o) && o.runsMember(), Report: w.report(m, o), Pulses: w.hasPulses && o.on})
	}
	return s
}

func (w *world) peerState(m *machine) splitbrain.PeerState {
	s := splitbrain.PeerState{Name: m.name, Witness: m.name == "w", History: m.history, Member: m.member, Seats: m.seats, Running: m.runsMember(), Quorum: w.isConnected(m)}
	if m.dump.history.Compare(m.history) == 0 && !s.Witness {
		s.Revision = m.dump.revision
	}
	if s.Running {
		s.Revision, s.Seats = m.log.revision, m.log.seats
	}
	if !s.Witness {
		s.VMs = []splitbrain.VM{{Name: vm, Owner: m.dump.claim.Owner, Wanted: true, Runs: m.copy != nil && m.copy.primary}}
	}
	return s
}

func (w *world) report(to, m *machine) *splitbrain.Report {
	if m == to || !reaches(to, m) || m.daemon == nil && m.name != "w" {
		return nil
	}
	return &splitbrain.Report{PeerState: w.peerState(m)}
}
