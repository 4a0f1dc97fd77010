// SPDX-License-Identifier: Apache-2.0

//go:build e2e

package e2e

import (
	"testing"

	"tandem/image"
)

// A guest on KVM boots with two vCPUs, reboots and powers off.
func TestKVMBoots(t *testing.T) {
	if !onKVM(t) {
		return
	}
	out, diag, _ := tandem(t, "doctor")
	t.Log(out, diag)
	c := start(t, "run", guestFor(t, image.AMD64), "--engine", "kvm", "--cpus", "2", "--memory", "192M", "--append", "quiet", "--confine", "on")
	c.expect(ready)
	t.Log("ready")
	c.ask("echo cpus=$(nproc)", "cpus=2")
	c.typeLine("reboot -f")
	c.expect(ready)
	if code := c.powerOff(); code != 0 {
		t.Errorf("exit code %d after poweroff", code)
	}
}
