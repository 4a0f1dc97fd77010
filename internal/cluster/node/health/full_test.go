// SPDX-License-Identifier: Apache-2.0

package health

import (
	"strings"
	"syscall"
	"testing"
	"time"

	"tandem/client"
	"tandem/internal/cluster/condition"
	"tandem/internal/cluster/node/recordstest"
)

// A host that has left etcd because its drive is full is advised to free space, and not to bring back other machines.
func TestRemedyOnFullDrive(t *testing.T) {
	lh, rc := recordstest.Host(t, "a")
	hm := NewMonitor(lh, rc)
	hm.NoteFull("a", time.Now().Add(time.Hour)) // so that it does not expire
	for _, want := range []string{"Bring back a majority", "Free space"} {
		list := hm.Conditions("etcd does not answer").Where(func(c client.Condition) bool { return c.Kind == condition.NoQuorum })
		if len(list) != 1 || !strings.HasPrefix(list[0].Remedy, want) {
			t.Errorf("%+v, want the remedy %q", list, want)
		}
		rc.SetObstacle(syscall.ENOSPC)
	}
}
