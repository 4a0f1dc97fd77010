// SPDX-License-Identifier: Apache-2.0

package matrix

import (
	"slices"
	"testing"

	"tandem/internal/cluster/registry"
	"tandem/internal/host/nic"
)

var plan = Plan{Mishaps: []string{"cut", "fence"}, Gaps: []Gap{{Mishaps: []string{"fence"}, Shapes: []registry.Shape{registry.Single}, Why: "it has no partner"}}}

// A sample has every pair outside the gaps, and far fewer cases than there are.
func TestSample(t *testing.T) {
	for seed := range uint64(3) {
		sample := plan.Sample(seed)
		if unmet := plan.unmet(sample); len(unmet) > 0 || len(sample) > len(plan.All())/5 {
			t.Errorf("%d of %d cases leave out %v", len(sample), len(plan.All()), unmet)
		}
		if slices.ContainsFunc(sample, plan.Gaps[0].has) {
			t.Errorf("a case of %v is in a gap", sample)
		}
	}
}

// A kind that is only declared must be run with everything else, and the cases of before do not count for it.
func TestNewKindJoins(t *testing.T) {
	before := plan.All()
	defer func(was []nic.Kind) { nic.Kinds = was }(nic.Kinds)
	nic.Kinds = append(slices.Clone(nic.Kinds), "new")
	unmet := plan.unmet(before)
	for _, pair := range []string{"card=new with disk=store", "card=new with shape=pair", "card=new with backups=2", "card=new with mishap=fence"} {
		if !unmet[pair] {
			t.Errorf("%s is not missed", pair)
		}
	}
	if unmet := plan.unmet(plan.Sample(0)); len(unmet) > 0 {
		t.Errorf("a new sample leaves out %v", unmet)
	}
}
