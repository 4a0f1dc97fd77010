// SPDX-License-Identifier: Apache-2.0

package specs

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"tandem/client"
	"tandem/internal/cluster/registry"
	"tandem/internal/cluster/vmspec"
	"tandem/internal/host/nic"
	"tandem/internal/host/volume"
)

// A VM that was given another size gets its next backup as it runs: the clone is of that machine.
func TestBackupAsItRuns(t *testing.T) {
	v := registry.VM{Spec: vmspec.Parse(client.Spec{CPUs: 4, Memory: 4 << 30, Target: 3 << 30})}
	if got := AsItRuns(v, registry.State{CPUs: 1, Memory: 1 << 30}).Spec; got.CPUs != 1 || got.Memory != 1<<30 || got.Target != 1<<30 {
		t.Errorf("%+v", got)
	}
	if got := AsItRuns(v, registry.State{}).Spec; got.CPUs != 4 {
		t.Errorf("of a daemon that noted no size: %+v", got)
	}
}

// A clone's cards can be used beside the original's, which a plain copy's can't.
func TestCloneGetsNewCards(t *testing.T) {
	original := registry.VM{Name: "fw"}
	original.Spec.Cards = nic.Cards([]string{"tap:fw0,bridge=br0,mtu=9000", "switch:/run/s,mac=52:54:00:00:00:01,vlan=7", "tap:prepared"})
	s := &registry.Snapshot{VMs: []registry.VM{original}}
	clone := registry.VM{Name: "fw2", Spec: original.Spec}
	if err := CheckMACs(s, clone); err == nil || !strings.Contains(err.Error(), "fw has the MAC address 52:54:00:00:00:01") {
		t.Errorf("a copy with the same address: %v", err)
	}
	RenewCards(&clone)
	got := clone.Spec.Networks()
	if err := CheckMACs(s, clone); err != nil || !strings.HasPrefix(got[0], "tap:vm-") || !strings.HasSuffix(got[0], "-0,bridge=br0,mtu=9000") ||
		!slices.Equal(got[1:], []string{"switch:/run/s,vlan=7", "tap:prepared"}) {
		t.Errorf("the clone has %q, %v", got, err)
	}
	if original.Spec.Text().MoreNetworks[0] != "switch:/run/s,mac=52:54:00:00:00:01,vlan=7" {
		t.Errorf("the original now has %q", original.Spec.Networks())
	}
}

// One disk is known as such however its address is spelled, and different ones are told apart.
func TestPlaceOf(t *testing.T) {
	dir := t.TempDir()
	link := filepath.Join(dir, "by-id")
	if err := os.Symlink(filepath.Join(dir, "sda"), link); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(filepath.Join(dir, "sda"), nil, 0o600); err != nil {
		t.Fatal(err)
	}
	for _, same := range [][]string{
		{"nbd://store/web", "nbd://store:10809/web", "nbd://STORE./web,reads=backup", "nbds://store/web?tls-certificates=/pki", "nbd://store/we%62"},
		{"nbd://[::1]/web", "nbd://[0:0::1]:10809/web"},
		{"nbd://store/db"}, {"nbd://store:1/web"}, {"nbd://other/web"},
		{"nbd+unix:///web?socket=/run/store", "nbd+unix:///web?socket=/run/./store"},
		{"block:" + dir + "/sda", "block:" + dir + "/./sda", "block:" + link},
	} {
		for _, d := range same {
			if volume.Parse(d).Volume().Location() != volume.Parse(same[0]).Volume().Location() {
				t.Errorf("%s is %+v, and %s is %+v", d, volume.Parse(d).Volume().Location(), same[0], volume.Parse(same[0]).Volume().Location())
			}
		}
		if same[0] != "nbd://store/web" && volume.Parse(same[0]).Volume().Location() == volume.Parse("nbd://store/web").Volume().Location() {
			t.Errorf("%s is taken for another disk", same[0])
		}
	}
	if a, b := volume.Parse("nbd://localhost/web").Volume().Location(), volume.Parse("nbd://127.0.0.1/web").Volume().Location(); !a.Is(t.Context(), b) {
		t.Error("a host's name and its address are not known as one")
	}
}

// What an operator gives for a VM is refused with the remedy if it can't work.
func TestCheck(t *testing.T) {
	good := client.CreateRequest{Name: "vm", Spec: client.Spec{CPUs: 1, Memory: 1 << 29, Kernel: "/boot/Image", Disks: []client.Disk{"nbd://h:1/x", "block:/dev/disk/by-id/x"}, Network: "none"}}
	if err := CheckNew(good.Name, vmspec.Parse(good.Spec)); err != nil {
		t.Fatal(err)
	}
	for want, change := range map[string]func(*client.CreateRequest){
		"valid VM name":     func(q *client.CreateRequest) { q.Name = "../x" },
		"CPUs":              func(q *client.CreateRequest) { q.Spec.CPUs = 0 },
		"memory":            func(q *client.CreateRequest) { q.Spec.Memory = 5 },
		"boot":              func(q *client.CreateRequest) { q.Spec.Kernel = "" },
		"absolute path":     func(q *client.CreateRequest) { q.Spec.Kernel = "Image" },
		"tandem store":      func(q *client.CreateRequest) { q.Spec.Disks = []client.Disk{"/disk.raw"} },
		"device's absolute": func(q *client.CreateRequest) { q.Spec.Disks = []client.Disk{"block:sda"} },
		"switch:ADDRESS":    func(q *client.CreateRequest) { q.Spec.Network = "user" },
		"choose":            func(q *client.CreateRequest) { q.Spec.Network = "swich:h:1" },
		"twice":             func(q *client.CreateRequest) { q.Spec.Disks = []client.Disk{"nbd://h/x", "nbd://H:10809/x"} },
		"timeout":           func(q *client.CreateRequest) { q.Spec.Timeout = "soon" },
		"max-lag":           func(q *client.CreateRequest) { q.Spec.MaxLag = "short" },
		"20ms to 5s":        func(q *client.CreateRequest) { q.Spec.MaxLag = "1ms" },
		"only for amd64":    func(q *client.CreateRequest) { q.Spec.Arch, q.Spec.AVX512 = "riscv64", true },
		"--engine quick":    func(q *client.CreateRequest) { q.Spec.Engine = "quick" },
		"less than 10s":     func(q *client.CreateRequest) { q.Spec.Timeout = "1m" },
		"RISC-V":            func(q *client.CreateRequest) { q.Spec.Arch, q.Spec.MMU = "amd64", "sv39" },
		"spread":            func(q *client.CreateRequest) { q.Spec.Spread = "wide" },
	} {
		q := good
		change(&q)
		if err := CheckNew(q.Name, vmspec.Parse(q.Spec)); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: %v", want, err)
		}
	}
}
