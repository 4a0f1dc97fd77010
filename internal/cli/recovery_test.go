// SPDX-License-Identifier: Apache-2.0

package cli

import (
	"strings"
	"testing"

	"tandem/client"
)

// A host without a quorum may have old records, so its dry run promises nothing about the VMs that it does not know.
func TestDryRunOfDeadNeedsQuorumToReassure(t *testing.T) {
	for quorum, want := range map[bool]string{true: "No VM that should run would be affected", false: "does not know of VMs"} {
		var out strings.Builder
		err := printDead(&out, &asks{}, client.DeadRequest{DryRun: true}, client.Rescue{Continued: client.Continued{Quorum: quorum}})
		if err != nil || !strings.Contains(out.String(), want) || !quorum && strings.Contains(out.String(), "No VM") {
			t.Errorf("with quorum %v, the dry run prints %q, %v", quorum, &out, err)
		}
	}
}

// An operator repeats the command after an interruption, and must learn that nothing was left to do.
func TestDeadSaysThatNoVMWaited(t *testing.T) {
	for waited, vms := range map[bool][]client.Forecast{false: nil, true: {{VM: "db", Text: "continues"}}} {
		var out strings.Builder
		err := printDead(&out, &asks{}, client.DeadRequest{}, client.Rescue{Continued: client.Continued{Quorum: true}, VMs: vms})
		if err != nil || strings.Contains(out.String(), "no VM was waiting") == waited {
			t.Errorf("with the VMs %v, the command prints %q, %v", vms, &out, err)
		}
	}
}
