// SPDX-License-Identifier: Apache-2.0

//go:build e2e

package guest

import (
	"archive/zip"
	"bytes"
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"tandem/internal/image/cpio"
	"tandem/test/lab"
)

// systemGuest is a guest of TestDivergence.
type systemGuest struct {
	name string
	// boot returns the arguments of tandem run.
	boot func(t *testing.T, r *rand.Rand) []string
	// The recording must reach a console line that contains started. It ends at one that contains finished, or
	// after the time longest.
	started, finished string
	longest           time.Duration
}

// systemGuests returns Linux under stress, the same as Xen's dom0, and the KVM unit tests that have been built in the
// directory KVM_UNIT_TESTS. All other programs come from the host's Debian packages.
func systemGuests(t *testing.T) []systemGuest {
	const started, finished = "the stress starts", "the stress has ended"
	linux := bootFile(t, "linux-image-amd64", "linux-image-[0-9]", "vmlinuz-*")
	xen := bootFile(t, "xen-system-amd64", "xen-hypervisor-[0-9]", "xen-*.gz")
	guests := []systemGuest{
		{"linux", func(t *testing.T, r *rand.Rand) []string {
			options := oneOf(r, "", "pti=on", "mitigations=off", "preempt=full transparent_hugepage=always", "nosmap nokaslr slub_debug=FZP")
			return []string{"--kernel", linux, "--initrd", stressInitrd(t, r, started, finished), "--append", "console=ttyS0 quiet " + options}
		}, started, finished, time.Minute},
		{"xen", func(t *testing.T, r *rand.Rand) []string {
			return bootWithGRUB(t, map[string]string{"xen": xen, "linux": linux, "initrd": stressInitrd(t, r, started, finished)},
				"multiboot2 /xen console=com1 com1=115200,8n1 dom0_mem=400M noreboot\nmodule2 /linux console=hvc0 quiet\nmodule2 /initrd")
		}, started, finished, time.Minute},
	}
	built := os.Getenv("KVM_UNIT_TESTS")
	if built == "" {
		t.Log("NOT DONE: KVM's unit tests. Debian has no package of them: see docs/internals/engines.md")
		return guests
	}
	files, _ := filepath.Glob(filepath.Join(built, "*.flat"))
	if len(files) == 0 {
		t.Fatalf("KVM_UNIT_TESTS: %s has no *.flat; name the directory x86 of a build", built)
	}
	for _, file := range files {
		// Whether a unit test passes does not matter here, and some wait for devices that only QEMU has.
		guests = append(guests, systemGuest{"kvm-" + strings.TrimSuffix(filepath.Base(file), ".flat"), func(t *testing.T, _ *rand.Rand) []string {
			return bootWithGRUB(t, map[string]string{"test": file}, "serial; terminal_output serial; if multiboot /test; then echo the test starts; fi")
		}, "the test starts", "SUMMARY", 2 * time.Second})
	}
	return guests
}

func oneOf[T any](r *rand.Rand, all ...T) T { return all[r.IntN(len(all))] }

// outputIn runs a program in a directory, and returns what it has printed.
func outputIn(t *testing.T, dir, program string, args ...string) string {
	t.Helper()
	cmd := exec.Command(program, args...)
	cmd.Dir = dir
	out, err := cmd.CombinedOutput()
	if err != nil {
		t.Fatalf("%s %s: %v; make trial T=divergence installs the packages that it needs\n%s", program, strings.Join(args, " "), err, out)
	}
	return string(out)
}

func contentOf(t *testing.T, path string) []byte {
	t.Helper()
	b, err := os.ReadFile(path)
	if err != nil {
		t.Fatalf("%v; make trial T=divergence installs the packages that it needs", err)
	}
	return b
}

// bootFile downloads the package that a metapackage depends on, and returns the path of its file in /boot. Installing
// the package would change how the host boots.
func bootFile(t *testing.T, metapackage, dependency, file string) string {
	found := regexp.MustCompile(`Depends: (` + dependency + `\S*)`).FindStringSubmatch(outputIn(t, "/", "apt-cache", "depends", metapackage))
	if found == nil {
		t.Fatalf("%s depends on no package %s: run apt-get update", metapackage, dependency)
	}
	cache, err := os.UserCacheDir()
	if err != nil {
		t.Fatal(err)
	}
	dir := filepath.Join(cache, "tandem", "divergence", found[1])
	pattern := filepath.Join(dir, "boot", file)
	if paths, _ := filepath.Glob(pattern); len(paths) == 0 {
		outputIn(t, t.TempDir(), "sh", "-ec", `apt-get download -qq "$1"; dpkg-deb --fsys-tarfile *.deb | tar -x --wildcards "./boot/$2"
			mkdir -p "$3"; mv boot "$3"`, "sh", found[1], file, dir)
	}
	paths, _ := filepath.Glob(pattern)
	if len(paths) == 0 {
		t.Fatalf("package %s has no /boot/%s", found[1], file)
	}
	return paths[0]
}

// stressors are those of stress-ng that work the processor, the page tables and the kernel's entries.
var stressors = strings.Fields(`af-alg atomic bad-altstack branch brk bsearch cache clone context cpu crypt fault fork fp fp-error funccall
	funcret futex get goto hash hrtimers hsearch icache longjmp madvise malloc matrix memcpy mmap mmapfork mprotect mremap msg nop opcode
	pipe poll pthread qsort regs remap rotate sem shm sigfpe signal sigsegv sigtrap skiplist sock stack str switch syscall
	timer tlb-shootdown tree udp vdso vecfp vecmath vecshuf vecwide vfork vm vm-rw wcs x86syscall zlib`)

// stressInitrd returns an initial RAM disk that runs random stressors, and OpenSSL for its carry chains.
func stressInitrd(t *testing.T, r *rand.Rand, started, finished string) string {
	stress := fmt.Sprint("stress-ng --timeout 2 --seed ", r.Uint32())
	for _, i := range r.Perm(len(stressors))[:6] {
		stress += " --" + stressors[i] + " 1"
	}
	t.Log(stress)
	script := strings.Join([]string{"#!/bin/busybox sh", "export PATH=/bin:/usr/bin", "busybox mkdir /proc /sys /tmp", "cd /tmp",
		"busybox mount -t proc proc /proc", "busybox mount -t sysfs sys /sys", "busybox mount -t devtmpfs dev /dev", "busybox ip link set lo up",
		"openssl prime -generate -bits 512 && stress-ng --version && echo " + started, "openssl prime -generate -bits 1024 &",
		stress, "echo " + finished, "exec busybox sleep 1000\n"}, "\n")
	files := []cpio.File{{Name: "dev", Mode: cpio.Dir | 0o755}, {Name: "dev/console", Mode: cpio.Device | 0o600, Major: 5, Minor: 1},
		{Name: "init", Mode: cpio.Regular | 0o755, Data: []byte(script)}}
	programs := []string{"/usr/bin/stress-ng", "/usr/bin/openssl"}
	libraries := regexp.MustCompile(`(/\S+) \(0x`).FindAllStringSubmatch(outputIn(t, "/", "ldd", programs...), -1)
	for _, library := range libraries {
		programs = append(programs, library[1])
	}
	for _, path := range append(programs, "/bin/busybox") {
		files = withFile(files, path[1:], cpio.Regular, contentOf(t, path))
	}
	var b bytes.Buffer
	if err := cpio.Write(&b, files); err != nil {
		t.Fatal(err)
	}
	return lab.WriteIn(t, t.TempDir(), "initrd", b.Bytes())
}

// withFile adds a file after its directories, unless the list has it already.
func withFile(files []cpio.File, name string, kind uint32, content []byte) []cpio.File {
	if name == "." || slices.ContainsFunc(files, func(f cpio.File) bool { return f.Name == name }) {
		return files
	}
	return append(withFile(files, filepath.Dir(name), cpio.Dir, nil), cpio.File{Name: name, Mode: kind | 0o755, Data: content})
}

// bootWithGRUB returns the arguments that boot SeaBIOS and a disc with copies of some files, on which GRUB runs a script.
func bootWithGRUB(t *testing.T, files map[string]string, script string) []string {
	dir := t.TempDir()
	for name, from := range files {
		lab.WriteIn(t, dir, "disc/"+name, contentOf(t, from))
	}
	lab.WriteIn(t, dir, "disc/boot/grub/grub.cfg", []byte(script+"\nboot\n"))
	outputIn(t, dir, "grub-mkrescue", "--fonts=", "--locales=", "--themes=", "-d", "/usr/lib/grub/i386-pc", "-o", "boot.iso", "disc")
	var b bytes.Buffer
	firmware := zip.NewWriter(&b)
	for _, name := range [...]string{"bios-256k.bin", "vgabios-stdvga.bin"} {
		part, err := firmware.Create(name)
		if err == nil {
			_, err = part.Write(contentOf(t, "/usr/share/seabios/"+name))
		}
		if err != nil {
			t.Fatal(err)
		}
	}
	if err := firmware.Close(); err != nil {
		t.Fatal(err)
	}
	return []string{"--firmware", lab.WriteIn(t, dir, "bios.zip", b.Bytes()), "--cdrom", filepath.Join(dir, "boot.iso")}
}

// record runs the guest with random settings, and writes a recording to a path. It stops the process again and again,
// as a busy host does, so that the guest's clock jumps and its slices vary.
func (g systemGuest) record(t *testing.T, r *rand.Rand, path string) {
	args := append(g.boot(t, r), "--cpus", oneOf(r, "1", "2", "2", "3"), "--code-cache", oneOf(r, "4M", "16M", "256M"))
	t.Log("tandem run ", strings.Join(args, " "))
	c := lab.Start(t, append([]string{"run", "--record", path, "--network", "none", "--memory", "640M"}, args...)...)
	stop, stopped, stalls := make(chan struct{}), make(chan struct{}), rand.New(rand.NewPCG(r.Uint64(), 0))
	go func() {
		defer close(stopped)
		for {
			select {
			case <-stop:
				return
			case <-time.After(time.Duration(stalls.IntN(20_000)) * time.Microsecond):
			}
			_ = c.Cmd.Process.Signal(syscall.SIGSTOP) // fails once the guest has powered off
			time.Sleep(time.Duration(stalls.IntN(1<<stalls.IntN(17))) * time.Microsecond)
			_ = c.Cmd.Process.Signal(syscall.SIGCONT)
		}
	}()
	func() {
		defer func() { close(stop); <-stopped }()
		c.Expect(g.started)
		g.awaitEnd(c)
	}()
	_ = c.Cmd.Process.Signal(syscall.SIGTERM)
	c.Wait()
	text := strings.TrimSpace(c.Tail())
	t.Logf("its last line: %q", text[strings.LastIndexByte(text, '\n')+1:])
}

// awaitEnd reads the console until the guest has finished, has powered off, or has had its time.
func (g systemGuest) awaitEnd(c *lab.Console) {
	for limit := time.After(g.longest); ; {
		select {
		case line, ok := <-c.Lines:
			if c.Seen.WriteString(line + "\n"); !ok || strings.Contains(line, g.finished) {
				return
			}
		case <-limit:
			return
		}
	}
}
