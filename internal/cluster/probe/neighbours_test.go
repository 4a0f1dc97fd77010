// SPDX-License-Identifier: Apache-2.0

package probe

import (
	"net/netip"
	"testing"
	"time"

	"tandem/client"
	"tandem/internal/cluster/registry"
)

// A machine is no neighbour once it has joined as a server. Its own guest's questions to it would never cross the LAN.
func TestJoinedServerIsNoNeighbour(t *testing.T) {
	w := &watch{Prober: &Prober{records: &registry.Snapshot{}, lans: map[LAN]*listener{}}}
	w.Overhear(ARP{From: registry.Station{IP: netip.MustParseAddr("10.0.0.3")}, Uplink: true}, time.Time{})
	before := w.neighbours(Question{}, &series{})
	w.records = &registry.Snapshot{Nodes: []client.Node{{Name: "c", Address: "10.0.0.3"}}}
	if after := w.neighbours(Question{}, &series{answering: before}); len(before) != 1 || len(after) != 0 {
		t.Errorf("the neighbours are %v before the join, and %v after it", before, after)
	}
}
