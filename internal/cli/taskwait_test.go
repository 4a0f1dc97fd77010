// SPDX-License-Identifier: Apache-2.0

package cli

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"strings"
	"testing"

	"tandem/client"
)

// scriptedDaemon gives one answer after another, and repeats the last. An empty one is a connection that breaks.
type scriptedDaemon []string

func (d *scriptedDaemon) RoundTrip(*http.Request) (*http.Response, error) {
	answer, status := (*d)[0], http.StatusOK
	if len(*d) > 1 {
		*d = (*d)[1:]
	}
	if answer == "" {
		return nil, io.ErrUnexpectedEOF
	}
	if strings.Contains(answer, "there is no") {
		status = http.StatusNotFound
	}
	return &http.Response{StatusCode: status, Body: io.NopCloser(strings.NewReader(answer))}, nil
}

// A command follows its task through lost answers.
func TestWaiter(t *testing.T) {
	const running = `{"state": "running"}`
	for want, answers := range map[string]scriptedDaemon{
		"<nil>":                      {"", "", running, "", `{"state": "done"}`},
		"no room":                    {"{}", running, `{"state": "failed", "error": "no room"}`},
		"stopped before it answered": {"", `{"error": "there is no task"}`},
	} {
		daemon, q := client.NewClientOver(&answers), client.MoveRequest{To: "b"}
		w := waiter{daemon, io.Discard, "k3vq7m2a"}
		if err := w.run(t.Context(), false, nil, func(ctx context.Context) error { return daemon.Move(ctx, "db", q) }); !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("%v; want %q", err, want)
		}
	}
	interrupted, interrupt := context.WithCancel(t.Context())
	interrupt()
	for answer, want := range map[string]string{running: "'tandem task cancel k3vq7m2a'", `{"committed": true}`: "too late"} {
		w := waiter{client.NewClientOver(&scriptedDaemon{answer}), io.Discard, "k3vq7m2a"}
		if _, err := w.wait(interrupted); !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("after Ctrl-C: %v; want %q", err, want)
		}
	}
}

// A request that repeats an earlier one begins no task, so its command follows the task of the earlier one.
func TestJoinTask(t *testing.T) {
	const all = `[{"id": "old", "kind": "disk-move"}, {"id": "earlier", "kind": "disk-move"}, {"id": "other", "kind": "snapshot"}]`
	for want, answers := range map[string]scriptedDaemon{"own": {"{}", all}, "earlier": {`{"error": "there is no task"}`, all}} {
		w := waiter{client.NewClientOver(&answers), io.Discard, "own"}
		if err := w.join(t.Context(), "db", client.TaskDiskMove); err != nil || w.id != want {
			t.Errorf("it follows %s, %v; want %s", w.id, err, want)
		}
	}
}
