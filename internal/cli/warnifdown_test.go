// SPDX-License-Identifier: Apache-2.0

package cli

import (
	"encoding/json"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"tandem/client"
	"tandem/internal/cluster/condition"
)

// waitingVM is a daemon whose VM has a condition. A wait for that VM ends with a status code.
type waitingVM struct {
	kind client.ConditionKind
	wait int
}

func (d waitingVM) RoundTrip(r *http.Request) (*http.Response, error) {
	w := httptest.NewRecorder()
	if strings.HasSuffix(r.URL.Path, "/wait") {
		w.WriteHeader(d.wait)
	}
	err := json.NewEncoder(w).Encode(client.VMInfo{Conditions: client.Conditions{{Kind: d.kind, Evidence: "a has too little memory", Remedy: "Stop a VM on a."}}})
	return w.Result(), err
}

// A command that starts a VM says why that VM stays down, and says nothing if it starts within a moment.
func TestWarnIfDown(t *testing.T) {
	for daemon, want := range map[waitingVM]string{
		{condition.NotRunning, http.StatusConflict}:   "warning: db has not started yet: a has too little memory. Stop a VM on a.\n",
		{condition.NotRunning, http.StatusOK}:         "",
		{condition.CopyStarting, http.StatusConflict}: "",
	} {
		var said strings.Builder
		if warnIfDown(t.Context(), &said, client.NewClientOver(daemon), "db"); said.String() != want {
			t.Errorf("%v: the warning is %q", daemon, said.String())
		}
	}
}
