// SPDX-License-Identifier: Apache-2.0

package member

import (
	"testing"
	"time"

	"tandem/client"
	"tandem/internal/cluster/node/records"
	"tandem/internal/cluster/registry"
)

// Only a voter whose drive is slow, and much slower than this host's, makes the elections longer.
func TestElectionTime(t *testing.T) {
	votes := records.Votes{Up: map[string]bool{"a": false, "w": false}}
	for flushes, want := range map[[2]float64]time.Duration{{0, 0.1}: 0, {0, 1.25}: 5 * time.Second, {1, 1.25}: 0, {1.25, 0}: 0, {0, 60}: 10 * time.Second} {
		s := &registry.Snapshot{Nodes: []client.Node{{Name: "a", FlushSeconds: flushes[0]}, {Name: "w", FlushSeconds: flushes[1]}, {Name: "spare", FlushSeconds: 2}}}
		if got := electionTime(s, "a", votes); got != want {
			t.Errorf("with flushes of %v s: %v, want %v", flushes, got, want)
		}
	}
}
