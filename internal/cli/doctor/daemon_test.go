// SPDX-License-Identifier: Apache-2.0

package doctor

import (
	"context"
	"errors"
	"io"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"tandem/internal/cluster/node/local"
)

// No check that needs the cluster's VMs or hosts passes while a member's daemon is stopped or has no quorum.
func TestUnknownClusterIsNotOK(t *testing.T) {
	d := &Doctor{State: t.TempDir(), Run: t.TempDir()}
	if err := os.WriteFile(filepath.Join(d.State, local.SettingsFile), nil, 0o600); err != nil {
		t.Fatal(err)
	}
	expect := func(state string) {
		d.cluster = d.askDaemon(t.Context())
		for _, check := range []func(context.Context) (string, string, string){d.bridges, d.routed, d.distances, d.failover, d.stores} {
			if grade, found, remedy := check(t.Context()); grade != gradeWarning || !strings.Contains(found, "could not be checked") || remedy == "" {
				t.Errorf("%s: %s: %s", state, grade, found)
			}
		}
		if grade, found, _ := d.daemon(t.Context()); grade != GradeFailure {
			t.Errorf("%s: the daemon is %s: %s", state, grade, found)
		}
	}
	expect("stopped")

	ln, err := net.Listen("unix", filepath.Join(d.Run, "node.sock"))
	if err != nil {
		t.Fatal(err)
	}
	server := &http.Server{Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if strings.HasSuffix(r.URL.Path, "/nodes") || strings.HasSuffix(r.URL.Path, "/vms") {
			http.Error(w, `{"error": "no quorum"}`, http.StatusServiceUnavailable)
		} else {
			_, _ = io.WriteString(w, `{"name": "a"}`)
		}
	})}
	ended := make(chan error)
	go func() { ended <- server.Serve(ln) }()
	expect("without a quorum")
	if server.Close(); !errors.Is(<-ended, http.ErrServerClosed) {
		t.Error("the server has failed")
	}
}
