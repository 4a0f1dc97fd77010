// SPDX-License-Identifier: Apache-2.0

package stores

import (
	"context"
	"errors"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"tandem/client"
	"tandem/internal/cluster/registry"
	"tandem/internal/cluster/vmspec"
	"tandem/internal/host/nbd"
	"tandem/internal/host/volume"
	"tandem/internal/services/store"
	"tandem/internal/services/store/wire"
)

// A second VM is refused a disk by the name of the first; VMs that share one on purpose,
// and VMs that take turns, are not refused.
func TestVacant(t *testing.T) {
	vm := func(name string, power bool, disks ...string) registry.VM {
		return registry.VM{Name: name, Power: power, Spec: vmspec.Spec{Disks: volume.ParseAll(disks)}}
	}
	s := &registry.Snapshot{VMs: []registry.VM{
		vm("web", true, "nbd://127.0.0.1:1/web", client.EmptyDrive), vm("off", false, "block:/dev/none"),
		vm("many", true, "nbd://127.0.0.1:1/many,writers=many"), {Name: "gone", Deleted: true, Spec: vmspec.Parse(client.Spec{Disks: []client.Disk{"nbd://127.0.0.1:1/gone"}})},
	}}
	for disk, by := range map[string]string{
		"nbd://127.0.0.1:1/web,reads=backup":  "web",
		"block:/dev/./none":                   "off",
		"nbd://127.0.0.1:1/many":              "many",
		"nbd://127.0.0.1:1/gone":              "gone",
		"nbd://127.0.0.1:1/many,writers=many": "",
		"nbd://127.0.0.1:1/free":              "",
		client.EmptyDrive:                     "",
	} {
		err := CheckUnused(t.Context(), s, "new", volume.Parse(client.Disk(disk)))
		if (err != nil) != (by != "") || by != "" && !strings.Contains(err.Error(), "the VM "+by) {
			t.Errorf("%s: %v, it belongs to %q", disk, err, by)
		}
	}
	if err := CheckUnused(t.Context(), s, "web", volume.Parse("nbd://127.0.0.1:1/web")); err != nil {
		t.Errorf("a VM's own disk: %v", err)
	}
	if err := CheckStartable(t.Context(), s, vm("new", false, "nbd://127.0.0.1:1/web")); err == nil || !strings.Contains(err.Error(), "in use by the VM web") {
		t.Errorf("a start beside a VM that runs: %v", err)
	}
	if err := CheckStartable(t.Context(), s, vm("new", false, "block:/dev/none")); err != nil {
		t.Errorf("a start while the other is off: %v", err)
	}
}

// What a store keeps for a VM of this cluster that is no more is the next VM's. Of others an
// operator decides.
func TestVacate(t *testing.T) {
	file := filepath.Join(t.TempDir(), "disk.raw")
	if err := os.WriteFile(file, make([]byte, 1<<20), 0o600); err != nil {
		t.Fatal(err)
	}
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(t.Context())
	ended := make(chan error)
	go func() {
		ended <- store.Serve(ctx, ln, store.Config{Exports: []store.Export{{Name: "disk", Path: file}}})
	}()
	defer func() {
		cancel()
		if err := <-ended; err != nil {
			t.Error(err)
		}
	}()
	disk := "nbd://" + ln.Addr().String() + "/disk"
	use := func(realm, vm string) {
		t.Helper()
		d, err := nbd.DialAs(ctx, disk, wire.User{Realm: realm, VM: vm}, 3, func() {})
		if err != nil {
			t.Fatal(err)
		}
		d.Close()
	}
	s := &registry.Snapshot{Identity: registry.Identity{ID: "here"}}
	use("here", "old")
	s.VMs = []registry.VM{{Name: "old", Spec: vmspec.Parse(client.Spec{Disks: []client.Disk{"nbd://another-name/disk"}})}}
	if err := release(ctx, s, "new", volume.Parse(disk)); err == nil || !strings.Contains(err.Error(), "another address") {
		t.Errorf("the disk of a VM that has it by another address: %v", err)
	}
	s.VMs = nil
	if err := release(ctx, s, "new", volume.Parse(disk)); err != nil {
		t.Errorf("the disk of a VM that was deleted: %v", err)
	}
	use("elsewhere", "new")
	if err := release(ctx, s, "new", volume.Parse(disk)); err == nil || !strings.Contains(err.Error(), "tandem store free "+disk) {
		t.Errorf("the disk of a VM of another cluster: %v", err)
	}
	// A backup of that cluster says that it is gone, and which VM had the disk.
	if _, err := Inherit(ctx, "elsewhere", "other", volume.Parse(disk), false); err != nil {
		t.Error(err)
	}
	if err := release(ctx, s, "new", volume.Parse(disk)); err == nil {
		t.Error("another VM of the backup gets the disk")
	}
	epoch, err := Inherit(ctx, "elsewhere", "new", volume.Parse(disk), false)
	if err := errors.Join(err, release(ctx, s, "new", volume.Parse(disk))); err != nil || epoch != 3 {
		t.Errorf("the VM itself: epoch %d, %v", epoch, err)
	}
}
