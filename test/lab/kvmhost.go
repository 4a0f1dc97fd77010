// SPDX-License-Identifier: Apache-2.0

package lab

import (
	"bufio"
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"tandem/internal/base/tier"
	"tandem/internal/host/kvm"
	"tandem/internal/image"
	"tandem/internal/image/cpio"
	"tandem/internal/image/debian"
)

// A test bed gives KVM to a host without hardware virtualization. It is Debian on an emulated processor: QEMU emulates
// AMD-V (kvmqemu.go), and Bochs emulates Intel's VT-x (kvmbochs.go). This test program, tandem and the
// guests' files are copied into the bed, and the test runs there. Its speeds mean nothing.

// bedVariable holds the words of bedOptions, separated by commas.
const bedVariable = "TANDEM_TEST_BED"

const (
	bedCache = "/root/.cache/tandem"
	bedEnd   = "test bed: exit status "
)

// bedOptions choose a test bed. The zero value is AMD-V with Debian's stable kernel, on one processor in real time.
type bedOptions struct {
	Intel     bool
	backports bool // the newest kernel of Debian's backports
	smp       bool // two processors
	icount    bool // a nanosecond is an instruction
	debian12  bool // the guest is that release
	Once      bool // a test of booting leaves out the reboot
	Inside    bool // this process runs in the bed
}

func (o *bedOptions) parse(words string) error {
	for _, word := range strings.FieldsFunc(words, func(r rune) bool { return r == ',' }) {
		switch word {
		case "amd", "intel":
			o.Intel = word == "intel"
		case "stable", "backports":
			o.backports = word == "backports"
		case "debian13", "debian12":
			o.debian12 = word == "debian12"
		case "smp":
			o.smp = true
		case "icount":
			o.icount = true
		case "once":
			o.Once = true
		case "inside":
			o.Inside = true
		default:
			return fmt.Errorf("%s: %q is none of amd, intel, stable, backports, debian13, debian12, smp, icount and once", bedVariable, word)
		}
	}
	return nil
}

func (o bedOptions) processors() int {
	if o.smp {
		return 2
	}
	return 1
}

// KVMHost collects what a test needs in the bed.
type KVMHost struct {
	bedOptions
	T       *testing.T
	files   map[string]string // the host's, by their paths in the bed
	modules []string          // of the bed's kernel, beside those for KVM and the disk
}

// NewKVMHost returns the bed that the test prefers, as far as bedVariable does not choose another.
func NewKVMHost(t *testing.T, preferred ...string) *KVMHost {
	t.Helper()
	if runtime.GOARCH != "amd64" {
		t.Skip("the KVM engine needs an x86-64 host")
	}
	b := &KVMHost{T: t, files: map[string]string{}}
	b.Must(b.parse(strings.Join(append(preferred, os.Getenv(bedVariable)), ",")))
	return b
}

func (b *KVMHost) Must(err error) {
	b.T.Helper()
	if err != nil {
		b.T.Fatal(err)
	}
}

// CountInstructions makes the bed's time follow its instructions, so that its slowness causes no timeouts. Bochs always does that.
func (b *KVMHost) CountInstructions() { b.icount = b.icount || !b.Intel }

// File returns the path of a file that build makes with the host's tools.
func (b *KVMHost) File(name string, build func() string) string {
	if b.Inside {
		return "/bed/" + name
	}
	b.files["/bed/"+name] = build()
	return b.files["/bed/"+name]
}

func (b *KVMHost) Firmware(kind string) {
	b.T.Helper()
	path, err := debian.FetchFirmware(b.T.Context(), kind, debian.Options{})
	b.Must(err)
	b.files[bedCache+"/firmware/"+kind+".zip"] = path
}

// Image puts the files of a directory among the bed's cached images.
func (b *KVMHost) Image(dir string) {
	files, _ := filepath.Glob(filepath.Join(dir, "*"))
	for _, file := range files {
		b.files[bedCache+"/images/"+filepath.Base(dir)+"/"+filepath.Base(file)] = file
	}
}

// Guest returns a copy of a guest with Redis. Its disk is small, because the bed takes minutes to compare a gigabyte.
func (b *KVMHost) Guest() string {
	b.T.Helper()
	Binary(b.T)
	build := SmallRedis
	if b.debian12 {
		build = func() (string, error) {
			return CachedImage(image.AMD64, "redis-small-bookworm-amd64", "redis-server", "--size", "192M", "--suite", "bookworm")
		}
	}
	dir, err := build()
	b.Must(err)
	if b.Inside { // the bed's disk is a copy already, and another would take minutes
		return dir
	}
	b.Image(dir)
	return CopyImage(b.T, dir)
}

// bedImage is the bed's root file system.
var bedImage = sync.OnceValues(func() (string, error) { return CachedImage(image.AMD64, "testbed-root-amd64", "iproute2") })

// HasKVM reports whether the calling test can go on. If this host has no KVM, or bedVariable chooses a bed, it runs the
// test in the bed and returns false.
func (b *KVMHost) HasKVM() bool {
	t := b.T
	t.Helper()
	switch {
	case kvm.HasHardware() && (b.Inside || os.Getenv(bedVariable) == ""):
		return true
	case b.Inside:
		t.Fatal("the test bed's processor has no virtualization")
	}
	b.files["/bed/tandem"], b.files["/bed/test"], b.files["/bed/init"] = Binary(t), os.Args[0], b.script()
	dir, err := bedImage()
	b.Must(err)
	disk := image.DiskPath(CopyImage(t, dir))
	AddFiles(t, disk, b.files)
	if b.Intel {
		b.run(b.bochs(disk))
	} else {
		b.run(b.qemu(disk))
	}
	return false
}

// bedArguments are those of the bed's kernel on any emulator. It must not take its own slowness for a fault.
const bedArguments = "console=ttyS0,115200 quiet panic=-1 mitigations=off init_on_alloc=0 tsc=reliable no_timer_check nosoftlockup " +
	"rcupdate.rcu_cpu_stall_suppress=1 " + image.NoCipherTests

// initrd returns the bed's first file system, which loads some modules and mounts the root device.
func (b *KVMHost) initrd(kernel bedKernel, root string, modules ...string) []byte {
	b.T.Helper()
	files := []cpio.File{
		{Name: "dev", Mode: cpio.Dir | 0o755}, {Name: "root", Mode: cpio.Dir | 0o755},
		{Name: "dev/console", Mode: cpio.Device | 0o600, Major: 5, Minor: 1},
		{Name: "busybox", Mode: cpio.Regular | 0o755, Data: Must(os.ReadFile(filepath.Join(b.unpack(busyboxPackage), "busybox")))},
	}
	script := "#!/busybox sh\n/busybox mount -t devtmpfs dev /dev\n"
	for _, m := range Must(kernel.modules(append(modules, b.modules...))) {
		files = append(files, cpio.File{Name: m.name + ".ko", Mode: cpio.Regular | 0o644, Data: m.content})
		script += "/busybox insmod /" + m.name + ".ko " + m.parameters + "\n"
	}
	script += "until [ -b " + root + " ]; do /busybox usleep 10000; done\n/busybox mount -t ext4 " + root + " /root\n" +
		"/busybox mount --move /dev /root/dev\nexec /busybox switch_root /root /bed/init\n"
	var archive bytes.Buffer
	b.Must(cpio.Write(&archive, append(files, cpio.File{Name: "init", Mode: cpio.Regular | 0o755, Data: []byte(script)})))
	return archive.Bytes()
}

// script writes the bed's first process, which runs the calling test with the same settings.
func (b *KVMHost) script() string {
	quote := func(s string) string { return "'" + strings.ReplaceAll(s, "'", `'\''`) + "'" }
	goDebug := ""
	if !b.Intel && !b.icount {
		goDebug = "cpu.all=off" // QEMU's vector instructions are slower than plain code
	}
	return Executable(b.T, `#!/bin/busybox sh
b=/bin/busybox
export PATH=/usr/sbin:/usr/bin HOME=/root GODEBUG=`+goDebug+` TANDEM=/bed/tandem
export `+bedVariable+`=`+quote(os.Getenv(bedVariable)+",inside")+`
export `+tier.Variable+`=`+quote(os.Getenv(tier.Variable))+` `+tier.RoundsVariable+`=`+quote(os.Getenv(tier.RoundsVariable))+`
$b mount -t proc proc /proc; $b mount -t sysfs sys /sys; $b mount -t tmpfs tmp /tmp; $b mount -t tmpfs run /run
$b ip link set lo up; $b chmod 755 /root
echo 0 >/sys/module/kvm/parameters/halt_poll_ns
echo "test bed: Linux $($b uname -r) with" /sys/module/kvm_* "on $($b nproc) processors"
$b cat /bed/test /bed/tandem >/dev/null # the emulated disk is slow for small reads
/bed/test -test.v -test.timeout 0 -test.run `+quote("^"+strings.ReplaceAll(b.T.Name(), "/", "$/^")+"$")+`
echo "`+bedEnd+`$?"
$b sleep 3600
`)
}

// AddFiles copies files of the host into an ext4 image, with their modes and holes.
func AddFiles(t *testing.T, disk string, files map[string]string) {
	t.Helper()
	var script strings.Builder
	made := map[string]bool{"/root": true, "/etc": true, "/etc/tandem": true}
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

// emulator is the command that boots a bed. It writes the bed's serial port to bedConsole.
type emulator struct {
	command     []string
	environment []string
	limit       time.Duration // ends a bed that hangs, because its own timeouts could take hours
}

const bedConsole = "/dev/fd/3"

// run boots the bed, logs what the test in it prints, and fails if that does.
func (b *KVMHost) run(e emulator) {
	t := b.T
	t.Helper()
	ctx, cancel := context.WithTimeoutCause(t.Context(), e.limit,
		fmt.Errorf("it was stopped after %v; run the test again, and see docs/internals/extending.md", e.limit))
	defer cancel()
	console, port, err := os.Pipe()
	b.Must(err)
	defer func() { _ = console.Close() }()
	var diagnostics bytes.Buffer
	if tier.IsTrial() && os.Geteuid() == 0 { // Other trials run beside it, and their daemons have the nice value -10.
		e.command = append([]string{"nice", "-n", "-15"}, e.command...)
	}
	cmd := exec.CommandContext(ctx, e.command[0], e.command[1:]...)
	cmd.Env, cmd.ExtraFiles, cmd.Stderr = append(os.Environ(), e.environment...), []*os.File{port}, &diagnostics
	cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	b.Must(cmp.Or(cmd.Start(), port.Close()))
	status, passed, ended := "", false, false
	for lines := bufio.NewScanner(console); !ended && lines.Scan(); {
		line := strings.TrimRight(lines.Text(), "\r")
		t.Log("| " + line)
		passed = passed || strings.Contains(line, "--- PASS: "+t.Name()+" ")
		status, ended = strings.CutPrefix(line, bedEnd)
	}
	stopped := context.Cause(ctx)
	cancel()
	err = cmd.Wait()
	t.Logf("the emulator has used %.0f CPU seconds", (cmd.ProcessState.UserTime() + cmd.ProcessState.SystemTime()).Seconds())
	switch {
	case !ended:
		t.Fatalf("the emulator has ended before the test: %v\n%s", cmp.Or(stopped, err), &diagnostics)
	case status != "0" || !passed:
		t.Fatalf("the test has not passed in the test bed; its exit status is %s", status)
	}
}

// ForCluster is HasKVM for a test that runs daemons.
func (b *KVMHost) ForCluster() bool {
	b.modules = []string{"bridge", "veth"}
	if b.CountInstructions(); !b.HasKVM() { // in real time, three daemons would leave the guest nothing of the bed's processor
		return false
	}
	if b.Inside { // as a distribution has it
		b.Must(errors.Join(os.Chown("/dev/kvm", 0, 108), os.Chmod("/dev/kvm", 0o660)))
	}
	return true
}
