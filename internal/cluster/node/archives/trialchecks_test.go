// SPDX-License-Identifier: Apache-2.0

package archives

import (
	"testing"

	"tandem/client"
	"tandem/internal/cluster/servicecheck"
	"tandem/internal/cluster/vmspec"
	"tandem/internal/host/isolated"
)

// A failure raises an alarm only if the trial can't be to blame.
func TestDoubts(t *testing.T) {
	failure := servicecheck.Failure("the status is 500")
	for _, c := range []struct {
		protocol    vmspec.Protocol
		err         error
		live        bool
		lacks, want string
	}{
		{vmspec.HTTP, failure, true, "", ""},
		{vmspec.HTTP, servicecheck.ErrSilent, true, "", ""},
		{vmspec.HTTP, failure, false, "", doubtLive},
		{vmspec.HTTP, failure, true, doubtMemory, doubtMemory},
		{vmspec.HTTP, impossibleError{failure}, true, "", doubtReach},
		{vmspec.Command, servicecheck.ErrNotStarted, true, "", doubtReach},
		{vmspec.DNS, failure, true, "", doubtReach},
	} {
		trial := checkTrial{lacks: c.lacks, passedLive: func(vmspec.ServiceCheck) bool { return c.live }}
		if got := trial.doubt(vmspec.ServiceCheck{Protocol: c.protocol}, c.err, isolated.NewNetwork(nil)); got != c.want {
			t.Errorf("%+v: the doubt is %q", c, got)
		}
	}
}

// A verification for a limited token does not even look at the history of another VM.
func TestPartnerOutOfScope(t *testing.T) {
	c := checkTrial{scope: client.Scope{VMs: []string{"web"}}} // it can open nothing
	if doubt := c.add(t.Context(), "db"); doubt != doubtScope || len(c.vms) > 0 {
		t.Errorf("the doubt is %q", doubt)
	}
}
