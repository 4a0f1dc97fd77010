// SPDX-License-Identifier: Apache-2.0

package node

import (
	"slices"
	"strings"
	"testing"

	"tandem/machine"
	"tandem/registry"
)

// A VM with x86-64 firmware is kept to hosts that have the machine version for it, and boots that version even
// if most hosts are older.
func TestFirmwareNeedsNewHosts(t *testing.T) {
	const old = machine.FirmwareVersion - 1
	spec := registry.Spec{Firmware: "uefi", Memory: machine.MinFirmwareRAM}
	has := finding{host: "a", Items: map[string]found{kindFirmware: {Sum: strings.Repeat("1", 64), PCFirmware: true}}}
	if err := pin(&spec, []finding{has}, "a"); err != nil || spec.Arch != "amd64" {
		t.Fatalf("architecture %q, error %v", spec.Arch, err)
	}
	for newest, want := range map[uint32]bool{old: false, machine.FirmwareVersion: true} {
		alive := map[string]registry.Alive{"a": {Guests: []string{"amd64"}, Versions: []uint32{old, newest}}}
		host := hostOf(registry.Node{Name: "a"}, alive, hostSeen{})
		fits := !slices.ContainsFunc(desiredOf(registry.VM{Spec: spec}).Labels, func(l string) bool { return !slices.Contains(host.Labels, l) })
		if fits != want {
			t.Errorf("the VM fits a host with machine version %d: %v", newest, fits)
		}
	}
	if got := versionFor(spec, old); got != machine.FirmwareVersion {
		t.Errorf("it boots machine version %d", got)
	}
}
