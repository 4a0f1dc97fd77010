// SPDX-License-Identifier: Apache-2.0

package health

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"tandem/internal/cluster/node/recordstest"
)

// One failure of a server's own check changes nothing, two are reported with the command's last words, and a success ends that.
func TestCheckCommand(t *testing.T) {
	lh, rc := recordstest.Host(t, "a")
	session := filepath.Join(t.TempDir(), "session")
	lh.CheckCommand = "test -e " + session + " || { echo looking; echo the session is down >&2; exit 1; }"
	hm := NewMonitor(lh, rc)
	for i, step := range []struct{ up, known, fails bool }{{false, false, false}, {false, true, true}, {true, true, false}, {false, true, false}, {false, true, true}} {
		if err := os.RemoveAll(session); err != nil || step.up && os.WriteFile(session, nil, 0o600) != nil {
			t.Fatal("the session's file can't be changed")
		}
		hm.RunCommand(t.Context())
		known, err := hm.command.verdict()
		if known != step.known || (err != nil) != step.fails || err != nil && !strings.HasSuffix(err.Error(), "fails: the session is down") {
			t.Errorf("run %d: known %v, error %v", i, known, err)
		}
	}
}
