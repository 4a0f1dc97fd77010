// SPDX-License-Identifier: Apache-2.0

//go:build e2e

package e2e

import (
	"bufio"
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"os"
	"os/exec"
	"path"
	"path/filepath"
	"regexp"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"tandem/bench/stage"
	"tandem/host/atomicfile"
	"tandem/host/kvm"
	"tandem/image"
	"tandem/image/debian"
)

// The test bed gives KVM to a host without hardware virtualization. It is a Debian guest of QEMU's software emulation,
// which emulates AMD-V. This test program, tandem and the guests' files are copied into it, and the test runs there.
// Its speeds mean nothing.

// bedVariable is set inside the test bed. On a host, "icount" in it makes the bed's time count its instructions.
const bedVariable = "TANDEM_TEST_BED"

const (
	bedCache = "/root/.cache/tandem"
	bedEnd   = "test bed: exit status "
)

// testBed collects the files that a test needs beside kvmGuest.
type testBed struct {
	t     *testing.T
	files map[string]string // the host's, by their paths in the bed
}

func newTestBed(t *testing.T) testBed {
	t.Helper()
	if runtime.GOARCH != "amd64" {
		t.Skip("the KVM engine needs an x86-64 host")
	}
	return testBed{t, map[string]string{}}
}

func inTestBed() bool { return os.Getenv(bedVariable) == "inside" }

// countInstructions makes the bed's time count its instructions, so that its slowness causes no timeouts.
func (b testBed) countInstructions() {
	if !inTestBed() {
		b.t.Setenv(bedVariable, "icount")
	}
}

// file returns the path of a file that build makes with the host's tools.
func (b testBed) file(name string, build func() string) string {
	if inTestBed() {
		return "/bed/" + name
	}
	b.files["/bed/"+name] = build()
	return b.files["/bed/"+name]
}

func (b testBed) firmware(kind string) {
	b.t.Helper()
	path, err := debian.FetchFirmware(b.t.Context(), kind, debian.Options{})
	if err != nil {
		b.t.Fatal(err)
	}
	b.files[bedCache+"/firmware/"+kind+".zip"] = path
}

// hasKVM reports whether the calling test can go on. If this host has no KVM, it runs the test in the test bed and
// returns false.
func (b testBed) hasKVM() bool {
	t := b.t
	t.Helper()
	switch {
	case kvm.HasHardware():
		return true
	case inTestBed():
		t.Fatal("the test bed's processor has no AMD-V")
	}
	b.files["/bed/tandem"], b.files["/bed/test"], b.files["/bed/init"] = binary(t), os.Args[0], bedScript(t)
	b.image(kvmGuest(t), smallGuest)
	dir, err := bedImage()
	if err != nil {
		t.Fatal(err)
	}
	img, err := image.Open(copyImage(t, dir))
	if err != nil {
		t.Fatal(err)
	}
	addModules(t, img, b.files)
	addFiles(t, img.Disk, b.files)
	runBed(t, img)
	return false
}

// image puts the files of a directory among the bed's cached images.
func (b testBed) image(dir, name string) {
	files, _ := filepath.Glob(filepath.Join(dir, "*"))
	for _, file := range files {
		b.files[bedCache+"/images/"+name+"/"+filepath.Base(file)] = file
	}
}

const smallGuest = "redis-small-amd64"

var smallImage = sync.OnceValues(func() (string, error) { return cachedImage(image.AMD64, smallGuest, "redis-server", "--size", "112M") })

// kvmGuest returns a copy of a guest with Redis. Its disk is small, because the bed takes minutes to compare a gigabyte.
func kvmGuest(t *testing.T) string {
	t.Helper()
	binary(t)
	dir, err := smallImage()
	if err != nil {
		t.Fatal(err)
	}
	return copyImage(t, dir)
}

// bedImage is the bed's system. It also supplies QEMU, because versions before 8.1 crash guests that patch their own code.
var bedImage = sync.OnceValues(func() (string, error) { return cachedImage(image.AMD64, "testbed-amd64", "qemu-system-x86,iproute2") })

// addModules fetches those of the image's kernel, which its disk does not have.
func addModules(t *testing.T, img *image.Image, files map[string]string) {
	t.Helper()
	cache, err := os.UserCacheDir()
	if err != nil {
		t.Fatal(err)
	}
	kernel := "linux-image-" + img.Manifest.KernelVersion
	kept := filepath.Join(cache, "tandem", "testbed", kernel)
	for _, name := range bedModules {
		files["/bed/"+name] = filepath.Join(kept, name)
	}
	if _, err := os.Stat(filepath.Join(kept, bedModules[len(bedModules)-1])); err == nil {
		return
	}
	found, err := debian.PackageFiles(t.Context(), debian.Options{Arch: image.AMD64, Packages: []string{kernel}}, func(p string) bool {
		return slices.Contains(bedModules, path.Base(p))
	})
	if err = cmp.Or(err, os.MkdirAll(kept, 0o755)); err != nil {
		t.Fatalf("%v; if Debian has replaced this kernel, remove the image testbed-amd64 from the cache", err)
	}
	for _, name := range bedModules {
		for p, content := range found {
			if path.Base(p) == name {
				err = cmp.Or(err, atomicfile.Write(filepath.Join(kept, name), 0o644, content))
			}
		}
	}
	if err != nil {
		t.Fatal(err)
	}
}

var bedModules = []string{"irqbypass.ko.xz", "kvm.ko.xz", "kvm-amd.ko.xz", "llc.ko.xz", "stp.ko.xz", "bridge.ko.xz", "veth.ko.xz"}

// bedScript writes the bed's first process, which runs the calling test with the same settings.
func bedScript(t *testing.T) string {
	t.Helper()
	quote := func(s string) string { return "'" + strings.ReplaceAll(s, "'", `'\''`) + "'" }
	pattern := "^" + strings.ReplaceAll(t.Name(), "/", "$/^") + "$"
	goDebug := "cpu.all=off" // QEMU's vector instructions are slower than plain code
	if os.Getenv(bedVariable) == "icount" {
		goDebug = ""
	}
	script := `#!/bin/busybox sh
b=/bin/busybox
export PATH=/usr/sbin:/usr/bin HOME=/root GODEBUG=` + goDebug + ` TANDEM=/bed/tandem ` + bedVariable + `=inside TANDEM_CHAOS=` + quote(os.Getenv("TANDEM_CHAOS")) + `
$b mount -t proc proc /proc; $b mount -t sysfs sys /sys; $b mount -t tmpfs tmp /tmp; $b mount -t tmpfs run /run
$b ip link set lo up; $b chmod 755 /root
for m in ` + strings.Join(bedModules, " ") + `; do $b insmod /bed/$m; done
echo 0 >/sys/module/kvm/parameters/halt_poll_ns
/bed/test -test.v -test.timeout 0 -test.run ` + quote(pattern) + `
echo "` + bedEnd + `$?"
$b poweroff -f
`
	file := filepath.Join(t.TempDir(), "init")
	if err := os.WriteFile(file, []byte(script), 0o755); err != nil {
		t.Fatal(err)
	}
	return file
}

// addFiles copies files of the host into an ext4 image, with their modes and holes.
func addFiles(t *testing.T, disk string, files map[string]string) {
	t.Helper()
	var script strings.Builder
	made := map[string]bool{"/root": true}
	for _, to := range slices.Sorted(maps.Keys(files)) {
		for i := 1; i < len(to); i++ {
			if dir := to[:i]; to[i] == '/' && !made[dir] {
				made[dir] = true
				fmt.Fprintf(&script, "mkdir %s\n", dir)
			}
		}
		fmt.Fprintf(&script, "write %q %s\n", files[to], to)
	}
	cmd := exec.CommandContext(t.Context(), "debugfs", "-w", "-f", "-", disk)
	cmd.Stdin = strings.NewReader(script.String())
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("debugfs, of the package e2fsprogs: %v: %s", err, out)
	}
}

var errBedStuck = errors.New("it was stopped after 15 minutes; run the test again, and see \"How it was tested\" in docs/kvm.md")

// runBed boots the bed, logs what the test in it prints, and fails if that does.
func runBed(t *testing.T, img *image.Image) {
	t.Helper()
	programs := t.TempDir()
	qemu, err := stage.Unpack(img, programs, "/usr/bin/qemu-system-x86_64",
		"/usr/share/seabios/bios-256k.bin", "/usr/share/qemu/kvmvapic.bin", "/usr/share/qemu/linuxboot_dma.bin")
	if err != nil {
		t.Fatal(err)
	}
	// QEMU delivers an injected interrupt twice if it stops the processor just then, which crashes or deadlocks a nested guest.
	// A second processor would cause that every few minutes, so the bed has one. Counting instructions causes it rarely.
	ctx, machine, kHz := t.Context(), []string{"-smp", "1"}, hostTSCKHz(t)
	if os.Getenv(bedVariable) == "icount" { // a nanosecond is an instruction
		machine, kHz = append(machine, "-icount", "shift=0,sleep=off"), 1_000_000
		var cancel func()
		ctx, cancel = context.WithTimeoutCause(ctx, 15*time.Minute, errBedStuck) // the bed's own timeouts would take hours
		defer cancel()
	}
	// QEMU 10.0 changes its pending interrupts without a lock when it enters or leaves a nested guest. If its timer thread
	// runs at that instant, the bed's timer interrupt is lost and the bed hangs. So all its threads share one CPU.
	cmd := exec.CommandContext(ctx, "taskset", append(slices.Concat([]string{"-c", anyCPU(t)}, qemu, machine), "-L", programs, "-accel", "tcg", "-M", "q35", "-cpu", "max,la57=off,erms=off", "-m", "6G",
		"-nic", "none", "-audio", "none", "-vga", "none", "-display", "none", "-monitor", "none", "-serial", "stdio", "-no-reboot",
		"-kernel", filepath.Join(img.Dir, "kernel"), "-initrd", filepath.Join(img.Dir, "initrd"),
		"-drive", "format=raw,if=virtio,cache=unsafe,file="+img.Disk,
		"-append", fmt.Sprintf("root=/dev/vda rw init=/bed/init console=ttyS0 quiet panic=-1 cryptomgr.notests mitigations=off "+
			"tsc=reliable tsc_early_khz=%d no_timer_check nosoftlockup rcupdate.rcu_cpu_stall_suppress=1", kHz))...)
	cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	out, err := cmd.StdoutPipe()
	if cmd.Stderr = cmd.Stdout; err == nil {
		err = cmd.Start()
	}
	if err != nil {
		t.Fatal(err)
	}
	status, passed := "none", false
	for lines := bufio.NewScanner(out); lines.Scan(); {
		line := strings.TrimRight(lines.Text(), "\r")
		t.Log("| " + line)
		passed = passed || strings.Contains(line, "--- PASS: "+t.Name()+" ")
		if s, ok := strings.CutPrefix(line, bedEnd); ok {
			status = s
		}
	}
	if err := cmd.Wait(); err != nil || status != "0" || !passed {
		t.Fatalf("the test in the test bed has the exit status %s; QEMU: %v", status, cmp.Or(context.Cause(ctx), err))
	}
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
