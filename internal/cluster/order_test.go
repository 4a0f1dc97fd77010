// SPDX-License-Identifier: Apache-2.0

package cluster

import (
	"slices"
	"testing"
)

// A VM that has lost all its copies starts after those with a lower order, but none of them can keep it off for good.
func TestStartOrder(t *testing.T) {
	const now = 1000
	for name, c := range map[string]struct {
		change func(db *Instance, want *VM, host *Host)
		waits  bool
	}{
		"db starts too":           {func(db *Instance, _ *VM, _ *Host) { db.Primary.State, db.Answers = Dead, true }, true},
		"db boots":                {func(db *Instance, _ *VM, _ *Host) { db.Started = now - 60 }, true},
		"db's host is still off":  {func(_ *Instance, _ *VM, h *Host) { h.State, h.Since = Down, now-20 }, true},
		"db's report may be old":  {func(db *Instance, _ *VM, h *Host) { db.Answers, h.Since = true, now-2 }, true},
		"db answers":              {func(db *Instance, _ *VM, _ *Host) { db.Started, db.Answers = now-60, true }, false},
		"db never answers":        {func(db *Instance, _ *VM, _ *Host) { db.Started = now - orderWait }, false},
		"db's clock is far ahead": {func(db *Instance, _ *VM, _ *Host) { db.Started = 9 * now }, false},
		"db keeps failing":        {func(db *Instance, _ *VM, _ *Host) { db.Primary.State, db.Started, db.Failures = Dead, now, 3 }, false},
		"db fits nowhere":         {func(db *Instance, _ *VM, _ *Host) { db.Primary.State, db.Replicated = Dead, true }, false},
		"db is stopped":           {func(db *Instance, w *VM, _ *Host) { db.Started, w.Power = now, false }, false},
		"db has the same order":   {func(db *Instance, w *VM, _ *Host) { db.Primary.State, w.Order = Dead, 1 }, false},
	} {
		s := newScene(hosts("a", "b", "c"), running("db", "a-1", ""), running("web", "b-2", ""))
		s.Now, s.Desired.VMs[1].Order, s.Observed.VMs[1].Primary.State = now, 1, Dead
		c.change(&s.Observed.VMs[0], &s.Desired.VMs[0], s.host("a-1"))
		d := s.plan(t)
		starts := slices.ContainsFunc(d.Actions, func(a Action) bool { return a.VM == "web" })
		if starts == c.waits || (d.VMs[1].Awaited == "db") != c.waits {
			t.Errorf("%s: the actions are %v, and web is %v", name, d.Actions, d.VMs[1])
		}
		if s.Desired.VMs[1].AtOnce = true; s.plan(t).VMs[1].Hold == StartOrder {
			t.Errorf("%s: a start that was asked for waits", name)
		}
	}
}
