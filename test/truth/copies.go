// SPDX-License-Identifier: Apache-2.0

package truth

import (
	"slices"
	"strconv"
	"time"

	"tandem/internal/cluster"
	"tandem/internal/cluster/registry"
	"tandem/internal/host/control"
)

// replica is a copy of the VM. The protocol has a simulator of its own, so here it always works.
type replica struct {
	token  string
	cloned time.Time
	status control.Status
}

func (s *simulation) hasBackup() bool {
	return s.primary != none && s.servers[1-s.primary].copy != nil && !s.now.Before(s.servers[1-s.primary].copy.cloned)
}

func (s *simulation) instance() cluster.Instance {
	in := cluster.Instance{VM: vmName, Version: 1, Arbiter: true, Fence: true, Size: cluster.Size{CPUs: 1, Memory: 1 << 28}, Endangered: s.lan.ports[2].cluster}
	in.Revision = cluster.Revision(s.records.States[vmName].Revision)
	if s.off != nil {
		in.Owner, in.Primary = s.off.Host, *s.off
	}
	if s.primary == none {
		return in
	}
	in.Owner, in.Primary = machines[s.primary], cluster.Copy{Host: machines[s.primary], State: cluster.Running}
	if other := 1 - s.primary; s.hasBackup() {
		in.Backup = cluster.Copy{Host: machines[other], State: cluster.Protected}
	} else if s.servers[other].copy != nil {
		in.Backup = cluster.Copy{Host: machines[other], State: cluster.Cloning}
	}
	return in
}

func (s *simulation) execute(a cluster.Action) {
	s.log("plan: %v", a)
	switch to := slices.Index(machines, a.To); a.Kind {
	case cluster.StartPrimary:
		s.startCopy(to)
		s.claim(to)
		s.moves, s.off = 0, nil
		s.guest, s.records.States[vmName] = guest{booted: s.now}, registry.State{Epoch: s.records.Claims[vmName].Epoch, Revision: s.vm().Revision}
	case cluster.CloneBackup:
		s.startCopy(to)
	case cluster.SwapRoles:
		s.checkMove(to, a.Cause == cluster.Asked)
		s.endCopy(s.primary)
		s.claim(to)
	case cluster.PowerOff:
		s.powerOff()
	default:
		s.fail("the planner asks for %v, which two servers never need", a)
	}
}

func (s *simulation) startCopy(i int) {
	s.tokens++
	c := &replica{token: strconv.Itoa(s.tokens), cloned: s.now.Add(cloneTime)}
	c.status.Rehearsal = &control.Rehearsal{Arbiter: &control.Attempt{Passed: true}}
	s.servers[i].copy, s.changed = c, s.now
	s.records.Copies[vmName][machines[i]] = registry.Copy{Token: c.token, Alive: true, Rehearses: true}
}

func (s *simulation) endCopy(i int) {
	s.servers[i].copy, s.changed = nil, s.now
	s.records.Copies[vmName][machines[i]] = registry.Copy{}
}

func (s *simulation) claim(i int) {
	s.primary = i
	s.records.Claims[vmName] = registry.Claim{Epoch: s.records.Claims[vmName].Epoch + 1, Node: machines[i], Owner: s.servers[i].copy.token}
}

func (s *simulation) powerOff() {
	s.endCopy(0)
	s.endCopy(1)
	s.primary, s.guest = none, guest{}
}

// guestPowersOff ends both copies in order, although nobody has asked for that.
func (s *simulation) guestPowersOff() {
	if !s.guestIsUp() {
		return
	}
	host := machines[s.primary]
	s.powerOff()
	s.off = &cluster.Copy{Host: host, State: cluster.PoweredOff}
	s.records.Copies[vmName][host] = registry.Copy{Token: s.records.Claims[vmName].Owner, End: control.EndOff, Unasked: true}
}

// runCopies ends the copies on hosts that are lost, and has the others send their test frames.
func (s *simulation) runCopies(tick time.Duration) {
	for i := range s.servers {
		switch c, lost := s.servers[i].copy, s.servers[i].off || s.lan.ports[i].cluster; {
		case c == nil:
		case !lost:
			s.rehearse(i, c.status.Rehearsal, tick)
			if c.status.Addresses = s.guest.used; s.now.Sub(c.cloned) < tick {
				s.changed = s.now
			}
		case i != s.primary:
			s.endCopy(i)
		case s.hasBackup():
			s.endCopy(i)
			s.claim(1 - i)
		default:
			s.powerOff()
		}
	}
}

func (s *simulation) rehearse(i int, r *control.Rehearsal, tick time.Duration) {
	if len(r.Taps) == 0 || len(r.Taps) == 1 && s.guestTag() != 0 && len(s.guest.used) > 0 {
		r.Taps = append(r.Taps, control.TapTests{Name: "db0", VLAN: uint16(len(r.Taps)) * VLAN, MTU: 1500, Responders: map[string]float64{}})
	}
	for at := range r.Taps {
		t, full := &r.Taps[at], false
		t.OnlySmall = false
		for other, name := range machines {
			here, there := s.lan.ports[i], s.lan.ports[other]
			native := t.VLAN != s.guestTag() // the untagged VLAN of a trunk, which the guest does not use
			if other != i && (name == witness && !there.cluster || name != witness && s.isUp(other)) && (native || here.passes() && there.passes()) {
				t.Responders[name], t.OnlySmall, full = 0, true, full || !here.large && !there.large
			}
		}
		if t.Age, t.Silent = t.Age+tick.Seconds(), t.Silent+tick.Seconds(); full {
			t.Passed, t.Age, t.Silent, t.OnlySmall = true, 0, 0, false
		}
	}
}
