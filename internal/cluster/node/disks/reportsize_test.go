// SPDX-License-Identifier: Apache-2.0

package disks

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"tandem/internal/cluster/registry"
)

// The cluster's events say once that a host has so many disks that its report may not be stored.
func TestManyDisks(t *testing.T) {
	b := newBed(t)
	sg := NewStorage(b.Local, b.Records, nil, nil, nil, b.Runner)
	for _, step := range []struct{ disks, warnings int }{{manyDisks, 0}, {manyDisks + 1, 1}, {manyDisks + 2, 1}} {
		disks := map[string]registry.DiskFile{}
		for i := range step.disks {
			disks[fmt.Sprint(i)] = registry.DiskFile{}
		}
		sg.storage, sg.measured = registry.Storage{VMs: map[string]registry.DiskFiles{"old": {Disks: disks}}}, time.Now()
		c, s := b.Load()
		sg.ReportStorage(t.Context(), c, s)
		events, err := b.Records.ClusterEvents(b.Admin)
		if got := strings.Count(fmt.Sprint(events), "more than 4000 replicated disks"); err != nil || got != step.warnings {
			t.Errorf("with %d disks there are %d warnings; %v", step.disks, got, err)
		}
	}
}
