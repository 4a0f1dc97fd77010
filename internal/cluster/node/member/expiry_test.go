// SPDX-License-Identifier: Apache-2.0

package member

import (
	"testing"
	"time"

	"tandem/client"
	"tandem/internal/base/certs"
	"tandem/internal/cluster/registry"
)

// The cluster replaces its CA in time. It waits for a machine that is down until the last month, and never acts on one wrong clock.
func TestReplacementOfCA(t *testing.T) {
	ca, err := certs.NewCA("cluster")
	if err != nil {
		t.Fatal(err)
	}
	cas, _ := certs.Parse(ca.CertPEM)
	s := &registry.Snapshot{Nodes: make([]client.Node, 3), Trust: registry.Trust{CA: ca.CertPEM}}
	for _, c := range []struct {
		daysLeft, up int
		due          bool
	}{{3000, 3, false}, {91, 3, false}, {89, 3, true}, {89, 2, false}, {29, 2, true}, {29, 1, false}, {-1, 3, false}} {
		now := cas[0].NotAfter.Add(-time.Duration(c.daysLeft) * 24 * time.Hour)
		if got := isReplacementDue(s, make([]string, c.up), now); got != c.due {
			t.Errorf("%+v: got %v", c, got)
		}
	}
}
