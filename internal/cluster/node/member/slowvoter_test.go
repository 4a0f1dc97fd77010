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

// A long election restarts no member while the voters with fast drives are a majority.
func TestElectionTimeNeedsLostVoter(t *testing.T) {
	s := &registry.Snapshot{Nodes: []client.Node{{Name: "a"}, {Name: "b"}, {Name: "w", FlushSeconds: 1.25}}}
	for b, c := range map[string]struct {
		answers, stuck bool
		want           time.Duration
	}{
		"has no leader": {answers: true},
		"is lost":       {want: 5 * time.Second},
		"is stuck":      {answers: true, stuck: true, want: 5 * time.Second},
	} {
		votes := records.Votes{Up: map[string]bool{"a": false, "b": false, "w": false},
			Answers: map[string]bool{"a": true, "b": c.answers, "w": true}, Stuck: map[string]bool{"b": c.stuck}}
		if got := electionTime(s, "a", votes); got != c.want {
			t.Errorf("if b %s: %v, want %v", b, got, c.want)
		}
	}
}
