// SPDX-License-Identifier: Apache-2.0

package cluster

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
)

// etcdGroup is one simulated etcd cluster, with the records of one VM. A server that continues alone splits off a new one.
type etcdGroup struct {
	members map[string]int // identities, by machine
	owner   string         // of the VM's claim
	current []string       // servers whose copy of the disk is current
	latest  []string       // the machines of the last quorum
}

// quorumMachine is a server or the witness.
type quorumMachine struct {
	name       string
	on, cut    bool // a machine that is cut reaches only others that are
	group      *etcdGroup
	identity   int
	hasLog     bool
	dependents Dependents
	serves     bool // the VM's clients
}

type quorumWorld struct {
	machines   []*quorumMachine
	now        Tick
	identities int
	story      []string
	reached    map[string]int
}

func (w *quorumWorld) tell(what string, m *quorumMachine) {
	w.story = append(w.story, fmt.Sprintf("%d: %s %s", w.now, m.name, what))
	w.reached[what]++
}

func (m *quorumMachine) reaches(o *quorumMachine) bool { return m.on && o.on && m.cut == o.cut }

// quorum lists the machines with which m forms one, without the machine named except.
func (w *quorumWorld) quorum(m *quorumMachine, except string) (names []string) {
	for _, o := range w.machines {
		if m.reaches(o) && o.name != except && o.group == m.group && o.hasLog && m.group.members[o.name] == o.identity {
			names = append(names, o.name)
		}
	}
	if len(names) <= len(m.group.members)/2 || !slices.Contains(names, m.name) {
		return nil
	}
	return names
}

func (w *quorumWorld) members(m *quorumMachine, answers func(*quorumMachine) bool, confirmed func(*quorumMachine) bool) (list []Member) {
	for _, o := range w.machines {
		if _, is := m.group.members[o.name]; is {
			list = append(list, Member{Name: o.name, Votes: true, Answers: answers(o), Confirmed: confirmed(o)})
		}
	}
	return list
}

// rejoin is what a daemon does when it finds that the others have a quorum. The survivor's group is the newer one.
func (w *quorumWorld) rejoin(m *quorumMachine) error {
	for _, o := range w.machines {
		if !m.reaches(o) || o == m || w.quorum(o, m.name) == nil || o.group != m.group && m.hasLog && o.group.members[m.name] != 0 {
			continue
		}
		_, known := o.group.members[m.name]
		if (Returning{HasLog: m.hasLog, Known: known}).Replace() {
			w.tell("gets a new identity", m)
			w.identities++
			m.group, m.identity, m.hasLog, m.serves = o.group, w.identities, true, false
			m.group.members[m.name] = m.identity
		} else if !m.hasLog {
			return fmt.Errorf("%s votes again, although it has forgotten its log", m.name)
		}
	}
	return nil
}

// step is one second of a machine's daemon.
func (w *quorumWorld) step(m *quorumMachine) {
	with, g := w.quorum(m, ""), m.group
	heard := func(o *quorumMachine) bool { return slices.Contains(with, o.name) }
	m.dependents.Note(m.name, w.members(m, heard, func(*quorumMachine) bool { return false }), w.now)
	if with == nil || m.name == "w" {
		return
	}
	g.latest = with
	servers := slices.DeleteFunc(slices.Clone(with), func(name string) bool { return name == "w" })
	switch {
	case g.owner != m.name && slices.Contains(with, g.owner), !slices.Contains(g.current, m.name):
		return
	case !m.serves && slices.ContainsFunc(m.dependents.Hosts, func(h string) bool { return h != "w" && !slices.Contains(with, h) }):
		w.tell("waits for a host that may be alone", m)
		return
	}
	for _, o := range w.machines { // the claim stops every other copy that goes by the same arbiter
		o.serves = o == m || o.serves && o.group != g
	}
	g.owner, g.current = m.name, servers
}

// confirm is an operator who confirms some of the machines that are off, and by mistake some that m can reach.
func (w *quorumWorld) confirm(m *quorumMachine, r *rand.Rand) error {
	members := w.members(m, m.reaches, func(o *quorumMachine) bool { return !o.on && r.IntN(4) > 0 || o != m && m.reaches(o) && r.IntN(2) == 0 })
	if verdict, _ := MayContinue(m.name, members); verdict != AloneAllowed {
		return nil
	}
	w.tell("continues alone", m)
	for _, o := range w.machines {
		if _, is := m.group.members[o.name]; is && o != m && o.on {
			return fmt.Errorf("%s continues alone while %s is on", m.name, o.name)
		}
	}
	m.group = &etcdGroup{members: map[string]int{m.name: m.identity}, owner: m.group.owner, current: m.group.current}
	m.dependents = Dependents{}
	return nil
}

// disturb makes one thing happen to a random machine.
func (w *quorumWorld) disturb(r *rand.Rand) error {
	switch m, dice := w.machines[r.IntN(len(w.machines))], r.IntN(10); {
	case dice < 4:
		m.on, m.serves = !m.on, false
		w.tell(map[bool]string{true: "is switched on", false: "loses power"}[m.on], m)
	case dice == 4:
		m.cut = !m.cut
		w.tell("changes sides in the network", m)
	case dice == 5 && m.name == "w" && len(w.quorum(m, "")) == len(w.machines):
		m.hasLog = false
		w.tell("loses its log", m)
	case dice > 5 && m.on && m.name != "w" && w.quorum(m, "") == nil && slices.Contains(m.group.latest, m.name) && w.reached["continues alone"] == 0:
		return w.confirm(m, r)
	}
	return nil
}

// run plays some seconds, in which at most one server may serve the VM.
func (w *quorumWorld) run(seconds Tick) error {
	for range seconds {
		w.now++
		for _, m := range w.machines {
			if err := w.rejoin(m); err != nil {
				return err
			}
			if m.on {
				w.step(m)
			}
		}
		if w.machines[0].serves && w.machines[1].serves {
			return fmt.Errorf("the VM runs twice")
		}
	}
	return nil
}

// Machines lose power, logs and links, one after the other, and an operator tells the last server to continue. The VM never
// runs twice, and when all machines are back they form one quorum in which it runs.
func TestRandomQuorums(t *testing.T) {
	reached := map[string]int{}
	for seed := range uint64(5000) {
		r := rand.New(rand.NewPCG(seed, 0))
		g := &etcdGroup{members: map[string]int{"a": 1, "b": 2, "w": 3}, owner: "a", current: []string{"a"}}
		w := &quorumWorld{identities: 3, reached: map[string]int{}}
		for _, name := range slices.Sorted(maps.Keys(g.members)) {
			w.machines = append(w.machines, &quorumMachine{name: name, on: true, group: g, identity: g.members[name], hasLog: true})
		}
		err := w.run(1)
		for i := 0; i < 25 && err == nil; i++ {
			if err = w.disturb(r); err == nil {
				err = w.run(DependentAfter + 2)
			}
		}
		for _, m := range w.machines {
			m.on, m.cut = true, false
		}
		if err == nil {
			err = w.run(3)
		}
		if a, b := w.machines[0], w.machines[1]; err != nil || len(w.quorum(a, "")) < len(w.machines) || a.serves == b.serves {
			t.Fatalf("seed %d: %v; the quorum is %v after:\n%s", seed, err, w.quorum(a, ""), strings.Join(slices.Compact(w.story), "\n"))
		}
		maps.Copy(reached, w.reached)
	}
	for _, what := range []string{"continues alone", "waits for a host that may be alone", "gets a new identity", "loses its log"} {
		if reached[what] == 0 {
			t.Errorf("no machine ever %s", what)
		}
	}
}
