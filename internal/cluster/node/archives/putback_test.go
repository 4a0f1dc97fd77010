// SPDX-License-Identifier: Apache-2.0

package archives

import (
	"context"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"tandem/client"
	"tandem/internal/cluster/node/local"
	"tandem/internal/cluster/node/tasks"
	"tandem/internal/cluster/registry"
)

// A put-back that resumes after its VM has rebooted compares no files until the archive has a base of the new run.
func TestPutBackAwaitsBase(t *testing.T) {
	b := newRewindBed(t)
	b.Finish(client.TaskRewind, b.rewind(client.RewindRequest{As: "db"}))
	v, err := b.Records.Change(b.Admin, "db", func(v *registry.VM) { v.Spec = v.Spec.Edit(func(s *client.Spec) { s.Archive = "near" }) })
	c, s := b.Load()
	epoch := s.Claims["db"].Epoch + 2
	b.Must(err, c.BeginAfter(b.Admin, s, "db", epoch, "P"), c.SaveState(b.Admin, s, "db", registry.State{Epoch: epoch}),
		c.SaveCopy(b.Admin, "db", "a", registry.Copy{Token: "P", Epoch: epoch, Alive: true}))
	var archived atomic.Uint64 // the epoch whose run has a base
	archived.Store(epoch - 1)
	heartbeat := c.Heartbeat("a")
	report := func() {
		r := registry.Archived{Archive: s.Archives["near"].ID, Run: uint64(runOf(s, v, archived.Load())), Last: 1, Saved: time.Now()}
		_ = heartbeat.Save(b.Admin, registry.Alive{Archived: map[string]registry.Archived{"db": r}}) // it is repeated
	}
	report()
	var reporter sync.WaitGroup
	reporter.Go(func() { local.Every(t.Context(), local.LookTime, report) })
	t.Cleanup(reporter.Wait)

	// This test has no guest, so the request names an archive that ends the task as soon as it compares.
	work := &puttingBack{rw: b.rw, VM: "db", Request: client.PutBackRequest{Moment: client.Moment{Archive: "absent", Time: time.Now()}, Path: "/boot"}}
	begin := func() error {
		_, err := b.Runner.Begin(b.Admin, tasks.Request{Kind: client.TaskPutBack, VM: "db", Made: v.Made, Work: work, Accept: func(context.Context, *tasks.Run) error { return nil }})
		return err
	}
	var points []string
	task := b.Run(client.TaskPutBack, begin, func(_, point string) {
		if points = append(points, point); len(points) == 1 {
			b.Restart()
		}
		if point == "in-base" {
			archived.Store(epoch)
		}
	})
	if base := slices.Index(points, "in-base"); base < 1 || slices.Index(points, "in-compare") < base {
		t.Errorf("it has passed %q, and ended as %+v", points, task)
	}
}
