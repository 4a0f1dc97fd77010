// SPDX-License-Identifier: Apache-2.0

//go:build e2e

package e2e

import (
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"tandem/client"
	"tandem/internal/base/child"
	"tandem/internal/base/tier"
	"tandem/internal/cli/engines"
	"tandem/internal/cli/stage"
	"tandem/internal/cluster"
	"tandem/internal/core/replica"
	"tandem/internal/host/control"
	"tandem/internal/host/kvm"
	"tandem/internal/image"
)

// kvmTroop is Redis on two vCPUs of KVM, and a client that writes to it on one connection.
type kvmTroop struct {
	*troop
	client  *writer
	cloning *atomic.Bool
}

// newKVMTroop allows for the test bed, in which everything takes about 30 times as long as on real processors.
func newKVMTroop(t *testing.T, guest string, replicated bool, flags ...string) kvmTroop {
	t.Helper()
	img, err := image.Open(guest)
	if err != nil {
		t.Fatal(err)
	}
	p := newTroop(t, stage.Options{Guest: &stage.Guest{Image: img}, Memory: "192M", Ports: []int{redisPort}, Replicated: replicated,
		Timeout: 9 * time.Second, MaxLag: 5 * time.Second,
		Flags: append(flags, "--engine", "kvm", "--cpus", "2", "--append", "quiet", "--hang-timeout", "10m", "--confine", "on")})
	var db *redis
	p.await("the database answers", func() bool { db = greet(net.Dial("tcp", p.s.Addr(siegeVM, redisPort))); return db != nil })
	k := kvmTroop{troop: p, cloning: new(atomic.Bool)}
	k.client = startRestful(db, func(int) time.Duration {
		if k.cloning.Load() {
			return time.Second
		}
		return 0
	})
	p.done, p.failed = k.client.answers, k.client.failed
	return k
}

// grow slows the client down meanwhile, which leaves the test bed's processors to the clone.
func (p kvmTroop) grow(n int) (*stage.Copy, control.Status) {
	p.t.Helper()
	p.cloning.Store(true)
	defer p.cloning.Store(false)
	return p.troop.grow(n)
}

// end stops the client, and checks its keys.
func (p kvmTroop) end() {
	p.t.Helper()
	acked, err := p.client.end()
	p.must(err)
	p.failed = func() error { return nil }
	p.t.Logf("%d acknowledged writes, none lost, one connection", acked)
}

// A guest with two vCPUs gets a backup while a client writes, and loses its primary. The client notices nothing.
// It is not parallel, because the test bed needs most of a processor to keep its deadlines.
func TestKVMFailover(t *testing.T) {
	bed := newTestBed(t)
	guest := bed.guest()
	if !bed.hasKVM() {
		return
	}
	p := newKVMTroop(t, guest, false)
	t.Log("the guest has booted")
	for _, e := range p.copies[0].Events() {
		if e.Kind == string(replica.UnknownMSR) {
			t.Errorf("Linux boots with a warning: %s", e.Text)
		}
	}
	primary, _ := p.grow(2)
	p.goesOn()
	t.Log("it is protected")
	if st, err := primary.Status(); err != nil || st.Checkpoints == nil || st.Checkpoints.Count == 0 {
		t.Fatalf("the status has no checkpoints: %+v, %v", st, err)
	}
	primary.Kill()
	p.settled()
	p.goesOn()
	p.end()
}

// TestMeasureKVMPause prints the pause of the checkpoints for a lone client. With TANDEM_TEST_BED=icount, a nanosecond is an instruction.
func TestMeasureKVMPause(t *testing.T) {
	tier.Trial(t)
	bed := newTestBed(t)
	guest := bed.guest()
	if !bed.hasKVM() {
		return
	}
	p := newKVMTroop(t, guest, false)
	p.grow(2)
	for range 3 {
		_, before := p.settled()
		writes := p.done()
		p.await("20 writes", func() bool { return p.done() >= writes+20 })
		_, after := p.settled()
		was, is := before.Checkpoints, after.Checkpoints
		n := is.Count - was.Count
		paused, waited := 1e9*(is.Paused-was.Paused)/float64(n), 1e9*(is.Waited-was.Waited)/float64(n)
		t.Logf("%d checkpoints: each has a pause of %.0f ns and %.0f ns of other waits, %d compared and %d changed pages, and %d bytes",
			n, paused-waited, waited, (is.Compared-was.Compared)/n, (is.Changed-was.Changed)/n, (is.Bytes-was.Bytes)/n)
	}
}

// The primary is killed at random moments. The copies compare all of their memory, and in the end their disks are equal.
func TestKVMChaos(t *testing.T) {
	tier.Trial(t)
	bed := newTestBed(t)
	guest := bed.guest()
	if !bed.hasKVM() {
		return
	}
	p := newKVMTroop(t, guest, true, "--compare-memory", "5s")
	primary, _ := p.grow(2)
	for n := range tier.Rounds(1) {
		p.goesOn()
		time.Sleep(rand.N(4 * time.Second))
		_, st := p.settled()
		if len(p.copies) != 2 || st.Epoch != uint64(n+1) {
			t.Fatalf("a copy has ended by itself%s", p.s.Diagnostics())
		}
		primary.Kill()
		survivor, _ := p.settled()
		p.goesOn()
		t.Logf("round %d: %d checkpoints, %d with all memory; %d writes", n, st.Checkpoints.Count, st.Checkpoints.WholeMemory, p.done())
		returned, err := p.s.Return(primary, survivor)
		p.must(err)
		p.copies = append(p.copies, returned)
		primary, _ = p.grow(2)
	}
	p.end()
	last := slices.Clone(p.copies)
	p.must(control.NewClient(primary.Control()).Shutdown())
	p.must(child.Until(t.Context(), patience, "the guest's poweroff ends both copies", func() bool { return last[0].Ended() && last[1].Ended() }))
	p.must(compareDisks(last[0].Disk(), last[1].Disk()))
}

// A VM with two backups is moved, loses its primary, and is resumed from the snapshot that a backup took.
func TestKVMMoves(t *testing.T) {
	tier.Trial(t)
	bed := newTestBed(t)
	guest := bed.guest()
	if !bed.hasKVM() {
		return
	}
	p := newKVMTroop(t, guest, false, "--max-delay", "20ms")
	primary, st := p.grow(4)
	p.must(control.NewClient(primary.Control()).SwitchTo(st.Backups[2].Owner))
	p.await("the old primary has ended", primary.Ended)
	primary, _ = p.settled()
	p.goesOn()
	primary.Kill()
	if primary, st = p.settled(); len(p.copies) != 2 || st.Clones != 0 {
		t.Fatalf("%d copies are left, and %d clones were sent%s", len(p.copies), st.Clones, p.s.Diagnostics())
	}
	p.goesOn()
	snapshot := p.snapshot(primary)
	p.end()
	for _, c := range p.copies {
		c.Kill()
	}
	ports, err := child.FreeAddrs(1)
	p.must(err)
	resumed := start(t, "run", "--engine", "kvm", "--snapshot", snapshot, "--disk", filepath.Join(t.TempDir(), "disk"), "--forward", fmt.Sprint(ports[0], ":", redisPort))
	if v, err := database(t, ports[0]).swap("w1", "x"); err != nil || !strings.HasPrefix(v, "v") {
		t.Errorf("the resumed guest has the value %q, %v", v, err)
	}
	resumed.hasReseededOnce()
}

// Linux boots in each way, with all its vCPUs and its memory above 4 GiB. It reboots and powers off.
func TestKVMBoots(t *testing.T) {
	tier.Trial(t)
	for firmware, build := range map[string]func(*testing.T, string) string{"none": nil, "uefi": systemdBootDisk, "bios": biosLinuxDisk} {
		t.Run(firmware, func(t *testing.T) {
			bed := newTestBed(t)
			root, memory := bed.guest(), "5G"
			if bed.intel { // which has only 2 GiB
				memory = "1G"
			}
			args := []string{root, "--append", "quiet"}
			if build != nil {
				bed.firmware(firmware)
				args = []string{"--firmware", firmware, "--disk", bed.file("boot.raw", func() string { return build(t, root) }), "--disk", image.DiskPath(root)}
			}
			if firmware == "uefi" { // QEMU aborts if OVMF writes CR8 while its next timer interrupt waits
				bed.countInstructions()
			}
			if !bed.hasKVM() {
				return
			}
			c := start(t, append([]string{"run", "--engine", "kvm", "--cpus", "2", "--memory", memory, "--confine", "on"}, args...)...)
			c.expect(ready)
			c.ask(`echo $(nproc) $(awk '/MemTotal/ {print int($2/2^20+.5)}' /proc/meminfo)G`, "2 "+memory)
			t.Log("the guest has booted")
			c.ask("echo L3=$(cat /sys/devices/system/cpu/cpu0/cache/index3/shared_cpu_list)", "L3=0-1")
			if host := must(kvm.Probe()); host.Has("erms") {
				c.ask("echo erms=$(grep -c ' erms' /proc/cpuinfo)", "erms=2")
				t.Log("it uses fast strings")
			}
			if !bed.once {
				c.typeLine("reboot -f")
				c.expect(ready)
			}
			if code := c.powerOff(); code != 0 {
				t.Errorf("exit code %d after poweroff", code)
			}
		})
	}
}

// Linux on KVM boots from an NVMe disk, verifies a SATA disk, and gets an address through an e1000e card.
func TestKVMModels(t *testing.T) {
	tier.Trial(t)
	bed, dir := newTestBed(t), hardwareGuest(t).Image.Dir
	if bed.image(dir); !bed.hasKVM() {
		return
	}
	dir = copyImage(t, dir)
	c := start(t, "run", "--kernel", filepath.Join(dir, "kernel"), "--initrd", filepath.Join(dir, "initrd"), "--engine", "kvm", "--cpus", "2",
		"--append", "console=ttyS0 quiet rw root="+diskNames["nvme"], "--disk", image.DiskPath(dir)+",bus=nvme", "--disk", emptyDisk(t, 8<<20)+",bus=sata",
		"--network", "user,model=e1000e")
	c.expect(ready)
	c.succeeds("until ip route | grep -q default; do sleep 1; done; busybox ping -c 1 -W 30 10.77.0.1")
	for _, file := range []string{"/var/tmp/v", diskNames["sata"]} {
		c.succeeds(fioVerify + "--size=4m --filename=" + file)
	}
}

// A boot sector sees the features of --cpu-model. An MSR that its vCPU lacks is reported, and --ignore-msrs makes it read as zero.
func TestKVMProcessor(t *testing.T) {
	tier.Trial(t)
	bed := newTestBed(t)
	if bed.firmware("bios"); !bed.hasKVM() {
		return
	}
	host, err := kvm.Probe()
	if err != nil {
		t.Fatal(err)
	}
	older, foreign := host.Model, host.Model
	older.Features[0] &^= 1 << 25
	copy(foreign.Vendor[:], "CentaurHauls")
	run := []string{"run", "--engine", "kvm", "--firmware", "bios", "--memory", "64M", "--disk"}

	c := startCommand(t, exec.CommandContext(t.Context(), "sh", slices.Concat([]string{"-c", `exec "$@" 2>&1`, "sh", binary(t)}, run, []string{processorProbe(t)})...))
	c.expect("aes=1")
	c.expect("MSR 0x12345678, which its vCPUs lack: it gets #GP")
	_ = c.cmd.Process.Kill() // the BIOS returns to the instruction, which faults for ever
	c = start(t, append(run, processorProbe(t), "--cpu-model", older.String(), "--ignore-msrs")...)
	c.expect("aes=0")
	c.expect("msr=0")
	if _, diag, code := tandem(t, append(run, processorProbe(t), "--cpu-model", foreign.String())...); code != 1 || !strings.Contains(diag, "a processor from CentaurHauls") {
		t.Errorf("a model of another vendor: exit code %d: %s", code, diag)
	}
}

// processorProbe writes a disk whose boot sector prints CPUID's bit for AES, and then the value of MSR 0x12345678.
func processorProbe(t *testing.T) string {
	t.Helper()
	printCL := func(label string) string {
		code := "\xba\xf8\x03" // mov dx, 0x3f8
		for _, c := range label {
			code += "\xb0" + string(c) + "\xee" // mov al, c; out dx, al
		}
		return code + "\x88\xc8\x04\x30\xee\xb0\n\xee" // mov al, cl; add al, '0'; out dx, al; and a newline
	}
	code := "\xfa" + // cli, because the BIOS prints the rest of its own text at its next timer interrupt
		"\x66\xb8\x01\x00\x00\x00\x0f\xa2" + // mov eax, 1; cpuid
		"\x66\xc1\xe9\x19\x80\xe1\x01" + printCL("aes=") + // shr ecx, 25; and cl, 1
		"\x66\xb9\x78\x56\x34\x12\x0f\x32" + // mov ecx, 0x12345678; rdmsr
		"\x88\xc1" + printCL("msr=") + // mov cl, al
		"\xf4\xeb\xfd" // hlt, for ever
	return filepath.Join(bootSectorDisk(t, []byte(code)), "disk.raw")
}

func TestKVMScreen(t *testing.T) {
	tier.Trial(t)
	bed := newTestBed(t)
	if bed.firmware("bios"); bed.hasKVM() {
		typesOnScreen(t, "--engine", "kvm")
	}
}

// A stopped VM changes its engine. The cluster then runs it on KVM, in the sandbox and as the replicas' user, and
// gives it a new backup after it has lost a host.
func TestKVMCluster(t *testing.T) {
	tier.Trial(t)
	bed := newTestBed(t)
	img := bed.guest()
	if !bed.forCluster() {
		return
	}
	img = copyImage(t, img) // the replicas' user can read that
	l, _ := newCluster(t, img, "n1", "n2", "n3")
	l.ask("n1", "create", "web", "--image", img, "--memory", "192M", "--cpus", "2", "--ft", "--append", "quiet", "--timeout", "9s", "--max-lag", "5s",
		"--hang-timeout", "10m", "--disk", "nbd://10.99.0.1:10809/web", "--network", "switch:10.99.0.1:7077")
	l.ask("n1", "set", "web", "--engine", "kvm")
	l.ask("n1", "start", "web")
	var vm client.VMInfo
	hasBackup := func(host, without string) {
		l.until("a protected backup", bootTime, func() bool {
			time.Sleep(2 * time.Second) // a command is expensive in the test bed
			vm = l.vm(host, "web")
			t.Logf("%s: %s %s", time.Now().Format(time.TimeOnly), vm.Status, vm.Detail)
			return vm.Backup != nil && vm.Backup.State == cluster.Protected.String() && vm.Primary.Node != without
		})
	}
	hasBackup("n1", "")
	primary, backup := vm.Primary.Node, vm.Backup.Node
	l.confined(primary, "web")
	for why, refused := range map[string][]string{"KVM": {"record", "web", "--out", l.path("web.log")}, "while the VM is off": {"set", "web", "--engine", "jit"}} {
		if _, diag, code := l.try(primary, refused...); code != 1 || !strings.Contains(diag, why) {
			t.Errorf("tandem %v: exit code %d: %s", refused, code, diag)
		}
	}
	db := l.database()
	if _, err := db.swap("key", "before"); err != nil {
		l.fatalf("%v", err)
	}
	t.Log("the database answers")
	l.crash(primary)
	if v, err := db.swap("key", "after"); v != "before" || err != nil {
		l.fatalf("the value on the same connection is %q, %v", v, err)
	}
	t.Log("the connection has survived")
	hasBackup(backup, primary)
}

// tandem bench has a figure for each engine and load. In the test bed they mean nothing.
func TestKVMBench(t *testing.T) {
	tier.Trial(t)
	bed := newTestBed(t)
	guest, err := engines.Guest.Make(t.Context(), binary(t), image.NewProgress(os.Stderr))
	if err != nil {
		t.Fatal(err)
	}
	bed.countInstructions() // in real time, the guest is too slow for the timeouts of the benchmark's 64 clients
	if bed.image(guest.Image.Dir); !bed.hasKVM() {
		return
	}
	out, diag, code := tandem(t, "bench", "--engine", "kvm", "--duration", "10ms", "--format", "json")
	var results []engines.Result
	if err := json.Unmarshal([]byte(out), &results); code != 0 || err != nil || len(results) != 3 || !results[2].Protected {
		t.Fatalf("exit code %d, %v: %s%s", code, err, out, diag)
	}
	for _, r := range results {
		t.Logf("%+v", r)
		for _, l := range engines.Loads {
			if r.Rates[l.Name] <= 0 {
				t.Errorf("%+v has no figure for %s", r, l.Name)
			}
		}
	}
}
