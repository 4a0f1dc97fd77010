// SPDX-License-Identifier: Apache-2.0

package planner

import (
	"context"
	"encoding/json"
	"testing"
	"time"

	"tandem/client"
	"tandem/internal/cluster/etcd"
	"tandem/internal/cluster/node/health"
	"tandem/internal/cluster/node/recordstest"
	"tandem/internal/cluster/node/tasks/taskstest"
	"tandem/internal/cluster/observe"
	"tandem/internal/cluster/registry"
)

// A daemon stops while it accepts a move. If it had stored the order, the VM may be moving, so the task must go on. Otherwise it fails.
func TestCrashWhileAcceptingMove(t *testing.T) {
	for name, stored := range map[string]bool{"before the order": false, "after the order": true} {
		t.Run(name, func(t *testing.T) {
			h := taskstest.New(t, func(h *taskstest.Host) func(context.Context, *etcd.Client, *registry.Snapshot) {
				NewMover(NewPlanner(h.Local, h.Records, health.NewMonitor(h.Local, h.Records)), h.Runner)
				return nil
			})
			w := moving{VM: "db", Move: client.Move{Role: observe.RolePrimary, To: "b", Since: time.Now().Unix()}}
			v := registry.VM{Name: "db", Power: true, Revision: 1}
			if stored {
				v.Move = &w.Move
			}
			c, s := h.Load()
			h.Must(c.SaveVM(h.Admin, s, v))
			work, err := json.Marshal(w)
			c, s = h.Load()
			h.Must(err, c.AddTask(h.Admin, s, registry.Task{Generation: s.Identity.Generation, Updated: time.Now(), Work: work,
				Task: client.Task{ID: "t", Role: client.Operate, Kind: client.TaskMove, VM: "db", Host: "a", State: client.TaskRunning}}))

			var task client.Task
			recordstest.Eventually(t, "the task is resumed", func() bool {
				task, _ = h.Runner.Get(h.Admin, "t")
				return task.Over() || task.Phase == "move"
			})
			_, s = h.Load()
			v, _ = s.VM("db")
			if moves := v.Move != nil && !v.Move.Ended(); moves != stored || task.Over() == stored {
				t.Errorf("the order is %+v, and the task is %s: %s", v.Move, task.State, task.Error)
			}
			if !stored {
				return
			}
			if record := s.Tasks[0]; record.Doing != w.Phases()[0].Doing {
				t.Errorf("the move goes on, and its record says %q", record.Doing)
			}
			if _, err := h.Runner.Cancel(h.Admin, "t"); err != nil {
				t.Errorf("nothing has moved yet, but the task can't be cancelled: %v", err)
			}
		})
	}
}
