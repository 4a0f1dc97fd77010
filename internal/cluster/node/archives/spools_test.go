// SPDX-License-Identifier: Apache-2.0

package archives

import (
	"strings"
	"testing"
	"time"

	"tandem/client"
	"tandem/internal/cluster/registry"
)

// Removing an archive names the history that a server has yet to upload to it, or may have.
func TestLossOfSpools(t *testing.T) {
	s := &registry.Snapshot{Nodes: []client.Node{{Name: "a"}}, Alive: map[string]registry.Alive{"a": {Archived: map[string]registry.Archived{
		"db": {Archive: "nas", Waiting: time.Now()}, "web": {Archive: "nas"}, "shop": {Archive: "s3", Waiting: time.Now()}}}}}
	if lost := lossOfSpools(s, registry.Archive{ID: "nas"}); len(lost) != 1 || !strings.Contains(lost[0], "history of db") {
		t.Errorf("the loss is %q", lost)
	}
	s.Nodes = append(s.Nodes, client.Node{Name: "b"}, client.Node{Name: "w", Witness: true})
	if lost := lossOfSpools(s, registry.Archive{ID: "other"}); len(lost) != 1 || !strings.Contains(lost[0], "b is down") {
		t.Errorf("with a server down, the loss is %q", lost)
	}
}
