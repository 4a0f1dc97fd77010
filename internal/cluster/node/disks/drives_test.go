// SPDX-License-Identifier: Apache-2.0

package disks

import (
	"strings"
	"testing"

	"tandem/internal/host/volume"
)

// An attached disk becomes part of the VM's settings, so it has the same limit, whatever its kind.
func TestAttachingALongDisk(t *testing.T) {
	if err := checkAttach(volume.Parse("replicated,flush=one"), 0); err != nil {
		t.Error(err)
	}
	for _, disk := range []string{"replicated" + strings.Repeat(",flush=one", 50_000), "nbd://store/" + strings.Repeat("x", 500_000)} {
		if err := checkAttach(volume.Parse(disk), 0); err == nil || !strings.Contains(err.Error(), "at most 4096") {
			t.Errorf("%.20s: %.200v", disk, err)
		}
	}
}
