// SPDX-License-Identifier: Apache-2.0

package emergency

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"tandem/internal/base/tier"
	"tandem/test/machines"
	"tandem/test/result"
)

// From every state that a seed reaches, the operator gets the VM served, and the machines become one cluster again.
func TestRandomMishaps(t *testing.T) {
	seeds, broken := tier.Rounds(2), 0
	for seed := range uint64(seeds) {
		if !t.Run(fmt.Sprint(seed), func(t *testing.T) {
			simulate(t, plain(seed%2 == 1), func(w *world) { (&storm{world: w, random: rand.New(rand.NewPCG(seed, 0))}).run() })
		}) {
			broken++
		}
	}
	if err := result.Add(fmt.Sprintf("%d seeds ran, half of them with a witness. %d broke a rule.", seeds, broken)); err != nil {
		t.Error(err)
	}
}

// storm is one seed's mishaps.
type storm struct {
	*world
	random  *rand.Rand
	damaged bool // a machine's log was lost or put back since all were last one cluster
}

func (s *storm) pick(words string) string {
	list := strings.Fields(words)
	return list[s.random.IntN(len(list))]
}

func (s *storm) run() {
	s.play("backup a")
	for range 2 {
		for range 3 {
			for range 1 + s.random.IntN(4) {
				s.play(s.mishap() + "; " + s.pick("0s 300ms 2s 8s 20s 70s"))
			}
			s.rescueIfPossible()
		}
		s.play("reunite")
		s.damaged = false
	}
}

// mishap returns steps. No machine is cut off, so the operator is always right to call a silent one off.
func (s *storm) mishap() string {
	m := s.Machines[s.random.IntN(len(s.Machines))]
	switch kind := s.pick("off off off on on reboot evacuate rotate rotate move power drive drive recover"); {
	case kind == "on" || m.Off && kind != "drive":
		return "on " + m.Name
	case kind == "drive":
		return "off " + m.Name + s.damage(m)
	case kind == "off" || m.Witness:
		return "off " + m.Name
	case kind == "reboot":
		return "try reboot " + m.Name + "; off " + m.Name
	case kind == "evacuate":
		return "try evacuate " + m.Name + " " + m.Name
	case kind == "rotate":
		return "try rotate " + m.Name
	case kind == "move":
		return "try move " + m.Name + " " + s.pick("a b")
	case kind == "power" && s.isWhole():
		return "try stop " + m.Name + "; 5s; try start " + m.Name
	case kind == "recover" && s.areOthersOff(m) && s.hasWholeDisk(m.Name):
		return "off " + m.Name + "; on " + m.Name + "; 3s; recover " + m.Name
	}
	return "0s"
}

func (s *storm) areOthersOff(m *machines.Machine) bool {
	return !slices.ContainsFunc(s.servers(), func(name string) bool { return name != m.Name && !s.Machine(name).Off })
}

func (s *storm) isWhole() bool {
	return !slices.ContainsFunc(s.Machines, func(m *machines.Machine) bool { i, _ := s.status(m.Name); return i.Name == "" || i.Trouble != "" })
}

// damage returns what happens to the drive of a machine that is off.
func (s *storm) damage(m *machines.Machine) string {
	switch kind := s.pick("save lose-log put-back put-back"); {
	case kind == "save" || kind == "put-back" && s.restores[m.Name] == nil:
		return "; save " + m.Name
	case !s.damaged:
		s.damaged = true
		return "; " + kind + " " + m.Name
	}
	return ""
}

func (s *storm) rescueIfPossible() {
	s.play("15s")
	for _, host := range strings.Fields(s.pick("a b") + " a b") {
		if s.wanted && !s.Machine(host).Off && s.hasWholeDisk(host) {
			s.play("rescue " + host)
			return
		}
	}
}
