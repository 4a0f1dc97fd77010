// SPDX-License-Identifier: Apache-2.0

package status

import (
	"strings"
	"testing"

	"tandem/internal/cluster/condition"
	"tandem/internal/cluster/judge"
	"tandem/internal/cluster/node/advice"
	"tandem/internal/cluster/node/health"
	"tandem/internal/cluster/node/keyring"
	"tandem/internal/cluster/node/processes"
	"tandem/internal/cluster/node/recordstest"
	"tandem/internal/cluster/observe"
	"tandem/internal/host/control"
)

// A copy that waits for a claim is shown as such, whatever its role. Whether the VM answers is then unknown, because its other copy may serve.
func TestWaitingStatus(t *testing.T) {
	lh, rc := recordstest.Host(t, "a")
	hm := health.NewMonitor(lh, rc)
	rp := NewReporter(rc, nil, nil, hm, nil, advice.Advisor{Local: lh, Records: rc, Keyring: keyring.New(lh), Table: processes.NewTable(lh, rc, nil, hm), Health: hm})
	for st, waits := range map[[2]string]bool{{observe.RolePrimary, "Claiming"}: true, {observe.RoleBackup, "Claiming"}: true, {observe.RolePrimary, "Solo"}: false, {observe.RoleBackup, "Replaying"}: false} {
		i := rp.infoHere(processes.Replica{VM: "db", Status: control.Status{Role: st[0], State: st[1]}})
		if strings.Contains(i.Detail, "answers nobody") != waits || waits && i.Primary != nil && i.Primary.State == "running" {
			t.Errorf("%v: %q, primary %+v", st, i.Detail, i.Primary)
		}
		if i.Power = true; i.Conditions.Has(condition.WaitsForEtcd) != waits || judge.IsDown(&i) {
			t.Errorf("%v: %+v", st, i.Conditions)
		}
	}
}
