// SPDX-License-Identifier: Apache-2.0

package cli

import (
	"encoding/json"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/spf13/pflag"

	"tandem/client"
	"tandem/internal/cluster/vmspec"
	"tandem/internal/host/codemem"
)

// The value of each setting travels from tandem create, as JSON, to a replica. There it has an effect,
// and the same one as the replica's own flag. A new setting fails this test until it has a sample here.
func TestEverySettingReachesTheReplica(t *testing.T) {
	if !codemem.Supported() {
		t.Skip("the engine's settings have no effect without a JIT")
	}
	dir := t.TempDir()
	file := func(name string, content []byte) string {
		path := filepath.Join(dir, name)
		if err := os.WriteFile(path, content, 0o600); err != nil {
			t.Fatal(err)
		}
		return path
	}
	kernel := make([]byte, 4096)
	copy(kernel[8:], "\x00\x00\x20\x00\x00\x00\x00\x00\x00\x10") // its offset in RAM, and its size
	copy(kernel[48:], "RISCV\x00\x00\x00RSC\x05")
	base := []string{"--kernel=" + file("kernel", kernel), "--network=none"}
	kernel[100]++
	samples := map[string]string{
		"image": filepath.Join(dir, "none"), "kernel": file("other", kernel), "initrd": file("initrd", []byte("x")), "append": "quiet",
		"firmware": file("firmware", []byte("text")), "cpus": "2", "memory": "64M", "memory-target": "256M", "mmu": "sv39", "avx512": "true", "ignore-msrs": "true", "guest-agent": "false",
		"disk": "empty", "network": "switch:127.0.0.1:7077", "terminal": "virtio", "engine": "interpreter", "code-cache": "32M", "host-mmu": "false",
		"second-cdrom": "empty", "guest-freeze": "false", "serial-number": "A-1", "rtc": "Nowhere/City",
		"uuid": "4f9e1c52-7b0d-4a6e-9c31-d2a85e07b6f4", "cdrom": "empty", "boot-order": "cdrom", "timeout": "2s", "max-lag": "1s", "hang-timeout": "30s", "on-divergence": "continue", "disk-error": "stop", "on-crash": "reset", "clone-rate": "10M",
		"allow": "tcp:443", "failover-time": "50ms", "host-cpus": "0",
	}
	refusals := map[string]string{"image": "none", "avx512": "only for amd64", "ignore-msrs": "only an amd64 guest", "cdrom": "--firmware uefi", "boot-order": "--firmware uefi"} // these samples have that effect
	refusals["second-cdrom"], refusals["serial-number"], refusals["rtc"] = "--cdrom too", "amd64", "time zone"
	plain := replicaSetup(t, base...)
	if text, failed := plain.(string); failed {
		t.Fatal(text)
	}
	for _, setting := range vmspec.Settings {
		if setting.In&vmspec.Replica == 0 {
			continue
		}
		t.Run(setting.Flag, func(t *testing.T) {
			if setting.Flag == "cpu-model" || setting.Flag == "max-delay" {
				t.Skip("it needs KVM: see TestKVMProcessor and TestKVMMoves")
			}
			if samples[setting.Flag] == "" {
				t.Fatal("it has no sample")
			}
			args := append(slices.Clone(base), "--"+setting.Flag+"="+samples[setting.Flag])
			var spec client.Spec
			flags := pflag.NewFlagSet("create", pflag.ContinueOnError)
			vmspec.AddFlags(flags, &spec, vmspec.Create)
			if err := flags.Parse(args); err != nil {
				t.Fatal(err)
			}
			record, err := json.Marshal(spec)
			if err != nil {
				t.Fatal(err)
			}
			got := replicaSetup(t, "--spec="+file("spec.json", record))
			if text, _ := got.(string); (text == "") != (refusals[setting.Flag] == "") || !strings.Contains(text, refusals[setting.Flag]) {
				t.Fatalf("the replica's error is %q, want %q", text, refusals[setting.Flag])
			}
			if reflect.DeepEqual(got, plain) {
				t.Errorf("%s has no effect on the replica", record)
			}
			if !reflect.DeepEqual(got, replicaSetup(t, args...)) {
				t.Errorf("%s has another effect than the flags %q", record, args)
			}
		})
	}
}

// replicaSetup returns everything that a replica derives from its settings, or the text of its error.
func replicaSetup(t *testing.T, args ...string) any {
	t.Helper()
	c, f := replicaRole("primary", nil, nil)
	if err := c.ParseFlags(args); err != nil {
		t.Fatal(err)
	}
	if err := f.readSpec(c.Flags()); err != nil {
		return err.Error()
	}
	described, err := f.describe()
	if err != nil {
		return err.Error()
	}
	t.Cleanup(func() { _ = described.Engine.Close(os.Stderr) })
	engine, _ := f.vm.config() // describe has checked it
	described.Machine.Wall, described.Machine.Seed = 0, nil
	return []any{described.VM, described.Replica, described.HostCPUs, engine}
}

// A file of --spec that cannot be used is refused with its cause.
func TestBadSpecFile(t *testing.T) {
	path := filepath.Join(t.TempDir(), "spec.json")
	for content, want := range map[string]string{
		``:                       "EOF",
		`{"cpu": 2}`:             `unknown field "cpu"`,
		`{"memory": 1073741824}`: "--cpus 0",
	} {
		if err := os.WriteFile(path, []byte(content), 0o600); err != nil {
			t.Fatal(err)
		}
		if got, _ := replicaSetup(t, "--spec", path).(string); !strings.Contains(got, want) {
			t.Errorf("%q: got %q, want %q", content, got, want)
		}
	}
	if got, _ := replicaSetup(t, "--spec", path, "--cpus", "2").(string); !strings.Contains(got, "either the file or the flags") {
		t.Errorf("with a flag: %q", got)
	}
}
