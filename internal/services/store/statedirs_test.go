// SPDX-License-Identifier: Apache-2.0

package store

import (
	"os"
	"path/filepath"
	"testing"
)

// A disk of an earlier release makes a store count as that release's only if this release has served none of its disks.
func TestOldDiskInNewStore(t *testing.T) {
	dir := t.TempDir()
	for _, c := range []struct {
		name, epoch string
		isEarlier   bool
	}{{"old", "00000000000000000002\n", true}, {"new", "                   2\n", false}} {
		for file, text := range map[string]string{".raw": "", ".epoch": c.epoch} {
			if err := os.WriteFile(filepath.Join(dir, c.name+file), []byte(text), 0o600); err != nil {
				t.Fatal(err)
			}
		}
		if _, earlier := (Config{Folder: dir}).StateDirs(); (earlier != "") != c.isEarlier {
			t.Errorf("with the %s disk, the earlier state is in %q", c.name, earlier)
		}
	}
}
