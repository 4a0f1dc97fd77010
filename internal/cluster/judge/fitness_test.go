// SPDX-License-Identifier: Apache-2.0

package judge

import (
	"slices"
	"testing"
	"time"

	"tandem/client"
	"tandem/internal/cluster"
	"tandem/internal/cluster/registry"
	"tandem/internal/cluster/vmspec"
)

// A host is unfit at once, but its primary is given up only after a grace period, and only for a host that has
// been well for a while.
func TestFitness(t *testing.T) {
	now := time.Now()
	spec := client.Spec{Disks: []client.Disk{"replicated:3f9c0a51d2e7", "nbd://10.0.0.9:10809/db"}, Network: "tap:db0,bridge=br0"}
	failed := func(subject string, ago time.Duration) []registry.Check {
		return []registry.Check{{Subject: subject, Trouble: "broken", Since: now.Add(-ago)}}
	}
	for name, c := range map[string]struct {
		a, b   []registry.Check
		hang   string
		unfit  []string
		ailing bool
	}{
		"just now":       {a: failed("bridge br0", time.Second), unfit: []string{"a"}},
		"for a while":    {a: failed("bridge br0", 2*time.Second), unfit: []string{"a"}, ailing: true},
		"another bridge": {a: failed("bridge br1", time.Hour)},
		"the backup's":   {b: failed("drive", time.Hour), unfit: []string{"b"}},
		"a hung drive":   {a: failed("drive", 4*time.Second), unfit: []string{"a"}, ailing: true},
		"a silent store, which b has yet to report": {a: failed("store 10.0.0.9:10809", 2*CheckTime+2*CheckEvery), unfit: []string{"a"}},
		"a store that only a lacks":                 {a: failed("store 10.0.0.9:10809", 10*time.Second), unfit: []string{"a"}, ailing: true},
		"a longer limit":                            {a: failed("drive", 4*time.Second), hang: "1m", unfit: []string{"a"}},
		"only just repaired":                        {a: failed("bridge br0", time.Hour), b: []registry.Check{{Subject: "bridge br0", Since: now.Add(-time.Second)}}, unfit: []string{"a", "b"}, ailing: true},
	} {
		spec.HangTimeout = c.hang
		in := cluster.Instance{Primary: cluster.Copy{Host: "a"}}
		alive := map[string]registry.Alive{"a": {Health: &registry.Report{Checks: c.a}}, "b": {Health: &registry.Report{Checks: c.b}}}
		SurveyOf(&registry.Snapshot{Alive: alive}, now).ObserveFitness(registry.VM{Spec: vmspec.Parse(spec)}, &in)
		if !slices.Equal(in.Unfit, c.unfit) || in.Ailing != c.ailing {
			t.Errorf("%s: unfit %v, ailing %v", name, in.Unfit, in.Ailing)
		}
	}
}

// A primary moves if it is starved while a backup is not.
func TestAilingCopies(t *testing.T) {
	for name, c := range map[string]struct {
		a, b, c registry.Copy
		unfit   []string
	}{
		"short":              {a: registry.Copy{CPU: "short"}},
		"starved":            {a: registry.Copy{CPU: "starved"}, unfit: []string{"a"}},
		"one backup is sick": {a: registry.Copy{CPU: "starved"}, b: registry.Copy{CPU: "short"}, unfit: []string{"a", "b"}},
		"all are sick":       {a: registry.Copy{CPU: "starved"}, b: registry.Copy{CPU: "short"}, c: registry.Copy{CPU: "starved"}},
		"a starved backup":   {b: registry.Copy{CPU: "starved"}},
	} {
		in := cluster.Instance{Primary: cluster.Copy{Host: "a"}, Backup: cluster.Copy{Host: "b", State: cluster.Protected}, More: []cluster.Copy{{Host: "c", State: cluster.Protected}}}
		ObserveCopies(map[string]registry.Copy{"a": c.a, "b": c.b, "c": c.c}, &in)
		if !slices.Equal(in.Unfit, c.unfit) || in.Ailing != (c.unfit != nil) {
			t.Errorf("%s: unfit %v, ailing %v", name, in.Unfit, in.Ailing)
		}
	}
}
