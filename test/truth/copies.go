// SPDX-License-Identifier: Apache-2.0

package truth

import (
	"cmp"
	"slices"
	"syscall"
	"time"

	"tandem/client"
	"tandem/internal/cluster/notify"
	"tandem/internal/cluster/vmspec"
	"tandem/internal/host/control"
	"tandem/test/machines"
)

// This file makes a simulation a machines.World.

// Tick follows the copies, and runs the guest and its client.
func (s *simulation) Tick() {
	s.live, s.primary = nil, none
	for _, r := range s.Replicas() {
		if r.Serves() {
			s.require(s.live == nil, "rule 8: two copies serve", "")
			s.live, s.primary = r, indexOf(r.Machine)
		}
		if s.taps[r] == nil {
			s.taps[r] = &control.Rehearsal{}
		}
		s.rehearse(indexOf(r.Machine), s.taps[r], machines.Tick)
	}
	for i, m := range s.Machines {
		if s.has(Busy, m.Name) && time.Since(m.Stalled) > 2700*time.Millisecond {
			m.Stalled = time.Now().Add(300 * time.Millisecond)
		}
		if !s.isUp(i) {
			s.absent[i] = time.Now()
		}
	}
	s.runService()
	s.runGuest()
	s.noteArrival()
	s.watch()
}

func indexOf(m *machines.Machine) int { return slices.Index(names, m.Name) }

func (s *simulation) hasBackup() bool { return s.live != nil && s.live.State == control.Protected }

// Boot implements machines.World.
func (s *simulation) Boot(r *machines.Replica) {
	s.require(s.live == nil || !s.live.Serves(), "rule 6: a VM that serves is started again", "")
	s.require(r.Guest.Writes >= s.writes, "rule 8: the VM boots without writes that were acknowledged", "")
	if s.poweredOff {
		s.require(s.site.Automatic || !s.isUp(indexOf(s.owner.Machine)), "rule 6: a guest that has powered off is started", "")
		s.Starts, s.restarted = s.Starts+1, time.Now()
	}
	s.guest, s.moves, s.poweredOff = guest{booted: time.Now()}, 0, false
}

// Describe implements machines.World.
func (s *simulation) Describe(r *machines.Replica, st *control.Status) {
	st.Addresses, st.Rehearsal.Taps = s.guest.used, cmp.Or(s.taps[r], st.Rehearsal).Taps
	if _, isTap := vmspec.Parse(r.Spec).FirstCard().Tap(); !isTap {
		st.Rehearsal.Taps = nil
	}
	if s.site.isRouted() {
		st.Arrivals = s.arrivals(r)
	}
	if r.Primary && time.Now().Before(s.diskBack) {
		st.DiskTrouble, st.TroubleSlot = "it does not answer", 1
	}
	agentAnswers := r == s.live && s.guestIsUp() && !s.hungAgent
	if agentAnswers && s.site.Told {
		root := client.GuestFileSystem{MountPoint: "/", Type: "ext4", Total: 8 << 30, Free: 4 << 30}
		if s.has(FullDisk, "") {
			root.Free = 3 << 20
		}
		st.Agent = &client.GuestInfo{FileSystems: []client.GuestFileSystem{root}}
	}
}

// Ordered implements machines.World.
func (s *simulation) Ordered(r *machines.Replica, command control.Command) {
	s.Logf("%s: its daemon orders %s", r.Machine.Name, command)
	switch command {
	case control.CmdReset:
		s.checkReset()
		s.guest.reboot()
	case control.CmdSwitch, control.CmdYield:
		s.checkMove(indexOf(r.Machine), indexOf(r.Backup().Machine))
	case control.CmdPowerOff, machines.Signal:
		s.require(!r.Serves() || !s.wanted || s.alone == [2]bool{true, true}, "rule 6: a daemon ends a copy that serves", "")
	}
}

// HearsLAN implements machines.World. A bridge that has tagged guests still hears the untagged VLAN.
func (s *simulation) HearsLAN(m *machines.Machine) bool {
	p := s.lan.ports[indexOf(m)]
	return p.passes() || s.lan.tag != Untagged && !p.cluster
}

// Carries implements machines.World.
func (s *simulation) Carries(from, to *machines.Machine) bool {
	return !s.lan.ports[indexOf(from)].out && !s.lan.ports[indexOf(to)].in
}

// Deliver implements machines.World.
func (s *simulation) Deliver(from *machines.Machine, m notify.Message) error {
	if s.lan.ports[indexOf(from)].cluster {
		return syscall.EHOSTUNREACH
	}
	s.Logf("%s: message: %s\n%s", from.Name, m.Title, m.Text)
	s.Messages = append(s.Messages, m)
	s.checkMessage(m, indexOf(from))
	s.checkMachinesIn(m, indexOf(from))
	return nil
}

// rehearse updates the results of the test frames of the copy on machine i.
func (s *simulation) rehearse(i int, r *control.Rehearsal, tick time.Duration) {
	hasSentTag := s.guestTag() != 0 && len(s.guest.used) > 0
	if len(r.Taps) == 0 || len(r.Taps) == 1 && hasSentTag {
		r.Taps = append(r.Taps, control.TapTests{Name: "db0", VLAN: uint16(len(r.Taps)) * VLAN, MTU: 1500, Responders: map[string]float64{}})
	}
	for at := range r.Taps {
		t, full := &r.Taps[at], false
		t.OnlySmall = false
		for other, name := range names[:len(s.Machines)] {
			if _, known := t.Responders[name]; known {
				t.Responders[name] += tick.Seconds()
			}
			here, there := s.lan.ports[i], s.lan.ports[other]
			native := t.VLAN != s.guestTag() // the untagged VLAN of a trunk, which the guest does not use
			reflects, connected := other != i && s.Machines[other].Runs(), !here.cluster && !there.cluster
			inVLAN := native || here.passes() && there.passes()
			if reflects && connected && inVLAN {
				t.Responders[name], t.OnlySmall, full = 0, true, full || !here.large && !there.large
			}
		}
		t.Age, t.Silent = t.Age+tick.Seconds(), t.Silent+tick.Seconds()
		if full {
			t.Passed, t.Age, t.Silent, t.OnlySmall = true, 0, 0, false
		}
	}
}
