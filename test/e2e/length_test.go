// SPDX-License-Identifier: Apache-2.0

//go:build e2e

package e2e

import (
	"os"
	"testing"
)

// skipIfShort keeps a test out of make test, which has a time limit: see CONTRIBUTING.md.
func skipIfShort(t *testing.T) {
	t.Helper()
	if testing.Short() {
		t.Skip("make test-all runs it")
	}
}

// skipTrial keeps a test out of make test-all too.
func skipTrial(t *testing.T) {
	t.Helper()
	if os.Getenv("TANDEM_CHAOS") == "" {
		t.Skip("a long trial: see make trial")
	}
}
