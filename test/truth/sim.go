// SPDX-License-Identifier: Apache-2.0

package truth

import (
	"cmp"
	"fmt"
	"io"
	"log"
	"math/rand/v2"
	"net/netip"
	"slices"
	"testing"
	"time"

	"tandem/client"
	"tandem/internal/cluster/notify"
	"tandem/internal/cluster/registry"
	"tandem/internal/host/control"
	"tandem/test/machines"
)

const (
	// StepTime is how long the cluster gets after each step. Its longest wait is the minute for a guest's first answer, and then for the message.
	StepTime = 90 * time.Second
	// holdTime is how long the rules are checked after that.
	holdTime  = 10 * time.Second
	actionGap = 6 * time.Second
	bootTime  = 8 * time.Second
	vmName    = "db"
	none      = -1
)

// simulation is two servers, a witness, one VM and its client.
type simulation struct {
	*machines.Cluster
	site   Site
	faults []Action
	lan    lan
	trace  *log.Logger // or nil

	live      *machines.Replica // the copy whose outputs leave, or nil
	primary   int               // its server, or none
	taps      map[*machines.Replica]*control.Rehearsal
	guest     guest
	table     netip.Addr                      // the guest's address as the switches have learned it
	arrived   map[*machines.Replica]time.Time // when a packet for its routed card has last reached a primary
	confirmed map[*machines.Replica]time.Time // and when the witness has last confirmed an answer

	operator
	automation
	referee
}

// State is how things stand after a step.
type State struct {
	Primary           string
	Served            bool
	Status            string
	Answers, Failover client.Verdict
	ToldDown          bool // the last message about it has said that the VM is down
}

// Result is what a simulation has found.
type Result struct {
	States         []State
	Timeouts       []time.Duration // of the primary after each step
	Messages       []notify.Message
	Report         client.Availability // at the end
	Resets, Starts int                 // that the cluster has made by itself
	GaveWay        []string            // the servers that have saved their records before they rejoined
	Voters         []string            // of etcd, at the end
	Conditions     client.Conditions   // of the VM, at the end
	Broken         error               // the rules that did not hold
	Limits         []BlindSpot         // that have excused a rule
}

// Simulate runs a scenario. If trace is not nil, it gets all that happens.
func Simulate(t *testing.T, sc Scenario, trace io.Writer) Result {
	s := &simulation{site: sc.Site, lan: lanOf(sc.Site, nil), primary: none, taps: map[*machines.Replica]*control.Rehearsal{},
		arrived: map[*machines.Replica]time.Time{}, confirmed: map[*machines.Replica]time.Time{}}
	if trace != nil {
		s.trace = log.New(trace, "", log.Ltime|log.Lmicroseconds|log.LUTC)
	}
	machines.Run(t, s, func(c *machines.Cluster) {
		s.Cluster = c
		if err := s.install(); err != nil {
			s.Failf("set up the cluster: %w", err)
			return
		}
		random := rand.New(rand.NewPCG(uint64(len(sc.Steps[0])), 0))
		c.Etcd.SetLate(func() time.Duration {
			return time.Duration(min(1, random.IntN(4))*random.IntN(15000)) * time.Millisecond
		})
		for _, actions := range sc.Steps {
			s.step(actions)
		}
		s.Conditions = s.info.Conditions
		s.checkEnd()
		s.noteMembers()
		s.over = true
	})
	if s.Broken != nil {
		s.Broken = fmt.Errorf("%w\n\t%v", s.Broken, sc)
	}
	return s.Result
}

func (s *simulation) step(actions []Action) {
	s.moves, s.newFaults = 0, 0
	for _, a := range actions {
		s.Logf("== %v", a)
		s.do(a)
		s.Sleep(actionGap)
	}
	s.Sleep(StepTime - actionGap)
	for range 2 {
		s.Sleep(holdTime / 2)
		if s.readStatus() {
			s.checkRules()
		}
		s.checkOwnViews()
	}
	s.States = append(s.States, s.state())
	s.Timeouts = append(s.Timeouts, cmp.Or(s.live, &machines.Replica{}).Timeout())
}

// Logf implements machines.World.
func (s *simulation) Logf(format string, args ...any) {
	if s.trace != nil {
		s.trace.Printf(format, args...)
	}
}

func (s *simulation) has(fault Kind, machine string) bool {
	return slices.Contains(s.faults, Action{fault, machine})
}

// isUp reports whether a machine's daemon runs, and is on the cluster's network.
func (s *simulation) isUp(i int) bool {
	return i < len(s.Machines) && s.Machines[i].Runs() && !s.lan.ports[i].cluster && !s.has(Split, names[i])
}

// isWhole reports whether all machines are up.
func (s *simulation) isWhole() bool { return s.isUp(0) && s.isUp(1) && (s.isUp(2) || !s.hasWitness()) }

func (s *simulation) hasWitness() bool { return s.site.Shape == registry.Witnessed }

func (s *simulation) setFaults(faults []Action) {
	s.faults, s.lan = faults, lanOf(s.site, faults)
	for i, m := range s.Machines {
		m.Cut(s.lan.ports[i].cluster || s.has(Split, m.Name))
	}
}

func (s *simulation) do(a Action) {
	switch {
	case a.Kind == Dead, a.Kind == DeadThenOff:
		s.declareDead(slices.Index(names, a.Machine), a.Kind == DeadThenOff)
	case slices.Contains(commands, a.Kind), slices.Contains(hostCommands, a.Kind), a.Kind == NoTieBreaker:
		s.command(a)
	case slices.Contains(machineEvents, a.Kind):
		s.applyToMachine(s.Machines[slices.Index(names, a.Machine)], a.Kind)
	case slices.Contains(events, a.Kind):
		s.applyEvent(a.Kind)
	case slices.Contains(falseResetCauses, a.Kind):
		s.provokeReset(a.Kind)
	default:
		s.newFaults++
		s.setFaults(append(s.faults, a))
	}
}

func (s *simulation) applyEvent(kind Kind) {
	switch {
	case kind == PowerOff && s.guestIsUp():
		s.live.PowerOff()
		s.poweredOff = true
	case kind == Reboot && s.live != nil:
		s.live.Reboot()
		s.guest.reboot()
	case kind == Failover && s.live != nil && (s.hasBackup() || s.site.Backups == 0) && (s.isUp(2) || !s.hasWitness()):
		s.live.Machine.PowerOff()
	case kind == PowerCut:
		for _, m := range s.Machines {
			m.PowerOff()
		}
		s.Sleep(time.Minute)
		fallthrough
	case kind == Return:
		for _, m := range s.Machines {
			m.PowerOn()
		}
	case kind == Election && s.hasBackup() && s.Etcd.Leader() != "":
		s.live.Backup().Kill()
		s.Etcd.Drops.Store(12)
		s.applyToMachine(s.Machines[slices.Index(names, s.Etcd.Leader())], Blip)
	case kind == Repair:
		s.hungAgent = false
		s.setFaults(nil)
	}
}

func (s *simulation) applyToMachine(m *machines.Machine, kind Kind) {
	switch kind {
	case Off:
		m.PowerOff()
	case On:
		m.PowerOn()
	case Blip:
		m.Cut(true)
		s.Sleep(3 * time.Second)
		s.setFaults(s.faults)
	case Crash:
		for len(m.Replicas) > 0 {
			m.Replicas[0].Kill()
		}
	case StopDaemon:
		m.StopDaemon()
	case KillDaemon:
		m.KillDaemon()
		fallthrough
	default:
		m.StopDaemon()
		if kind == RestartTwice {
			m.StartAndStopDaemon()
		}
		s.Sleep(time.Second)
		m.StartDaemon()
	}
}

func (s *simulation) state() State {
	st := State{Served: s.isServed(), Status: s.info.Status, Answers: s.info.GuestAnswers.Verdict, Failover: s.info.FailoverWorks.Verdict}
	_, st.ToldDown = s.ledger.Told(notify.Down, vmName)
	if s.primary != none {
		st.Primary = names[s.primary]
	}
	return st
}
