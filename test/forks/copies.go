// SPDX-License-Identifier: Apache-2.0

package forks

import (
	"fmt"
	"maps"
	"slices"

	"tandem/internal/cluster/fork"
	"tandem/internal/cluster/observe"
	"tandem/internal/cluster/registry"
	"tandem/internal/host/control"
)

// This file models the VM's copies and disks, and the planner.

type disk struct {
	mark       registry.Claim
	distrusted bool
	checked    string // the last fork that it was compared with
	writes     map[uint64]bool
	aside      map[uint64]bool
}

func (d disk) report() registry.Storage {
	files := registry.DiskFiles{Claims: []registry.Claim{{Epoch: d.mark.Epoch, Owner: d.mark.Owner}}, Disks: map[string]registry.DiskFile{definition.Spec.Disks[0].Address(): {}}}
	if d.distrusted {
		files.Claims, files.Distrusted = nil, files.Claims
	}
	return registry.Storage{VMs: map[string]registry.DiskFiles{vm: files}, Checked: map[string]string{vm: d.checked}}
}

type replica struct {
	token                    string
	primary, alone, claiming bool
	claim                    registry.Claim // under which it runs
	peer                     *replica
}

func (c *replica) serves() bool { return c.primary && !c.claiming }

func (c *replica) describe() fork.Copy {
	d := fork.Copy{VM: vm, Token: c.token, Role: observe.RoleBackup, State: control.Replaying}
	if c.primary {
		d.Role, d.State = observe.RolePrimary, control.Solo
	}
	if c.claiming {
		d.State = control.Claiming
	}
	return d
}

// stepCopy needs no daemon, only a member of etcd that it can reach.
func (w *world) stepCopy(m *machine) {
	c, o := m.copy, w.other(m)
	switch {
	case c == nil:
	case c.claiming:
		w.claim(m)
	case !c.alone && (!reaches(m, o) || o.copy != c.peer || c.peer.claiming || c.peer.alone):
		c.claiming = true
	case c.primary:
		write := w.next()
		if m.disk.writes[write] = true; !c.alone {
			o.disk.writes[write] = true
		}
		w.acked = append(w.acked, write)
	}
}

func (w *world) claim(m *machine) {
	c := m.copy
	if !w.commit(m, nil) || m.log.claim.Epoch == 0 { // a new member has no records yet
		return
	}
	if m.log.claim != c.claim {
		m.copy = nil
		return
	}
	w.win(m, c)
}

// win gives a copy the next epoch.
func (w *world) win(m *machine, c *replica) {
	w.commit(m, func(r *records) { r.claim = registry.Claim{Epoch: r.claim.Epoch + 1, Owner: c.token, Node: m.name} })
	*c = replica{token: c.token, primary: true, alone: true, claim: m.log.claim}
	m.copy, m.disk.mark, m.disk.distrusted = c, c.claim, false
	w.note("%s has won epoch %d", m.name, c.claim.Epoch)
}

// stepPlanner boots the VM, or gives it a backup. The operator starts it from a stale copy if no other is at hand.
func (w *world) stepPlanner(m *machine) {
	if !w.isConnected(m) {
		return
	}
	o, s := w.other(m), w.snapshot(m.log)
	isBeside := slices.Contains(w.quorum(m), o) && w.isConnected(o)
	current := observe.CurrentHosts(s, definition)
	switch {
	case slices.Contains(m.log.dead, m.name):
		w.commit(m, func(r *records) {
			r.dead = slices.DeleteFunc(slices.Clone(r.dead), func(name string) bool { return name == m.name })
		})
	case m.copy != nil:
		if m.copy.claim == m.log.claim && len(m.log.forks) > 0 {
			m.disk.checked = m.log.forks[len(m.log.forks)-1].ID
		}
	case isBeside && o.copy != nil:
		if o.copy.serves() && o.copy.alone && o.copy.claim == m.log.claim {
			w.resynchronize(m, s)
		}
	case !m.daemon.MayStart(vm) || !isBeside && !slices.Contains(m.log.dead, o.name):
	case slices.Contains(current, m.name):
		w.win(m, &replica{token: fmt.Sprint(w.next())})
	case !isBeside || len(current) == 0:
		w.note("%s starts from a stale copy", m.name)
		f := registry.Fork{ID: fmt.Sprint(w.next()), Claims: s.Storage[m.name].VMs[vm].LastClaims(), Foreign: s.IsForeign(definition, m.name)}
		w.commit(m, func(r *records) { r.forks = append(slices.Clone(r.forks), f) })
		m.publish()
		w.win(m, &replica{token: fmt.Sprint(w.next())})
	}
}

// resynchronize overwrites a server's disk for a new backup, after the comparison of package registry.
func (w *world) resynchronize(m *machine, s *registry.Snapshot) {
	o := w.other(m)
	if s.MayBeNewer(definition, m.name) {
		w.SetAside++
		maps.Copy(m.disk.writes, m.disk.aside)
		m.disk.aside = m.disk.writes
	}
	w.note("%s gets a backup; its disk had %+v, and the forks are %+v", m.name, m.disk.mark, s.UncheckedForks(definition, m.name))
	m.disk.writes, m.disk.mark, m.disk.distrusted, m.disk.checked = maps.Clone(o.disk.writes), o.copy.claim, false, ""
	if forks := m.log.forks; len(forks) > 0 {
		m.disk.checked = forks[len(forks)-1].ID
	}
	m.copy = &replica{token: fmt.Sprint(w.next()), claim: o.copy.claim, peer: o.copy}
	o.copy.peer, o.copy.alone = m.copy, false
	w.checkWrites()
}
