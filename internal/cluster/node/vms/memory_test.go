// SPDX-License-Identifier: Apache-2.0

package vms

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"tandem/client"
	"tandem/internal/cluster/registry"
	"tandem/internal/cluster/vmspec"
)

// verdict is "ok", "asks" or "refused".
func verdict(err error) string {
	if _, asks := client.Unconfirmed(err); asks {
		return "asks"
	}
	if err != nil {
		return "refused"
	}
	return "ok"
}

// Much less memory than a guest uses must be confirmed; giving up cache or unused memory need not be.
func TestStarving(t *testing.T) {
	for _, c := range []struct {
		mib, inUse int64
		want       string
	}{{64, 600, "asks"}, {256, 600, "asks"}, {300, 600, "ok"}, {100, 150, "asks"}, {128, 200, "ok"}, {64, 40, "ok"}, {2, 0, "ok"}} {
		if got := verdict(checkStarving("db", c.mib<<20, c.inUse<<20)); got != c.want {
			t.Errorf("%dM for a guest that uses %dM: %s, want %s", c.mib, c.inUse, got, c.want)
		}
	}
}

// A size that no host has is refused, and one that may leave the VM without a host or a backup
// must be confirmed.
func TestSizeAndHosts(t *testing.T) {
	s := &registry.Snapshot{
		Nodes: []client.Node{{Name: "a"}, {Name: "b"}, {Name: "w", Witness: true}},
		Alive: map[string]registry.Alive{"a": {CPUs: 2, Memory: 8 << 30}, "b": {CPUs: 2, Memory: 4 << 30}},
	}
	was := client.Spec{CPUs: 1, Memory: 1 << 30, Kernel: "/not/on/this/host"}
	for _, c := range []struct {
		mib                     int64
		cpus                    int
		down                    string
		created, changed, force string
	}{
		{2 << 10, 2, "", "ok", "ok", "ok"},
		{6 << 10, 1, "", "ok", "asks", "ok"},
		{8 << 10, 1, "", "refused", "refused", "refused"},
		{1 << 10, 9, "", "refused", "refused", "refused"},
		{2, 1, "", "ok", "asks", "ok"},
		{6 << 10, 1, "a", "ok", "asks", "ok"},
	} {
		delete(s.Alive, c.down)
		v := registry.VM{Name: "db", FT: true, Spec: vmspec.Parse(was)}
		v.Spec.Memory, v.Spec.CPUs = c.mib<<20, c.cpus
		created := verdict(new(Creator).checkNewSize(s, v))
		changed, force := verdict(new(Editor).checkChangedSize(t.Context(), s, v, vmspec.Parse(was), false)), verdict(new(Editor).checkChangedSize(t.Context(), s, v, vmspec.Parse(was), true))
		if created != c.created || changed != c.changed || force != c.force {
			t.Errorf("%+v: created %s, changed %s, with force %s", c, created, changed, force)
		}
	}
}

// Memory that the kernel and initrd do not fit into is refused, even with force.
func TestSizeAndKernel(t *testing.T) {
	dir := t.TempDir()
	spec := client.Spec{CPUs: 1, Memory: 1 << 30, Firmware: filepath.Join(dir, "firmware"), Initrd: filepath.Join(dir, "initrd")}
	for path, size := range map[string]int{spec.Firmware: 4096, spec.Initrd: 8 << 20} {
		if err := os.WriteFile(path, make([]byte, size), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	v := registry.VM{Name: "db", Spec: vmspec.Parse(spec)}
	v.Spec.Memory = 2 << 20
	for _, err := range []error{new(Creator).checkNewSize(&registry.Snapshot{}, v), new(Editor).checkChangedSize(t.Context(), &registry.Snapshot{}, v, vmspec.Parse(spec), true)} {
		if verdict(err) != "refused" || !strings.Contains(err.Error(), "could not boot") {
			t.Errorf("2M: %v", err)
		}
	}
	v.Spec.Memory = 64 << 20
	if err := new(Editor).checkChangedSize(t.Context(), &registry.Snapshot{}, v, vmspec.Parse(spec), false); err != nil {
		t.Errorf("64M: %v", err)
	}
}
