// SPDX-License-Identifier: Apache-2.0

//go:build e2e

// Package kvm tests the KVM engine, on an emulated processor if the host has no hardware virtualization.
package kvm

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
	"tandem/internal/core/replica/report"
	"tandem/internal/host/control"
	"tandem/internal/host/kvm"
	"tandem/internal/image"
	"tandem/test/lab"
)

// kvmReplicas is Redis on two vCPUs of KVM, and a client that writes to it on one connection.
type kvmReplicas struct {
	*lab.Replicas
	client  *lab.Writer
	cloning *atomic.Bool
}

// newKVMReplicas allows for the test bed, in which everything takes about 30 times as long as on real processors.
func newKVMReplicas(t *testing.T, guest string, replicated bool, flags ...string) kvmReplicas {
	t.Helper()
	img, err := image.Open(guest)
	if err != nil {
		t.Fatal(err)
	}
	p := lab.NewReplicas(t, stage.Options{Guest: &stage.Guest{Image: img}, Memory: "192M", Ports: []int{lab.RedisPort}, Replicated: replicated,
		Timeout: 9 * time.Second, MaxLag: 5 * time.Second,
		Flags: append(flags, "--engine", "kvm", "--cpus", "2", "--append", "quiet", "--hang-timeout", "10m", "--confine", "on")})
	var db *lab.Redis
	p.Await("the database answers", func() bool {
		db = lab.Greet(net.Dial("tcp", p.S.Addr(lab.ReplicasVM, lab.RedisPort)))
		return db != nil
	})
	k := kvmReplicas{Replicas: p, cloning: new(atomic.Bool)}
	k.client = lab.StartRestful(db, func(int) time.Duration {
		if k.cloning.Load() {
			return time.Second
		}
		return 0
	})
	p.Done, p.Failed = k.client.Answers, k.client.Failed
	return k
}

// grow slows the client down meanwhile, which leaves the test bed's processors to the clone.
func (p kvmReplicas) grow(n int) (*stage.Copy, control.Status) {
	p.T.Helper()
	p.cloning.Store(true)
	defer p.cloning.Store(false)
	return p.Replicas.Grow(n)
}

// end stops the client, and checks its keys.
func (p kvmReplicas) end() {
	p.T.Helper()
	acked, err := p.client.End()
	p.Must(err)
	p.Failed = func() error { return nil }
	p.T.Logf("%d acknowledged writes, none lost, one connection", acked)
}

// A guest with two vCPUs gets a backup while a client writes, and loses its primary. The client notices nothing.
// It is not parallel, because the test bed needs most of a processor to keep its deadlines.
func TestKVMFailover(t *testing.T) {
	bed := lab.NewKVMHost(t)
	guest := bed.Guest()
	if !bed.HasKVM() {
		return
	}
	p := newKVMReplicas(t, guest, false)
	t.Log("the guest has booted")
	for _, e := range p.Copies[0].Events() {
		if e.Kind == string(report.UnknownMSR) {
			t.Errorf("Linux boots with a warning: %s", e.Text)
		}
	}
	primary, _ := p.grow(2)
	p.GoesOn()
	t.Log("it is protected")
	if st, err := primary.Status(); err != nil || st.Checkpoints == nil || st.Checkpoints.Count == 0 {
		t.Fatalf("the status has no checkpoints: %+v, %v", st, err)
	}
	primary.Kill()
	p.Settled()
	p.GoesOn()
	p.end()
}

// TestMeasureKVMPause prints the pause of the checkpoints for a lone client. With TANDEM_TEST_BED=icount, a nanosecond is an instruction.
func TestMeasureKVMPause(t *testing.T) {
	tier.Trial(t)
	bed := lab.NewKVMHost(t)
	guest := bed.Guest()
	if !bed.HasKVM() {
		return
	}
	p := newKVMReplicas(t, guest, false)
	p.grow(2)
	for range 3 {
		_, before := p.Settled()
		writes := p.Done()
		p.Await("20 writes", func() bool { return p.Done() >= writes+20 })
		_, after := p.Settled()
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
	bed := lab.NewKVMHost(t)
	guest := bed.Guest()
	if !bed.HasKVM() {
		return
	}
	p := newKVMReplicas(t, guest, true, "--compare-memory", "5s")
	primary, _ := p.grow(2)
	for n := range tier.Rounds(1) {
		p.GoesOn()
		time.Sleep(rand.N(4 * time.Second))
		_, st := p.Settled()
		if len(p.Copies) != 2 || st.Epoch != uint64(n+1) {
			t.Fatalf("a copy has ended by itself%s", p.S.Diagnostics())
		}
		primary.Kill()
		survivor, _ := p.Settled()
		p.GoesOn()
		t.Logf("round %d: %d checkpoints, %d with all memory; %d writes", n, st.Checkpoints.Count, st.Checkpoints.WholeMemory, p.Done())
		returned, err := p.S.Return(primary, survivor)
		p.Must(err)
		p.Copies = append(p.Copies, returned)
		primary, _ = p.grow(2)
	}
	p.end()
	last := slices.Clone(p.Copies)
	p.Must(control.NewClient(primary.Control()).Shutdown())
	lab.Until(t, "the guest's poweroff ends both copies", func() bool { return last[0].Ended() && last[1].Ended() })
	p.Must(lab.CompareDisks(last[0].Disk(), last[1].Disk()))
}

// A VM with two backups is moved, loses its primary, and is resumed from the snapshot that a backup took.
func TestKVMMoves(t *testing.T) {
	tier.Trial(t)
	bed := lab.NewKVMHost(t)
	guest := bed.Guest()
	if !bed.HasKVM() {
		return
	}
	p := newKVMReplicas(t, guest, false, "--max-delay", "20ms")
	primary, st := p.grow(4)
	p.Must(control.NewClient(primary.Control()).SwitchTo(st.Backups[2].Owner))
	p.Await("the old primary has ended", primary.Ended)
	primary, _ = p.Settled()
	p.GoesOn()
	primary.Kill()
	if primary, st = p.Settled(); len(p.Copies) != 2 || st.Clones != 0 {
		t.Fatalf("%d copies are left, and %d clones were sent%s", len(p.Copies), st.Clones, p.S.Diagnostics())
	}
	p.GoesOn()
	snapshot := p.Snapshot(primary)
	p.end()
	for _, c := range p.Copies {
		c.Kill()
	}
	ports, err := child.FreeAddrs(1)
	p.Must(err)
	resumed := lab.Start(t, "run", "--engine", "kvm", "--snapshot", snapshot, "--disk", filepath.Join(t.TempDir(), "disk"), "--forward", fmt.Sprint(ports[0], ":", lab.RedisPort))
	if v, err := lab.Database(t, ports[0]).Swap("w1", "x"); err != nil || !strings.HasPrefix(v, "v") {
		t.Errorf("the resumed guest has the value %q, %v", v, err)
	}
	resumed.HasReseededOnce()
}

// Linux boots in each way, with all its vCPUs and its memory above 4 GiB. It reboots and powers off.
func TestKVMBoots(t *testing.T) {
	tier.Trial(t)
	for firmware, build := range map[string]func(*testing.T, string) string{"none": nil, "uefi": lab.SystemdBootDisk, "bios": lab.BIOSLinuxDisk} {
		t.Run(firmware, func(t *testing.T) {
			bed := lab.NewKVMHost(t)
			root, memory := bed.Guest(), "5G"
			if bed.Intel { // which has only 2 GiB
				memory = "1G"
			}
			args := []string{root, "--append", "quiet"}
			if build != nil {
				bed.Firmware(firmware)
				args = []string{"--firmware", firmware, "--disk", bed.File("boot.raw", func() string { return build(t, root) }), "--disk", image.DiskPath(root)}
			}
			if firmware == "uefi" { // QEMU aborts if OVMF writes CR8 while its next timer interrupt waits
				bed.CountInstructions()
			}
			if !bed.HasKVM() {
				return
			}
			c := lab.Start(t, append([]string{"run", "--engine", "kvm", "--cpus", "2", "--memory", memory, "--confine", "on"}, args...)...)
			c.Expect(lab.Ready)
			c.Ask(`echo $(nproc) $(awk '/MemTotal/ {print int($2/2^20+.5)}' /proc/meminfo)G`, "2 "+memory)
			t.Log("the guest has booted")
			c.Ask("echo L3=$(cat /sys/devices/system/cpu/cpu0/cache/index3/shared_cpu_list)", "L3=0-1")
			if host := lab.Must(kvm.Probe()); host.Has("erms") {
				c.Ask("echo erms=$(grep -c ' erms' /proc/cpuinfo)", "erms=2")
				t.Log("it uses fast strings")
			}
			if !bed.Once {
				c.TypeLine("reboot -f")
				c.Expect(lab.Ready)
			}
			if code := c.PowerOff(); code != 0 {
				t.Errorf("exit code %d after poweroff", code)
			}
		})
	}
}

// Linux on KVM boots from an NVMe disk, verifies a SATA disk, and gets an address through an e1000e card.
func TestKVMModels(t *testing.T) {
	tier.Trial(t)
	bed, dir := lab.NewKVMHost(t), lab.HardwareGuest(t).Image.Dir
	if bed.Image(dir); !bed.HasKVM() {
		return
	}
	dir = lab.CopyImage(t, dir)
	c := lab.Start(t, "run", "--kernel", filepath.Join(dir, "kernel"), "--initrd", filepath.Join(dir, "initrd"), "--engine", "kvm", "--cpus", "2",
		"--append", "console=ttyS0 quiet rw root="+lab.DiskNames["nvme"], "--disk", image.DiskPath(dir)+",bus=nvme", "--disk", lab.EmptyDisk(t, 8<<20)+",bus=sata",
		"--network", "user,model=e1000e")
	c.Expect(lab.Ready)
	c.Succeeds("until ip route | grep -q default; do sleep 1; done; busybox ping -c 1 -W 30 10.77.0.1")
	for _, file := range []string{"/var/tmp/v", lab.DiskNames["sata"]} {
		c.Succeeds(lab.FioVerify + "--size=4m --filename=" + file)
	}
}

// A boot sector sees the features of --cpu-model. An MSR that its vCPU lacks is reported, and --ignore-msrs makes it read as zero.
func TestKVMProcessor(t *testing.T) {
	tier.Trial(t)
	bed := lab.NewKVMHost(t)
	if bed.Firmware("bios"); !bed.HasKVM() {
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

	c := lab.StartCommand(t, exec.CommandContext(t.Context(), "sh", slices.Concat([]string{"-c", `exec "$@" 2>&1`, "sh", lab.Binary(t)}, run, []string{processorProbe(t)})...))
	c.Expect("aes=1")
	c.Expect("MSR 0x12345678, which its vCPUs lack: it gets #GP")
	_ = c.Cmd.Process.Kill() // the BIOS returns to the instruction, which faults for ever
	c = lab.Start(t, append(run, processorProbe(t), "--cpu-model", older.String(), "--ignore-msrs")...)
	c.Expect("aes=0")
	c.Expect("msr=0")
	if _, diag, code := lab.Tandem(t, append(run, processorProbe(t), "--cpu-model", foreign.String())...); code != 1 || !strings.Contains(diag, "a processor from CentaurHauls") {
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
	return filepath.Join(lab.BootSectorDisk(t, []byte(code)), "disk.raw")
}

func TestKVMScreen(t *testing.T) {
	tier.Trial(t)
	bed := lab.NewKVMHost(t)
	if bed.Firmware("bios"); bed.HasKVM() {
		lab.TypesOnScreen(t, "--engine", "kvm")
	}
}

// A stopped VM changes its engine. The cluster then runs it on KVM, in the sandbox and as the replicas' user, and
// gives it a new backup after it has lost a host.
func TestKVMCluster(t *testing.T) {
	tier.Trial(t)
	bed := lab.NewKVMHost(t)
	img := bed.Guest()
	if !bed.ForCluster() {
		return
	}
	img = lab.CopyImage(t, img) // the replicas' user can read that
	l, _ := lab.NewCluster(t, img, "n1", "n2", "n3")
	l.Ask("n1", "create", "web", "--image", img, "--memory", "192M", "--cpus", "2", "--ft", "--append", "quiet", "--timeout", "9s", "--max-lag", "5s",
		"--hang-timeout", "10m", "--disk", "nbd://10.99.0.1:10809/web", "--network", "switch:10.99.0.1:7077")
	l.Ask("n1", "set", "web", "--engine", "kvm")
	l.Ask("n1", "start", "web")
	var vm client.VMInfo
	hasBackup := func(host, without string) {
		l.UntilEvery("a protected backup", lab.BootTime, 2*time.Second, func() bool { // a command is expensive in the test bed
			vm = l.VM(host, "web")
			t.Logf("%s: %s %s", time.Now().Format(time.TimeOnly), vm.Status, vm.Detail)
			return vm.Backup != nil && vm.Backup.State == cluster.Protected.String() && vm.Primary.Node != without
		})
	}
	hasBackup("n1", "")
	primary, backup := vm.Primary.Node, vm.Backup.Node
	l.Confined(primary, "web")
	for why, refused := range map[string][]string{"KVM": {"record", "web", "--out", l.Path("web.log")}, "while the VM is off": {"set", "web", "--engine", "jit"}} {
		if _, diag, code := l.Try(primary, refused...); code != 1 || !strings.Contains(diag, why) {
			t.Errorf("tandem %v: exit code %d: %s", refused, code, diag)
		}
	}
	db := l.Database()
	if _, err := db.Swap("key", "before"); err != nil {
		l.Fatalf("%v", err)
	}
	t.Log("the database answers")
	l.Crash(primary)
	if v, err := db.Swap("key", "after"); v != "before" || err != nil {
		l.Fatalf("the value on the same connection is %q, %v", v, err)
	}
	t.Log("the connection has survived")
	hasBackup(backup, primary)
}

// tandem bench has a figure for each engine and load. In the test bed they mean nothing.
func TestKVMBench(t *testing.T) {
	tier.Trial(t)
	bed := lab.NewKVMHost(t)
	guest, err := engines.Guest.Make(t.Context(), lab.Binary(t), image.NewProgress(os.Stderr))
	if err != nil {
		t.Fatal(err)
	}
	bed.CountInstructions() // in real time, the guest is too slow for the timeouts of the benchmark's 64 clients
	if bed.Image(guest.Image.Dir); !bed.HasKVM() {
		return
	}
	out, diag, code := lab.Tandem(t, "bench", "--engine", "kvm", "--duration", "10ms", "--format", "json")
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
