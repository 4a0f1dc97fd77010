// SPDX-License-Identifier: Apache-2.0

package node

import (
	"encoding/json"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"testing"

	"tandem/registry"
	"tandem/vmspec"
)

// A replica is given the whole spec that was created and then changed through the API.
func TestReplicaGetsWholeSpec(t *testing.T) {
	t.Parallel()
	d, ctx := newDisksTest(t), t.Context()
	want := registry.Spec{CPUs: 1, Memory: 64 << 20, Kernel: "/boot/Image", Network: "none", MMU: "sv39", CloneRate: 1 << 20}
	if err := d.Create(ctx, CreateRequest{Name: "web", Spec: want}); err != nil {
		t.Fatal(err)
	}
	change := func(name, value string) error {
		return d.ChangeVM(ctx, "web", VMChange{Settings: vmspec.Changes{name: json.RawMessage(value)}})
	}
	if err := change("host_mmu", "false"); err != nil {
		t.Fatal(err)
	}
	want.HostMMU, want.OnCrash = new(bool), vmspec.OnCrashReset // the second is the default of a new VM
	if err := change("code_cache", "1"); err == nil || !strings.Contains(err.Error(), "--code-cache 1: choose") {
		t.Errorf("a cache of one byte: %v", err)
	}
	v, err := d.VM(ctx, "web")
	if err != nil {
		t.Fatal(err)
	}
	cmd, err := new(Node).replicaCommand(&process{VM: "web", Role: rolePrimary, dir: t.TempDir()}, v.Spec, nil)
	if err != nil {
		t.Fatal(err)
	}
	b, err := os.ReadFile(cmd.Args[slices.Index(cmd.Args, "--spec")+1])
	if err != nil {
		t.Fatal(err)
	}
	var got registry.Spec
	if err := json.Unmarshal(b, &got); err != nil || !reflect.DeepEqual(got, want) {
		t.Errorf("the replica gets %s, %v; want %+v", b, err, want)
	}
}

// A daemon starts replicas from its own program, also after the program file was replaced or removed.
func TestOwnProgram(t *testing.T) {
	self, err := os.Executable()
	if err != nil {
		t.Fatal(err)
	}
	running, err := os.Stat(self)
	if err != nil {
		t.Fatal(err)
	}
	dir := t.TempDir()
	other := filepath.Join(dir, "other")
	if err := os.WriteFile(other, nil, 0o600); err != nil {
		t.Fatal(err)
	}
	for _, file := range []string{self, other, filepath.Join(dir, "removed")} {
		path, err := (&Node{opt: Options{Executable: file, Run: dir}}).ownProgram()
		if err != nil {
			t.Fatal(err)
		}
		if got, err := os.Stat(path); err != nil || !os.SameFile(got, running) {
			t.Errorf("with the program file %s, it would start %s: %v", file, path, err)
		}
	}
}
