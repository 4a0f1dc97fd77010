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
	"tandem/internal/cluster/older"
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

// A command follows its task through lost answers, and a daemon without tasks by its VM. It does not wait for a VM that is gone.
func TestWaiter(t *testing.T) {
	const running, olderDaemon = `{"state": "running"}`, `{"error": "there is no GET /v1/tasks/k3vq7m2a: see the routes"}`
	for want, answers := range map[string]scriptedDaemon{
		"<nil>":                        {"", "", running, "", `{"state": "done"}`},
		"no room":                      {"{}", running, `{"state": "failed", "error": "no room"}`},
		"stopped before it answered":   {"", `{"error": "there is no task"}`},
		"stays where it is: too small": {"{}", olderDaemon, `{"move": {"to": "b"}}`, `{"move": {"to": "b", "over": "too small"}}`},
		"there is no VM db":            {"{}", olderDaemon, `{"error": "there is no VM db"}`},
	} {
		daemon, q := client.NewClientOver(&answers), client.MoveRequest{To: "b"}
		w := waiter{daemon, io.Discard, "k3vq7m2a", older.Move(daemon, "db", q)}
		if err := w.run(t.Context(), false, nil, func(ctx context.Context) error { return daemon.Move(ctx, "db", q) }); !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("%v; want %q", err, want)
		}
	}
	interrupted, interrupt := context.WithCancel(t.Context())
	interrupt()
	for answer, want := range map[string]string{running: "'tandem task cancel k3vq7m2a'", `{"committed": true}`: "too late"} {
		w := waiter{client.NewClientOver(&scriptedDaemon{answer}), io.Discard, "k3vq7m2a", nil}
		if _, err := w.wait(interrupted); !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("after Ctrl-C: %v; want %q", err, want)
		}
	}
}
