// SPDX-License-Identifier: Apache-2.0

package advice

import (
	"strings"
	"testing"

	"tandem/internal/cluster/node/health"
	"tandem/internal/cluster/node/keyring"
	"tandem/internal/cluster/node/processes"
	"tandem/internal/cluster/node/recordstest"
)

// A server that comes up alone after a jump from 0.9.0 knows no names, so it describes the command instead of giving it.
func TestAdviceWithoutRecords(t *testing.T) {
	lh, rc := recordstest.Host(t, "a")
	hm := health.NewMonitor(lh, rc)
	r := Advisor{Local: lh, Records: rc, Keyring: keyring.New(lh), Table: processes.NewTable(lh, rc, nil, hm), Health: hm}
	if a := r.adviseAlone(); a == nil || a.Command != "" || !strings.Contains(a.Text, "tandem cluster dead") {
		t.Errorf("the advice is %+v", a)
	}
}
