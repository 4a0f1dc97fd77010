// SPDX-License-Identifier: Apache-2.0

package vms

import (
	"strings"
	"testing"
	"time"

	"tandem/client"
	"tandem/internal/cluster/registry"
	"tandem/internal/cluster/vmspec"
)

// Shorter periods are a loss only if the VM is old enough to have history outside them.
func TestLossOfHistory(t *testing.T) {
	const day = 24 * time.Hour
	now := time.Now()
	for name, c := range map[string]struct {
		age            time.Duration
		next           client.Spec
		thins, deletes bool
	}{
		"no change":          {99 * day, client.Spec{Archive: "x"}, false, false},
		"longer":             {99 * day, client.Spec{Archive: "x", ArchiveKeep: "999h"}, false, false},
		"fewer seconds":      {99 * day, client.Spec{Archive: "x", ArchiveKeep: "1h"}, true, false},
		"fewer days":         {99 * day, client.Spec{Archive: "x", ArchiveDaily: "0s"}, false, true},
		"both":               {99 * day, client.Spec{Archive: "x", ArchiveKeep: "1h", ArchiveDaily: "48h"}, true, true},
		"with archiving off": {99 * day, client.Spec{ArchiveKeep: "1h", ArchiveDaily: "0s"}, false, true},
		"a young VM":         {time.Minute, client.Spec{Archive: "x", ArchiveKeep: "1h", ArchiveDaily: "0s"}, false, false},
	} {
		lost := strings.Join(lossOfHistory(registry.VM{Made: now.Add(-c.age), Spec: vmspec.Parse(c.next)}, vmspec.Parse(client.Spec{Archive: "x"}), now), "; ")
		if strings.Contains(lost, "one moment a day") != c.thins || strings.Contains(lost, "delete all") != c.deletes {
			t.Errorf("%s: %q", name, lost)
		}
	}
}

// A VM that returns to an archive may still have its history there. One that never had an archive has none to lose.
func TestLossOfHistoryAfterPause(t *testing.T) {
	now := time.Now()
	for name, c := range map[string]struct {
		was, next client.Spec
		loses     bool
	}{
		"the first archive":     {client.Spec{}, client.Spec{Archive: "x", ArchiveKeep: "1h"}, false},
		"the same periods":      {client.Spec{Archive: "none"}, client.Spec{Archive: "x"}, false},
		"back with less":        {client.Spec{Archive: "none"}, client.Spec{Archive: "x", ArchiveKeep: "1h"}, true},
		"less during the pause": {client.Spec{Archive: "none"}, client.Spec{Archive: "none", ArchiveKeep: "1h"}, true},
	} {
		if lost := lossOfHistory(registry.VM{Made: now.AddDate(0, -1, 0), Spec: vmspec.Parse(c.next)}, vmspec.Parse(c.was), now); len(lost) > 0 != c.loses {
			t.Errorf("%s: %q", name, lost)
		}
	}
}
