// SPDX-License-Identifier: Apache-2.0

package local

import (
	"errors"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// A leave that fails says what to do, and the next start finishes it once the cause is gone.
func TestFailedLeaveIsFinishedLater(t *testing.T) {
	lh := &Host{Options: Options{State: t.TempDir(), Log: slog.New(slog.DiscardHandler)}}
	path := func(names ...string) string { return filepath.Join(lh.State, filepath.Join(names...)) }
	for _, name := range []string{LeavingFile, SettingsFile, leftDir} { // The last one is in the way.
		if err := os.WriteFile(path(name), nil, 0o600); err != nil {
			t.Fatal(err)
		}
	}
	if err := lh.FinishLeaving(); err == nil || !strings.Contains(err.Error(), path(leftDir)) || !strings.Contains(err.Error(), "the next start") {
		t.Errorf("the daemon says: %v", err)
	}
	err := errors.Join(os.Remove(path(leftDir)), lh.FinishLeaving())
	if _, missing := os.Stat(path(leftDir, SettingsFile)); err != nil || missing != nil {
		t.Errorf("after the repair: %v, %v", err, missing)
	}
}
