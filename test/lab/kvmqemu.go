// SPDX-License-Identifier: Apache-2.0

package lab

import (
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"regexp"
	"strconv"
	"testing"
	"time"

	"golang.org/x/sys/unix"
)

// qemuPackages come from Debian 13 instead of the host, because versions before 8.1 crash guests that patch their own code.
func qemuPackages(suites ...string) packageSet {
	return packageSet{name: "qemu", suites: suites, packages: []string{"qemu-system-x86", "qemu-system-data", "seabios"}, libraries: true,
		files: regexp.MustCompile(`/(qemu-system-x86_64|bios-256k\.bin|kvmvapic\.bin|linuxboot_dma\.bin)$`)}
}

// qemu returns the bed with AMD-V.
func (b *KVMHost) qemu(disk string) emulator {
	t, kernel := b.T, b.kernel()
	t.Helper()
	initrd := filepath.Join(t.TempDir(), "initrd")
	b.Must(os.WriteFile(initrd, b.initrd(kernel, "/dev/vda", "virtio_pci", "virtio_blk", "kvm_amd"), 0o644))
	e, kHz := emulator{limit: 24 * time.Hour}, hostTSCKHz(t)
	// QEMU 10.0 changes its pending interrupts without a lock when it enters or leaves a nested guest. If another thread
	// runs at that instant, an interrupt is lost and the bed hangs. So its threads share one CPU, and two processors need QEMU 11.
	if b.smp {
		e.command = b.patchedQEMU(b.unpack(qemuPackages(backportsSuite, stableSuite)))
	} else {
		e.command = append([]string{"taskset", "-c", anyCPU(t)}, b.patchedQEMU(b.unpack(qemuPackages(stableSuite)))...)
	}
	e.command = append(e.command, "-accel", "tcg", "-M", "q35", "-cpu", "max,la57=off,erms=off", "-display", "none", "-no-reboot")
	if b.smp || b.icount { // these stop a processor often
		b.checkInterrupts(e.command)
	}
	if b.icount {
		e.command, e.limit, kHz = append(e.command, "-icount", "shift=0,sleep=off"), time.Hour, 1_000_000
	}
	e.command = append(e.command, "-smp", strconv.Itoa(b.processors()), "-m", "6G",
		"-nic", "none", "-audio", "none", "-vga", "none", "-monitor", "none", "-serial", "file:"+bedConsole,
		"-kernel", kernel.path(), "-initrd", initrd, "-drive", "format=raw,if=virtio,cache=unsafe,file="+disk,
		"-append", fmt.Sprintf("%s tsc_early_khz=%d", bedArguments, kHz))
	return e
}

// anyCPU returns the number of a random CPU among those that this process may use.
func anyCPU(t *testing.T) string {
	t.Helper()
	var allowed unix.CPUSet
	if err := unix.SchedGetaffinity(0, &allowed); err != nil {
		t.Fatal(err)
	}
	for {
		if cpu := rand.IntN(1024); allowed.IsSet(cpu) {
			return strconv.Itoa(cpu)
		}
	}
}

// hostTSCKHz is the rate of the counter that QEMU passes on. On a busy host the bed's kernel would measure it wrongly.
func hostTSCKHz(t *testing.T) int {
	t.Helper()
	info, _ := os.ReadFile("/proc/cpuinfo")
	m := regexp.MustCompile(`bogomips\s*: ([0-9.]+)`).FindSubmatch(info)
	if m == nil {
		t.Fatal("/proc/cpuinfo has no BogoMIPS")
	}
	twiceMHz, _ := strconv.ParseFloat(string(m[1]), 64)
	return int(twiceMHz * 500)
}
