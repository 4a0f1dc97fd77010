// SPDX-License-Identifier: Apache-2.0

package cli

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// Guests wait for the store and the switch, which may be on a machine with busy VMs.
func TestUnitsThatServe(t *testing.T) {
	for _, name := range []string{"store", "switch"} {
		if b, err := os.ReadFile("../../packaging/tandem-" + name + ".service"); err != nil || !strings.Contains(string(b), "\nNice=-10\n") {
			t.Errorf("%s has no priority (%v)", name, err)
		}
	}
}

// After a power cut a host's address may come minutes after its services: none of their
// units gives up (systemd.unit(5): five starts in ten seconds, unless it is told otherwise).
func TestUnitsGoOnTrying(t *testing.T) {
	units, err := filepath.Glob("../../packaging/*.service")
	if err != nil || len(units) != 5 {
		t.Fatalf("units %v, %v", units, err)
	}
	for _, path := range units {
		b, err := os.ReadFile(path)
		if err != nil {
			t.Fatal(err)
		}
		unit, service, _ := strings.Cut(string(b), "\n[Service]\n")
		if !strings.Contains(unit, "\nStartLimitIntervalSec=0\n") || !strings.Contains(service, "\nRestart=on-failure\n") {
			t.Errorf("%s gives up after some failures", path)
		}
	}
}

// Without netlink, a store or a switch on loopback could not tell who connects, and would refuse everybody.
func TestServiceUnitsAllowNetlink(t *testing.T) {
	for _, name := range []string{"store", "switch"} {
		unit, err := os.ReadFile("../../packaging/tandem-" + name + ".service")
		if err != nil || !strings.Contains(string(unit), " AF_NETLINK\n") {
			t.Errorf("the unit of the %s lacks AF_NETLINK (%v)", name, err)
		}
	}
}
