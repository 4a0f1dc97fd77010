// SPDX-License-Identifier: Apache-2.0

package cluster

import "testing"

// The copies that run count with all that they may use. That keeps a new VM away, but not one that has run before.
func TestGrowthOfOtherCopies(t *testing.T) {
	for _, other := range []Instance{{VM: "web", New: true}, {VM: "web"}} {
		s := newScene(hosts("a"), running("db", "a-1", ""), other)
		s.host("a-1").Memory = s.Policy.Reserve(4*gib) + 4*gib + s.Policy.Overhead - 1
		d := s.plan(t)
		if starts := len(d.Actions) == 1; starts == other.New {
			t.Errorf("new is %v: %v", other.New, d.Actions)
		}
		if left := d.Hosts[0].Memory; other.New && left != 4*gib+s.Policy.Overhead-1 {
			t.Errorf("%d bytes are said to be left", left)
		}
	}
}
