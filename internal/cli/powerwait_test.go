// SPDX-License-Identifier: Apache-2.0

package cli

import (
	"encoding/json"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"testing/synctest"

	"tandem/client"
	"tandem/internal/cluster/condition"
)

// constantVM is a daemon whose VM never changes.
type constantVM client.VMInfo

func (d constantVM) RoundTrip(r *http.Request) (*http.Response, error) {
	w := httptest.NewRecorder()
	var answer any = client.VMInfo(d)
	if strings.HasSuffix(r.URL.Path, "/nodes") {
		host := client.NodeInfo{Node: client.Node{Name: "a"}, State: "up"}
		if d.Conditions.Has(condition.HostDown) {
			host.State = "down"
		}
		answer = []client.NodeInfo{host}
	}
	err := json.NewEncoder(w).Encode(answer)
	if r.Context().Err() != nil {
		return nil, r.Context().Err()
	}
	return w.Result(), err
}

func daemonWith(power bool, state string, epoch uint64, kind client.ConditionKind) *client.Client {
	v := constantVM{Primary: &client.CopyInfo{Node: "a", State: state}, Conditions: client.Conditions{{Kind: kind, Evidence: "a has too little memory", Remedy: "Stop a VM on a."}}}
	v.Power, v.Epoch = power, epoch
	return client.NewClientOver(v)
}

// A start succeeds only if the VM runs, or has run since the order. Otherwise the error has the cause.
func TestAwaitRunning(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		for _, c := range []struct {
			daemon *client.Client
			want   string
		}{
			{daemonWith(true, "running", 1, condition.GuestStarting), ""},
			{daemonWith(true, client.CopyPoweredOff, 2, condition.Off), ""},
			{daemonWith(true, client.CopyPoweredOff, 1, condition.NotRunning), "a has too little memory. Stop a VM on a."},
			{daemonWith(true, "running", 1, condition.HostDown), "its host a does not answer"},
			{daemonWith(true, "starting", 2, condition.CopyStarting), "--no-wait"},
		} {
			err := awaitRunning(t.Context(), io.Discard, c.daemon, "db", 1)
			if (err == nil) != (c.want == "") || err != nil && !strings.Contains(err.Error(), c.want) {
				t.Errorf("the error is %v, want %q", err, c.want)
			}
		}
	})
}

// A stop succeeds only if the primary is known to have ended.
func TestAwaitOff(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		for state, off := range map[string]bool{"running": false, "lost": false, client.CopyDead: true, client.CopyPoweredOff: true} {
			if err := awaitOff(t.Context(), daemonWith(false, state, 1, condition.Off), "db"); (err == nil) != off {
				t.Errorf("the primary is %s, and the error is %v", state, err)
			}
		}
	})
}

// Each command that waits for a start has the flag that the error of that wait names.
func TestStartOffersNoWait(t *testing.T) {
	for _, c := range visible(newRoot()) {
		if c.Flags().Lookup("start") != nil && c.Flags().Lookup("no-wait") == nil {
			t.Errorf("%s has --start, and no --no-wait", c.CommandPath())
		}
	}
}
