// SPDX-License-Identifier: Apache-2.0

package bootfiles

import (
	"errors"
	"fmt"
	"strings"
	"testing"

	"tandem/client"
	"tandem/internal/cluster/node/recordstest"
	"tandem/internal/cluster/registry"
	"tandem/internal/cluster/vmspec"
	"tandem/internal/image"
	"tandem/internal/machine"
)

// A VM with x86-64 firmware is a guest for amd64, and its record says that it boots through firmware.
func TestPinFirmware(t *testing.T) {
	spec := vmspec.Spec{Firmware: "uefi", Memory: machine.MinFirmwareRAM}
	has := Finding{host: "a", Items: map[string]found{kindFirmware: {Sum: strings.Repeat("1", 64), PCFirmware: true}}}
	if err := Pin(&spec, []Finding{has}, "a"); err != nil || spec.Arch != "amd64" || !vmspec.Parse(spec.Text()).PCFirmware {
		t.Fatalf("got %+v, %v", spec, err)
	}
}

// A VM is refused if its --append and its image's arguments are together too long for Linux.
func TestCommandLineFits(t *testing.T) {
	has := Finding{host: "a", Items: map[string]found{KindImage: {Sum: strings.Repeat("1", 64), Arch: "amd64", Append: "console=ttyS0 " + strings.Repeat("x", 1032)}}}
	for size, fits := range map[int]bool{1000: true, 1001: false} {
		if err := Pin(&vmspec.Spec{Image: "long", Append: strings.Repeat("y", size)}, []Finding{has}, "a"); (err == nil) != fits {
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
		err := b.sweep(cache, []registry.VM{{Spec: vmspec.Parse(client.Spec{Pins: &client.Pins{Image: recordstest.SumOf(manifest)}})}})
		if err != nil || !cache.Has(recordstest.SumOf(manifest)) || !cache.Has(recordstest.SumOf("kernel")) || cache.Has(recordstest.SumOf("unused")) != stays {
			t.Errorf("the unused file should stay: %v; %v", stays, err)
		}
	}
}
