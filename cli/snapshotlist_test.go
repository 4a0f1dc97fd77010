// SPDX-License-Identifier: Apache-2.0

package cli

import (
	"testing"

	"tandem/host/snapshot"
	"tandem/nodeapi"
)

// The list says how far a snapshot is, and when and why only one host has it.
func TestSnapshotNote(t *testing.T) {
	half, one := snapshot.Progress{Done: 400 << 20, Total: 800 << 20}, []string{"a"}
	for want, s := range map[string]nodeapi.SnapshotInfo{
		"":                {State: nodeapi.SnapshotWhole, Hosts: []string{"a", "b"}},
		"50 % of 800 MiB": {State: nodeapi.SnapshotTaking, Progress: half},
		"no room":         {State: nodeapi.SnapshotFailed, Error: "no room"},
		"only on a":       {State: nodeapi.SnapshotWhole}, // from an older daemon
		"only on a; being copied to b: 50 % of 800 MiB": {State: nodeapi.SnapshotWhole, Hosts: one, CopyingTo: "b", Progress: half},
		"only on a: b does not answer":                  {State: nodeapi.SnapshotWhole, Hosts: one, CopyError: "b does not answer"},
		"temporary, for a clone":                        {State: nodeapi.SnapshotWhole, Hosts: one, Temporary: true},
	} {
		if s.Host = "a"; snapshotNote(s) != want {
			t.Errorf("%q, want %q", snapshotNote(s), want)
		}
	}
}
