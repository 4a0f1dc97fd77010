// SPDX-License-Identifier: Apache-2.0

package cli

import (
	"encoding/json"
	"io"
	"net/http"
	"net/http/httptest"
	"path"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"tandem/client"
)

// timedDaemon answers with what a function returns for the time since the start, by the last part of the path.
type timedDaemon struct {
	began   time.Time
	answers func(time.Duration) map[string]any
}

func (d timedDaemon) RoundTrip(r *http.Request) (*http.Response, error) {
	w := httptest.NewRecorder()
	err := json.NewEncoder(w).Encode(d.answers(time.Since(d.began))[path.Base(r.URL.Path)])
	return w.Result(), err
}

// An evacuation is waited for as long as something is under way, and succeeds only if all has left that can leave.
func TestAwaitEvacuation(t *testing.T) {
	const slow = 3 * time.Minute
	onA := func(next string, failures int) []client.VMInfo {
		return []client.VMInfo{{VM: client.VM{Name: "db", Power: true}, Detail: "no host is suitable", Failures: failures,
			Primary: &client.CopyInfo{Node: "a", State: "running"}, Next: &client.CopyInfo{Node: "b", State: next}}}
	}
	disk := []client.OnlyCopy{{Kind: client.DetachedCopy, VM: "db"}}
	for name, c := range map[string]struct {
		until func(time.Duration) map[string]any // the answers until the host is empty
		want  string
	}{
		"a slow move": {func(time.Duration) map[string]any { return map[string]any{"vms": onA("cloning", 0)} }, ""},
		"no host":     {func(time.Duration) map[string]any { return map[string]any{"vms": onA("dead", 0)} }, "no host is suitable"},
		"failing copies": {func(d time.Duration) map[string]any {
			return map[string]any{"vms": onA("cloning", int(d/time.Minute))}
		}, "primary of db"},
		"a disk that is not copied": {func(time.Duration) map[string]any { return map[string]any{"only-copies": disk} }, "still there"},
		"a slow copy of a disk": {func(time.Duration) map[string]any {
			return map[string]any{"only-copies": disk, "info": client.Info{Tasks: []client.Task{{Kind: client.TaskDiskCopy}}}}
		}, ""},
		"cancelled": {func(time.Duration) map[string]any {
			return map[string]any{"vms": onA("cloning", 0), "nodes": []client.NodeInfo{{Node: client.Node{Name: "a"}}}}
		}, "back into service"},
	} {
		synctest.Test(t, func(t *testing.T) {
			d := timedDaemon{time.Now(), func(since time.Duration) map[string]any {
				if since < slow {
					return c.until(since)
				}
				return map[string]any{"only-copies": []client.OnlyCopy{{Kind: client.UnusedDisk, Stays: "its VM was deleted"}}}
			}}
			err := awaitEvacuation(t.Context(), io.Discard, client.NewClientOver(d), "a", stuckTime, 0)
			if (err == nil) != (c.want == "") || err != nil && !strings.Contains(err.Error(), c.want) || err == nil && time.Since(d.began) < slow {
				t.Errorf("%s: the error after %v is %v, want %q", name, time.Since(d.began), err, c.want)
			}
		})
	}
}
