// SPDX-License-Identifier: Apache-2.0

//go:build e2e

package e2e

import (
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

	"tandem/bench/stage"
	"tandem/host/child"
	"tandem/host/control"
	"tandem/image"
)

// kvmTroop is Redis on two vCPUs of KVM, and a client that writes to it on one connection.
type kvmTroop struct {
	*troop
	client  *writer
	cloning *atomic.Bool
}

// newKVMTroop allows for the test bed, in which everything takes about 30 times as long as on real processors.
func newKVMTroop(t *testing.T, replicated bool, flags ...string) kvmTroop {
	t.Helper()
	img, err := image.Open(guestFor(t, image.AMD64))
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

// end stops the client, and reads every key again.
func (p kvmTroop) end() {
	p.t.Helper()
	acked, err := p.client.end()
	p.must(err)
	p.failed = func() error { return nil }
	p.t.Logf("%d acknowledged writes, none lost, one connection", acked)
}

// A guest with two vCPUs gets a backup while a client writes, and loses its primary. The client notices nothing.
func TestKVMFailover(t *testing.T) {
	t.Parallel()
	if !newTestBed(t).hasKVM() {
		return
	}
	p := newKVMTroop(t, false)
	primary, _ := p.grow(2)
	p.goesOn()
	if st, err := primary.Status(); err != nil || st.Checkpoints == nil || st.Checkpoints.Count == 0 {
		t.Fatalf("the status has no checkpoints: %+v, %v", st, err)
	}
	primary.Kill()
	p.settled()
	p.goesOn()
	p.end()
}

func skipTrial(t *testing.T) {
	t.Helper()
	if os.Getenv("TANDEM_CHAOS") == "" {
		t.Skip("a long trial: see make help")
	}
}

// The primary is killed at random moments. The copies compare all of their memory, and in the end their disks are equal.
func TestKVMChaos(t *testing.T) {
	skipTrial(t)
	if !newTestBed(t).hasKVM() {
		return
	}
	p := newKVMTroop(t, true, "--compare-memory", "5s")
	for n := range rounds(1) {
		primary, _ := p.grow(2)
		p.goesOn()
		time.Sleep(rand.N(6 * time.Second))
		_, st := p.settled()
		if len(p.copies) != 2 || st.Failovers != min(1, uint64(n)) {
			t.Fatalf("a copy has ended by itself%s", p.s.Diagnostics())
		}
		primary.Kill()
		p.settled()
		p.goesOn()
		t.Logf("round %d: %d checkpoints; the client waited %v at most; %d writes", n, st.Checkpoints.Count, p.client.gap().Round(time.Millisecond), p.done())
	}
	primary, _ := p.grow(2)
	p.end()
	last := slices.Clone(p.copies)
	p.must(control.NewClient(primary.Control()).Shutdown())
	p.must(child.Until(t.Context(), patience, "the guest's poweroff ends both copies", func() bool { return last[0].Ended() && last[1].Ended() }))
	disk := func(c *stage.Copy) string { return filepath.Join(p.s.Dir, c.Name+".raw") }
	if out, err := exec.CommandContext(t.Context(), "cmp", disk(last[0]), disk(last[1])).CombinedOutput(); err != nil {
		t.Fatalf("the disks differ: %v: %s", err, out)
	}
}

// A VM with two backups is moved, loses its primary, and is resumed from the snapshot that a backup took.
func TestKVMMoves(t *testing.T) {
	skipTrial(t)
	if !newTestBed(t).hasKVM() {
		return
	}
	p := newKVMTroop(t, false, "--max-delay", "20ms")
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
	if _, diag, code := tandem(t, "replica", "ctl", primary.Control(), "snapshot"); code != 0 {
		t.Fatalf("exit code %d: %s", code, diag)
	}
	var snapshot string
	p.await("a snapshot", func() bool {
		for _, c := range p.copies {
			if st, err := c.Status(); err == nil && st.Snapshot != nil && st.Snapshot.Name != "" {
				snapshot = filepath.Join(p.s.Snapshots(siegeVM), st.Snapshot.Name)
			}
		}
		return snapshot != ""
	})
	p.end()
	for _, c := range p.copies {
		c.Kill()
	}
	ports, err := child.FreeAddrs(1)
	p.must(err)
	start(t, "run", "--snapshot", snapshot, "--disk", filepath.Join(t.TempDir(), "disk"), "--forward", fmt.Sprint(ports[0], ":", redisPort))
	if v, err := database(t, ports[0]).swap("w1", "x"); err != nil || !strings.HasPrefix(v, "v") {
		t.Errorf("the resumed guest has the value %q, %v", v, err)
	}
}

// Linux boots in each way, with all its vCPUs and its memory above 4 GiB. It reboots and powers off.
func TestKVMBoots(t *testing.T) {
	skipTrial(t)
	for firmware, build := range map[string]func(*testing.T, string) string{"none": nil, "uefi": systemdBootDisk, "bios": biosLinuxDisk} {
		t.Run(firmware, func(t *testing.T) {
			bed, root := newTestBed(t), guestFor(t, image.AMD64)
			args := []string{root, "--append", "quiet"}
			if build != nil {
				bed.firmware(firmware)
				args = []string{"--firmware", firmware, "--disk", bed.file("boot.raw", func() string { return build(t, root) }), "--disk", image.DiskPath(root)}
			}
			if !bed.hasKVM() {
				return
			}
			c := start(t, append([]string{"run", "--engine", "kvm", "--cpus", "2", "--memory", "5G", "--confine", "on"}, args...)...)
			c.expect(ready)
			c.ask(`echo $(nproc) $(awk '/MemTotal/ {print int($2/2^20+.5)}' /proc/meminfo)G`, "2 5G")
			c.typeLine("reboot -f")
			c.expect(ready)
			if code := c.powerOff(); code != 0 {
				t.Errorf("exit code %d after poweroff", code)
			}
		})
	}
}

func TestKVMScreen(t *testing.T) {
	skipTrial(t)
	bed := newTestBed(t)
	if bed.firmware("bios"); bed.hasKVM() {
		typesOnScreen(t, "--engine", "kvm")
	}
}
