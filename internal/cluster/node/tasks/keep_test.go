// SPDX-License-Identifier: Apache-2.0

package tasks

import (
	"slices"
	"strings"
	"testing"
	"time"

	"tandem/client"
	"tandem/internal/cluster/node/recordstest"
	"tandem/internal/cluster/registry"
)

// A host takes up its own tasks, and another's only if that is safe and that host can't.
func TestTakeUp(t *testing.T) {
	const leaves, continues, undoes, drops = "", client.TaskRunning, client.TaskUndoing, client.TaskFailed
	lh, rc := recordstest.Host(t, "a")
	rn, now := NewRunner(lh, rc, nil), time.Now()
	rn.Register(client.TaskMove, Kind{Portable: true})
	rn.Register(client.TaskPutBack, Kind{Portable: true, Expires: true})
	s := &registry.Snapshot{Alive: map[string]registry.Alive{"a": {}, "up": {}},
		Nodes: []client.Node{{Name: "a"}, {Name: "up"}, {Name: "down"}, {Name: "dead", Dead: "yes"}}}
	changes := map[string]func(*registry.Task){
		"late":        func(t *registry.Task) { t.Updated = now.Add(-2 * awayTime) },
		"committed":   func(t *registry.Task) { t.Committed = true },
		"cancelled":   func(t *registry.Task) { t.CancelledBy = "alice" },
		"portable":    func(t *registry.Task) { t.Kind = client.TaskMove },
		"expiring":    func(t *registry.Task) { t.Kind = client.TaskPutBack },
		"deleted":     func(t *registry.Task) { t.Made = now },
		"crashing":    func(t *registry.Task) { t.Restarts = MaxRestarts },
		"rolled-back": func(t *registry.Task) { t.Generation++ },
	}
	for facts, want := range map[string]client.TaskState{
		"a": continues, "a late": undoes, "a late committed": continues, "a crashing": undoes, "a deleted": undoes, "a committed rolled-back": drops,
		"up late cancelled portable": leaves, "down": leaves, "down portable": continues, "down late": undoes, "down cancelled": undoes,
		"down late committed": leaves, "dead committed": undoes, "removed": undoes,
		"down expiring": continues, "down expiring late": undoes, "down expiring crashing": undoes, "a expiring late": undoes, "down portable late": continues,
	} {
		words := strings.Fields(facts)
		task := registry.Task{Task: client.Task{Host: words[0], State: client.TaskRunning}, Step: "copy", Updated: now}
		for _, word := range words[1:] {
			changes[word](&task)
		}
		if next, ours := rn.takeUp(s, task, now); ours != (want != leaves) || ours && next.State != want {
			t.Errorf("%s: taken up %v, as %s; want %q", facts, ours, next.State, want)
		}
	}
}

// The cluster's own tasks do not crowd out what people have done, and a running task never expires.
func TestExpire(t *testing.T) {
	now := time.Now()
	task := func(by string, state client.TaskState, age time.Duration) registry.Task {
		return registry.Task{Task: client.Task{By: by, State: state, Ended: now.Add(-age)}}
	}
	all := append(slices.Repeat([]registry.Task{task("", client.TaskDone, 0)}, keptTasks+1),
		task("alice", client.TaskDone, time.Hour), task("bob", client.TaskDone, 2*keepTime), task("", client.TaskRunning, 3*keepTime))
	if _, old := expire(all, now); len(old) != 2 || old[0].By != "" || old[1].By != "bob" {
		t.Errorf("expired: %+v", old)
	}
}
