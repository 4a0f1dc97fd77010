// SPDX-License-Identifier: Apache-2.0

//go:build e2e

package guest

import (
	"testing"
	"time"

	"tandem/test/lab"
)

// Beside the memory of its guest, which is in no core dump, a VM costs no more than
// 150 MiB.
func TestMemory(t *testing.T) {
	const mostKiB = 150 << 10
	c := lab.Start(t, "run", lab.Guest(t), "--memory", "1G")
	c.Expect(lab.Ready)
	var guest, beside int
	lab.Eventually(time.Minute, 200*time.Millisecond, func() bool { // what a start leaves behind is given back once a guest has had time to boot
		var err error
		if guest, beside, err = lab.PSS(c.Cmd.Process.Pid); err != nil {
			t.Fatal(err)
		}
		return beside <= mostKiB
	})
	t.Logf("PSS %d MiB, and %d beside it", guest>>10, beside>>10)
	if guest == 0 || beside == 0 || beside > mostKiB {
		t.Errorf("PSS of the guest's memory is %d KiB, beside it %d, at most %d", guest, beside, mostKiB)
	}
	c.PowerOff()
}
