// SPDX-License-Identifier: Apache-2.0

//go:build e2e

package guest

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"tandem/internal/base/tier"
	"tandem/internal/cli/stage"
	"tandem/internal/image"
	"tandem/test/lab"
)

// Linux finds its disk, network card and console with the kernel arguments that imported machines bring along, and
// a recording of that replays.
func TestLegacyInterrupts(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	for _, c := range []struct{ arguments, interrupt, cpus string }{
		{"pci=nomsi", "IO-APIC.*fasteoi.*virtio", "cpus=2"},
		{"noapic nohpet virtio_pci.force_legacy=1", "XT-PIC.*ttyS0", "cpus=2"},
		{"acpi=off", "XT-PIC.*virtio", "cpus=1"}, // the cloud kernel does not read MP tables
	} {
		t.Run(c.arguments, func(t *testing.T) {
			log := filepath.Join(t.TempDir(), "boot.log")
			vm := lab.Start(t, "run", lab.GuestFor(t, image.AMD64), "--cpus", "2", "--append", c.arguments, "--record", log)
			vm.Expect(lab.Ready)
			vm.Ask("busybox grep -q '"+c.interrupt+"' /proc/interrupts && sync && busybox ping -c1 10.77.0.1 && echo cpus=$(busybox nproc)", c.cpus)
			vm.TypeLine("busybox devmem 0xfed10000 32 0x5555") // without ACPI a kernel cannot power off
			if code := vm.Wait(); code != 0 {
				t.Fatalf("exit code %d", code)
			}
			replays(t, log, "--host-mmu=false")
		})
	}
}

// An image gives shared memory huge pages, unless a later kernel argument says otherwise.
func TestSharedHugePages(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	for arguments, setting := range map[string]string{"quiet": "[within_size]", "transparent_hugepage_shmem=never": "[never]"} {
		vm := lab.Start(t, "run", lab.GuestFor(t, image.AMD64), "--append", arguments)
		vm.Expect(lab.Ready)
		vm.Ask("cat /sys/kernel/mm/transparent_hugepage/shmem_enabled", setting)
		vm.PowerOff()
	}
}

// A kernel without virtio-input shuts down through the ACPI power button.
func TestACPIPowerButton(t *testing.T) {
	t.Parallel()
	dir := lab.GuestFor(t, image.AMD64)
	manifest, err := os.ReadFile(filepath.Join(dir, "image.json"))
	if err != nil {
		t.Fatal(err)
	}
	edited := strings.Replace(string(manifest), "root=", "module_blacklist=virtio_input root=", 1)
	if err := os.WriteFile(filepath.Join(dir, "image.json"), []byte(edited), 0o644); err != nil {
		t.Fatal(err)
	}
	img, err := image.Open(dir)
	if err != nil {
		t.Fatal(err)
	}
	s, err := stage.New(t.Context(), stage.Options{
		Tandem: lab.Binary(t), Guest: &stage.Guest{Image: img}, Memory: "256M", VMs: []string{"db"}, Ports: []int{lab.RedisPort},
	})
	if err != nil {
		t.Fatal(err)
	}
	defer s.Close()
	primary, err := s.Primary("db")
	if err != nil {
		t.Fatal(err)
	}
	lab.Database(t, s.Addr("db", lab.RedisPort))
	if _, diag, code := lab.Tandem(t, "replica", "ctl", primary.Control(), "shutdown"); code != 0 {
		t.Fatal(diag)
	}
	if !lab.Eventually(lab.Patience, 20*time.Millisecond, primary.Ended) {
		t.Fatalf("the guest has not ended%s", s.Diagnostics())
	}
	if !strings.Contains(s.Diagnostics(), "reboot: Power down") {
		t.Errorf("the kernel has not powered off:%s", s.Diagnostics())
	}
}
