// SPDX-License-Identifier: Apache-2.0

package tasks_test

import (
	"context"
	"errors"
	"net/url"
	"slices"
	"testing"

	"tandem/client"
	"tandem/internal/cluster/node/recordstest"
	"tandem/internal/cluster/node/tasks"
)

// Work that its caller does is listed with its outcome, and a cancellation reaches it.
func TestAttend(t *testing.T) {
	b := newBed(t)
	find := func(text string, state client.TaskState) (found client.Task) {
		recordstest.Eventually(t, text+" is "+string(state), func() bool {
			list, _ := b.Runner.List(b.Admin, url.Values{})
			at := slices.IndexFunc(list, func(t client.Task) bool { return t.Text == text && t.State == state })
			if at >= 0 {
				found = list[at]
			}
			return at >= 0
		})
		return found
	}
	attend := func(text string, do func(context.Context) error) error {
		q := tasks.Request{Kind: client.TaskSnapshotExport, Text: text}
		return b.Runner.Attend(b.Admin, q, func(ctx context.Context, _ func(client.Progress)) error { return do(ctx) })
	}
	b.Must(attend("good", func(context.Context) error { return nil }))
	b.Refused(attend("bad", func(context.Context) error { return errors.New("no space") }), "no space")
	b.Refused(attend("slow", func(ctx context.Context) error {
		_, err := b.Runner.Cancel(b.Admin, find("slow", client.TaskRunning).ID)
		b.Must(err)
		<-ctx.Done()
		return ctx.Err()
	}), "cancelled (by token alice)")
	find("slow", client.TaskCancelled)
	if good, bad := find("good", client.TaskDone), find("bad", client.TaskFailed); good.By != "token alice" || bad.Error != "no space" {
		t.Errorf("%+v and %+v", good, bad)
	}
	b.Must(attend("interrupted", func(context.Context) error {
		find("interrupted", client.TaskRunning)
		b.Restart()
		find("interrupted", client.TaskFailed)
		return nil
	}))
}
