// SPDX-License-Identifier: Apache-2.0

package cluster

import (
	"slices"
	"strings"
	"testing"
)

// A VM leaves a host that can't serve it, but only for one that can.
func TestUnfitHosts(t *testing.T) {
	for _, c := range []struct {
		name, backup, unfit string
		hosts               int
		ailing              bool
		want                string
	}{
		{"the primary's", "b-2", "a-1", 2, true, "swap roles db epoch 3 revision 7 by a-1 from a-1 to b-2: host cannot serve the VM"},
		{"but not at once", "b-2", "a-1", 3, false, "protected"},
		{"both", "b-2", "a-1 b-2", 2, true, "no host is suitable"},
		{"both, and there is a third", "b-2", "a-1 b-2", 3, true, "backup db epoch 3 revision 7 by a-1 from"},
		{"the backup's", "b-2", "b-2", 3, false, "to c-3"},
		{"no new backup there", "", "b-2", 2, false, "b-2 lacks the VM's network or storage"},
		{"a backup for an ailing primary", "", "a-1", 2, true, "clone backup db"},
	} {
		in := running("db", "a-1", c.backup)
		in.Unfit, in.Ailing = strings.Fields(c.unfit), c.ailing
		d := newScene(hosts("a", "b", "c")[:c.hosts], in).plan(t)
		got := d.VMs[0].String()
		if len(d.Actions) > 0 {
			got = d.Actions[0].String()
		}
		if !strings.Contains(got, c.want) {
			t.Errorf("%s: %q, want %q", c.name, got, c.want)
		}
	}
}

// A VM starts on an unfit host only if there is no other.
func TestStartPrefersFitHost(t *testing.T) {
	for unfit, want := range map[string]string{"a-1": "b-2", "a-1 b-2": "a-1"} {
		s := newScene(hosts("a", "b"), Instance{VM: "db", Unfit: strings.Fields(unfit)})
		s.Desired.VMs[0].Host = "a-1"
		if d := s.plan(t); len(d.Actions) != 1 || d.Actions[0].To != want {
			t.Errorf("with %s unfit: %v", unfit, d.Actions)
		}
	}
}

// Whichever hosts fall sick, the protected VMs come to rest on the others. If all are sick, nothing moves.
func TestRandomUnfitHosts(t *testing.T) {
	for seed := range uint64(8) {
		w := newWorld(seed*5 + 1)
		w.settle(100)
		var unfit []string
		for _, h := range w.Hosts {
			if seed == 0 || h.Labels[len(h.Labels)-1] == "any" && w.r.IntN(2) == 0 {
				unfit = append(unfit, h.Name)
			}
		}
		for tick := range 250 {
			for i := range w.truth {
				v := &w.truth[i]
				v.Unfit, v.Ailing = unfit, slices.Contains(unfit, v.Primary.Host)
			}
			for _, a := range w.tick().Actions {
				if slices.Contains(unfit, a.To) || tick > 200 {
					w.fail("%v, and %v are unfit", a, unfit)
				}
			}
		}
		for i, v := range w.truth {
			if seed > 0 && w.Desired.VMs[i].FT && v.Ailing {
				w.fail("%s is still on %s", v.VM, v.Primary.Host)
			}
		}
		if w.err != nil {
			t.Errorf("seed %d: %v", seed, w.err)
		}
	}
}
