// SPDX-License-Identifier: Apache-2.0

package bootfiles

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"

	"tandem/client"
	"tandem/internal/cluster/node/recordstest"
	"tandem/internal/cluster/observe"
	"tandem/internal/cluster/registry"
	"tandem/internal/cluster/specs"
	"tandem/internal/image"
	"tandem/internal/machine"
)

// A VM with x86-64 firmware is kept to hosts that have the machine version for it, and boots that version even
// if most hosts are older.
func TestFirmwareNeedsNewHosts(t *testing.T) {
	const old = machine.FirmwareVersion - 1
	spec := client.Spec{Firmware: "uefi", Memory: machine.MinFirmwareRAM}
	has := Finding{host: "a", Items: map[string]found{kindFirmware: {Sum: strings.Repeat("1", 64), PCFirmware: true}}}
	if err := Pin(&spec, []Finding{has}, "a"); err != nil || spec.Arch != "amd64" {
		t.Fatalf("architecture %q, error %v", spec.Arch, err)
	}
	for newest, want := range map[uint32]bool{old: false, machine.FirmwareVersion: true} {
		alive := map[string]registry.Alive{"a": {Guests: []string{"amd64"}, Versions: []uint32{old, newest}}}
		host := observe.HostOf(client.Node{Name: "a"}, alive, observe.HostSeen{})
		fits := !slices.ContainsFunc(observe.DesiredOf(client.VM{Spec: spec}).Labels, func(l string) bool { return !slices.Contains(host.Labels, l) })
		if fits != want {
			t.Errorf("the VM fits a host with machine version %d: %v", newest, fits)
		}
	}
	if got := specs.VersionFor(spec, old); got != machine.FirmwareVersion {
		t.Errorf("it boots machine version %d", got)
	}
}

// A VM is refused if its --append and its image's arguments are together too long for Linux.
func TestCommandLineFits(t *testing.T) {
	has := Finding{host: "a", Items: map[string]found{KindImage: {Sum: strings.Repeat("1", 64), Arch: "amd64", Append: "console=ttyS0 " + strings.Repeat("x", 1032)}}}
	for size, fits := range map[int]bool{1000: true, 1001: false} {
		if err := Pin(&client.Spec{Image: "long", Append: strings.Repeat("y", size)}, []Finding{has}, "a"); (err == nil) != fits {
			t.Errorf("%d bytes: %v", size, err)
		}
	}
}

// A bridge that some hosts lack is a warning, and one that all lack is an error. A silent host may have it.
func TestJudgeBridge(t *testing.T) {
	lacks, has, silent := Finding{host: "a", Bridge: "no br0"}, Finding{host: "b"}, Finding{host: "b", err: errors.New("it is down")}
	for _, other := range []Finding{has, silent} {
		if warnings, err := judgeBridge([]Finding{lacks, other}); err != nil || len(warnings) != 1 || !strings.HasPrefix(warnings[0], "a ") {
			t.Errorf("%+v: %q, %v", other, warnings, err)
		}
	}
	if _, err := judgeBridge([]Finding{lacks, lacks}); err == nil {
		t.Error("a bridge that no host has is accepted")
	}
}

// Files are removed when no VM has needed them at two sweeps in a row.
func TestSweepBootFiles(t *testing.T) {
	cache := image.BootCache{Dir: t.TempDir(), Limit: 1000}
	manifest := fmt.Sprintf(`{"sha256": {"kernel": %q}}`, recordstest.SumOf("kernel"))
	for _, content := range []string{manifest, "kernel", "unused"} {
		if err := cache.Put(recordstest.SumOf(content), strings.NewReader(content)); err != nil {
			t.Fatal(err)
		}
	}
	var b Cache
	for _, stays := range []bool{true, false} {
		err := b.sweep(cache, []client.VM{{Spec: client.Spec{Pins: &client.Pins{Image: recordstest.SumOf(manifest)}}}})
		if err != nil || !cache.Has(recordstest.SumOf(manifest)) || !cache.Has(recordstest.SumOf("kernel")) || cache.Has(recordstest.SumOf("unused")) != stays {
			t.Errorf("the unused file should stay: %v; %v", stays, err)
		}
	}
}
