// SPDX-License-Identifier: Apache-2.0

package claim

import (
	"os"
	"testing"

	"tandem/internal/core/world/worldtest"
)

// A directory keeps UEFI variables like every other arbiter.
func TestVariables(t *testing.T) { worldtest.Variables(t, open(t, t.TempDir(), "vm")) }

// UEFI variables are a guest's data, so other users can't read them.
func TestVariablesMode(t *testing.T) {
	f := open(t, t.TempDir(), "vm")
	if err := f.SaveVariables(1, []byte("flash")); err != nil {
		t.Fatal(err)
	}
	if info, err := os.Stat(f.variablesPath(1)); err != nil || info.Mode().Perm() != 0o640 {
		t.Errorf("got %v, %v", info, err)
	}
}
