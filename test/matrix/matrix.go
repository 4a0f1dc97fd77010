// SPDX-License-Identifier: Apache-2.0

// Package matrix makes the simulations try every feature with every other.
//
// A Setup has a kind of card, a kind of disk, a shape of cluster and a number of backups. Their values come from the product's own
// lists, so a new kind joins each simulation by being declared. A simulation adds its kinds of mishap. Run then plays cases until
// each pair of values has met, and fails if a pair is left that no Gap explains.
package matrix

import (
	"cmp"
	"flag"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"

	"tandem/internal/base/tier"
	"tandem/internal/cluster"
	"tandem/internal/cluster/registry"
	"tandem/internal/host/nic"
	"tandem/internal/host/volume"
)

// Setup is a cluster and the kind of its VMs.
type Setup struct {
	Card    nic.Kind
	Disk    volume.Kind
	Shape   registry.Shape
	Backups int // 0 means that the VMs have no fault tolerance
}

func (s Setup) String() string {
	return fmt.Sprintf("card=%s,disk=%s,shape=%s,backups=%d", s.Card, s.Disk, s.Shape, s.Backups)
}

// Set changes one of the values that String prints. It reports false if there is no such value.
func (s *Setup) Set(name, value string) bool {
	backups, err := strconv.Atoi(value)
	switch {
	case name == "card" && slices.Contains(nic.Kinds, nic.Kind(value)):
		s.Card = nic.Kind(value)
	case name == "disk" && slices.Contains(volume.Kinds, volume.Kind(value)):
		s.Disk = volume.Kind(value)
	case name == "shape" && slices.Contains(registry.Shapes, registry.Shape(value)):
		s.Shape = registry.Shape(value)
	case name == "backups" && err == nil:
		s.Backups = backups
	default:
		return false
	}
	return true
}

// Case is a Setup and what happens to it.
type Case struct {
	Setup
	Mishap string
}

func (c Case) String() string { return c.Mishap + "/" + c.Setup.String() }

// Gap states why some cases are not run. A case is in the gap if each list that is not empty has its value. A gap names values
// instead of testing them, so that it never covers a kind which is declared later.
type Gap struct {
	Cards   []nic.Kind
	Disks   []volume.Kind
	Shapes  []registry.Shape
	Backups []int
	Mishaps []string
	Why     string
}

func (g Gap) has(c Case) bool {
	return allows(g.Cards, c.Card) && allows(g.Disks, c.Disk) && allows(g.Shapes, c.Shape) && allows(g.Backups, c.Backups) && allows(g.Mishaps, c.Mishap)
}

func allows[T comparable](list []T, value T) bool {
	return len(list) == 0 || slices.Contains(list, value)
}

// refused are the setups that the product refuses.
var refused = []Gap{
	{Cards: []nic.Kind{nic.KindUser}, Why: "a cluster's VM can't have the user network"},
	{Shapes: []registry.Shape{registry.Single}, Backups: []int{1, 2}, Why: "a backup needs a server of its own"},
	{Shapes: []registry.Shape{registry.Pair, registry.FencedPair, registry.Witnessed}, Backups: []int{2}, Why: "each backup needs a server of its own"},
}

// Plan is what one simulation runs.
type Plan struct {
	Mishaps []string
	Gaps    []Gap
}

// Names returns the names in a table of mishaps.
func Names[T any](table map[string]T) []string { return slices.Sorted(maps.Keys(table)) }

// All returns every case that is in no gap.
func (p Plan) All() (list []Case) {
	gaps := slices.Concat(refused, p.Gaps)
	for _, s := range setups() {
		for _, mishap := range p.Mishaps {
			if c := (Case{s, mishap}); !slices.ContainsFunc(gaps, func(g Gap) bool { return g.has(c) }) {
				list = append(list, c)
			}
		}
	}
	return list
}

func setups() (list []Setup) {
	for _, card := range nic.Kinds {
		for _, disk := range volume.Kinds {
			for _, shape := range registry.Shapes {
				for backups := range cluster.MaxBackups + 1 {
					list = append(list, Setup{card, disk, shape, backups})
				}
			}
		}
	}
	return list
}

// pairs returns each pair of values that meets in a case.
func (c Case) pairs() (list []string) {
	values := append(strings.Split(c.Setup.String(), ","), "mishap="+c.Mishap)
	for i, second := range values {
		for _, first := range values[:i] {
			list = append(list, first+" with "+second)
		}
	}
	return list
}

// unmet returns the pairs that meet in some case outside the gaps, but in none of a list.
func (p Plan) unmet(list []Case) map[string]bool {
	open := map[string]bool{}
	for _, c := range p.All() {
		for _, pair := range c.pairs() {
			open[pair] = true
		}
	}
	for _, c := range list {
		for _, pair := range c.pairs() {
			delete(open, pair)
		}
	}
	return open
}

// Sample returns few cases in which every pair meets. It always takes the case that adds the most pairs. Each seed gives other cases.
func (p Plan) Sample(seed uint64) (list []Case) {
	all, open := p.All(), p.unmet(nil)
	rand.New(rand.NewPCG(seed, 0)).Shuffle(len(all), func(i, j int) { all[i], all[j] = all[j], all[i] })
	pairs := map[Case][]string{}
	for _, c := range all {
		pairs[c] = c.pairs()
	}
	for len(open) > 0 {
		for c, left := range pairs {
			pairs[c] = slices.DeleteFunc(left, func(pair string) bool { return !open[pair] })
		}
		best := slices.MaxFunc(all, func(a, b Case) int { return cmp.Compare(len(pairs[a]), len(pairs[b])) })
		for _, pair := range pairs[best] {
			delete(open, pair)
		}
		list = append(list, best)
	}
	return list
}

// Run plays a sample of a plan's cases as subtests, and TANDEM_ROUNDS samples in a trial. If -run picks a mishap, all of its
// cases can be picked.
func Run(t *testing.T, p Plan, play func(*testing.T, Case)) {
	for _, g := range p.Gaps {
		if unknown := slices.ContainsFunc(g.Mishaps, func(m string) bool { return !slices.Contains(p.Mishaps, m) }); unknown || g.Why == "" {
			t.Fatalf("a gap needs a reason, and may name only the plan's mishaps: %+v", g)
		}
	}
	var chosen, played []Case
	for seed := range uint64(tier.Rounds(1)) {
		chosen = append(chosen, p.Sample(seed)...)
	}
	var mu sync.Mutex // a case may run in parallel with others
	picked := picksSubtests()
	for _, c := range p.All() {
		if picked || slices.Contains(chosen, c) {
			t.Run(c.String(), func(t *testing.T) {
				t.Cleanup(func() {
					mu.Lock()
					defer mu.Unlock()
					if !t.Skipped() {
						played = append(played, c)
					}
				})
				play(t, c)
			})
		}
	}
	t.Cleanup(func() {
		if unmet := slices.Sorted(maps.Keys(p.unmet(played))); len(unmet) > 0 && !picked {
			t.Errorf("these pairs were never run: %s. Run them, or add a Gap with the reason", strings.Join(unmet, "; "))
		}
	})
}

func picksSubtests() bool { return strings.Contains(flag.Lookup("test.run").Value.String(), "/") }
