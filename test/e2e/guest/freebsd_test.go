// SPDX-License-Identifier: Apache-2.0

//go:build e2e

package guest

import (
	"bytes"
	"crypto/rand"
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"tandem/internal/base/child"
	"tandem/internal/base/tier"
	"tandem/test/lab"
)

func runFreeBSD(t *testing.T, firmware, root string, flags ...string) bsdInit {
	t.Helper()
	return awaitBSDInit(lab.Start(t, append([]string{"run", "--firmware", firmware, "--memory", "1G", "--disk", freeBSDBootDisk(t), "--disk", root}, flags...)...))
}

// echoes sends random bytes on a connection, expects them back, and returns them.
func echoes(t *testing.T, conn net.Conn, size int) []byte {
	t.Helper()
	sent, got := make([]byte, size), make([]byte, size)
	rand.Read(sent)
	_ = conn.SetDeadline(time.Now().Add(3 * time.Minute))
	go func() { _, _ = conn.Write(sent) }() // a failure shows in what is read
	if _, err := io.ReadFull(conn, got); err != nil || !bytes.Equal(got, sent) {
		t.Fatalf("the echo is wrong or missing: %v", err)
	}
	return sent
}

// FreeBSD boots through both firmwares, uses each kind of disk and card, and powers off. The boot through BIOS replays on the interpreter.
func TestFreeBSDBoots(t *testing.T) {
	freeBSDBootDisk(t)
	root, log := freeBSDRootDisk(t), filepath.Join(t.TempDir(), "boot.log")
	for firmware, card := range map[string]struct{ model, name string }{"uefi": {"e1000e", "em0"}, "bios": {"virtio", "vtnet0"}} {
		address := lab.Must(child.FreeAddrs(1))[0]
		flags := []string{"--cpus", "2", "--network", "user,model=" + card.model, "--forward", address + ":7",
			"--disk", lab.EmptyDisk(t, 8<<20), "--disk", lab.EmptyDisk(t, 8<<20) + ",bus=nvme", "--disk", lab.EmptyDisk(t, 8<<20) + ",bus=sata"}
		if firmware == "bios" {
			flags = append(flags, "--record", log)
		}
		bsd := runFreeBSD(t, firmware, root, flags...)
		for _, command := range []string{"verify /dev/vtbd2", "verify /dev/nda0", "verify /dev/ada0", "address " + card.name + " 10.77.0.2/24", "serve"} {
			bsd.do(command)
		}
		conn := lab.Must(net.Dial("tcp", address))
		echoes(t, conn, 1<<20)
		_ = conn.Close()
		bsd.powerOff()
		if strings.Contains(bsd.Seen.String(), "MSR 0x") {
			t.Errorf("an MSR is missing:\n%s", bsd.Seen.String())
		}
	}
	replays(t, log, "--engine", "interpreter")
}

// The clock is right after a pause of several wraps, with each narrow counter, in an idle guest and in a busy one.
func TestFreeBSDClock(t *testing.T) {
	freeBSDBootDisk(t)
	bsd := runFreeBSD(t, "bios", freeBSDRootDisk(t), "--cpus", "2")
	for _, state := range []string{"idle", "busy"} {
		for _, counter := range []string{"TSC", "kvmclock", "ACPI-fast"} {
			bsd.do("sysctl kern.timecounter.hardware " + counter)
			time.Sleep(time.Second)
			_ = bsd.Cmd.Process.Signal(syscall.SIGSTOP) // a process that has ended gives no date
			time.Sleep(10 * time.Second)
			_ = bsd.Cmd.Process.Signal(syscall.SIGCONT)
			bsd.hasRightDate(state + " with " + counter)
		}
		bsd.do("spin")
	}
}

// FreeBSD is a firewall between the LAN and a VLAN. A connection to it and one through it survive power cuts, and so does what it has written.
// After a resume its clock is right.
//
//	w 10.99.0.13 ── LAN ── 10.99.0.50 pf 10.20.0.1 ── VLAN 20 ── 10.20.0.2 far
func TestFreeBSDCluster(t *testing.T) {
	boot, img := freeBSDBootDisk(t), filepath.Join(t.TempDir(), "image")
	_, diag, code := lab.Tandem(t, "image", "import", boot, img, "--disk", freeBSDRootDisk(t), "--disk", lab.EmptyDisk(t, 8<<20))
	if t.Log(diag); code != 0 {
		t.FailNow()
	}
	c := lab.NewTwoServers(t, lab.LANNetwork)
	c.JoinVLAN20("far", "10.20.0.2/24", func([]byte) {})
	c.IP("-n", c.NS("far"), "route", "add", "default", "via", "10.20.0.1")
	c.IP("-n", c.NS("w"), "route", "add", "10.20.0.0/24", "via", lab.LANGuest)
	serveEcho(c, "far", "10.20.0.2:7")
	c.Ask("a", "create", "fw", "--image", img, "--memory", "512M", "--timeout", "1s", "--ft", "--start", "--disk", "replicated", "--disk", "replicated",
		"--disk", "replicated", "--network", lab.LANNetwork, "--network", "tap:db1,bridge=br0,vlan=20,model=e1000e")
	c.Protected("fw")
	bsd := awaitBSDInit(c.Console("w", "fw"))
	for _, command := range []string{"no-offloads vtnet0", "address vtnet0 " + lab.LANGuest + "/24", "address em0 10.20.0.1/24",
		"sysctl net.inet.ip.forwarding 1", "firewall em0", "serve /dev/vtbd2"} {
		bsd.do(command)
	}
	through, direct := connect(c, "w", "10.20.0.2:7"), connect(c, "w", lab.LANGuest+":7")
	if conn, err := c.DialFrom("far", "10.20.0.1:7"); err == nil { // pf may answer a SYN with a cookie before it applies its rules
		defer conn.Close()
		_ = conn.SetDeadline(time.Now().Add(3 * time.Second))
		_, _ = conn.Write(make([]byte, 512)) // a failure shows in what is read
		if n, _ := conn.Read(make([]byte, 512)); n > 0 {
			t.Fatal("pf lets a connection in from outside")
		}
	}
	var written []byte
	talk := func() {
		echoes(t, through, 256<<10)
		written = append(written, echoes(t, direct, 64<<10)...)
	}
	cuts := tier.Rounds(3)
	for range cuts {
		primary := c.Protected("fw").Primary.Node
		talk()
		c.CutPower(primary)
		talk()
		c.ClearAway(primary)
		c.PowerOn(primary)
	}
	c.Protected("fw")
	var snapshot struct{ Name string }
	c.Must(json.Unmarshal([]byte(c.Ask("a", "snapshot", "create", "fw", "--format", "json")), &snapshot))
	time.Sleep(20 * time.Second)
	c.Ask("a", "snapshot", "restore", "fw", snapshot.Name, "--resume", "--yes")
	c.Protected("fw")
	bsdInit{c.Console("w", "fw")}.hasRightDate("after a resume")
	connect(c, "w", lab.LANGuest+":7") // after a boot, nothing would listen
	c.SameDisks("fw")
	for _, f := range c.Disks("a") {
		if f.Host == "a" && f.Slot != nil && *f.Slot == 2 && bytes.HasPrefix(lab.Must(os.ReadFile(f.Path)), written) {
			lab.Report(t, "As a firewall in a cluster, it kept both connections and all writes through %d power cuts, and its clock was right after a resume.", cuts)
			return
		}
	}
	t.Error("the disk lacks acknowledged writes")
}

// serveEcho answers one connection to an address of a host.
func serveEcho(l *lab.Lab, host, address string) {
	var ln net.Listener
	l.Must(l.Inside(host, func() (err error) { ln, err = net.Listen("tcp", address); return err }))
	l.T.Cleanup(func() { _ = ln.Close() })
	go func() {
		if conn, err := ln.Accept(); err == nil {
			defer conn.Close()
			_, _ = io.Copy(conn, conn)
		}
	}()
}

// connect waits until a host can connect to an address.
func connect(l *lab.Lab, host, address string) (conn net.Conn) {
	l.T.Helper()
	l.Until("a connection to "+address, time.Minute, func() bool {
		var err error
		conn, err = l.DialFrom(host, address)
		return err == nil
	})
	l.T.Cleanup(func() { _ = conn.Close() })
	return conn
}

// The short tests of three of Go's packages end as they do under QEMU's emulation. Some fail in both. The guest has no shell or Go toolchain.
func TestFreeBSDGoTests(t *testing.T) {
	boot, packages := freeBSDBootDisk(t), []string{"os", "net", "runtime"}
	root := freeBSDRootDisk(t, packages...)
	ours := runFreeBSD(t, "bios", root, "--cpus", "2", "--memory", "6G", "--network", "none")
	qemu := awaitBSDInit(lab.StartCommand(t, exec.Command("qemu-system-x86_64", "-accel", "tcg,thread=single", "-cpu", "max", "-smp", "2", "-m", "6G", "-nic", "none",
		"-display", "none", "-serial", "stdio", "-drive", "if=virtio,format=raw,file="+boot, "-drive", "if=virtio,format=raw,snapshot=on,file.locking=off,file="+root)))
	count := map[string]int{}
	for _, name := range packages {
		ours.TypeLine("test " + name)
		qemu.TypeLine("test " + name)
		got, want := ours.testOutcomes(name), qemu.testOutcomes(name)
		if len(got) == 0 || len(got) != len(want) {
			t.Errorf("%s: %d tests have ended, and %d under QEMU", name, len(got), len(want))
		}
		for _, test := range slices.Sorted(maps.Keys(want)) {
			if count[got[test]]++; got[test] != want[test] {
				t.Errorf("%s.%s: %s, and %s under QEMU", name, test, got[test], want[test])
			}
		}
	}
	lab.Report(t, "Of Go's tests of os, net and runtime, %d passed, %d failed and %d were skipped, each as under QEMU.", count["PASS"], count["FAIL"], count["SKIP"])
}

// FreeBSD boots on KVM through both firmwares, uses a disk, and powers off. docs/internals/extending.md says what its BIOS loader needs in QEMU.
func TestKVMFreeBSD(t *testing.T) {
	tier.Trial(t)
	for _, firmware := range []string{"bios", "uefi"} {
		t.Run(firmware, func(t *testing.T) {
			bed := lab.NewKVMHost(t)
			boot := bed.File("boot.raw", func() string { return freeBSDBootDisk(t) })
			root := bed.File("root.iso", func() string { return freeBSDRootDisk(t) })
			bed.Firmware(firmware)
			bed.CountInstructions()
			if !bed.HasKVM() {
				return
			}
			cpus := strconv.Itoa(min(runtime.NumCPU(), 2)) // FreeBSD's vCPUs spin for each other
			bsd := awaitBSDInit(lab.Start(t, "run", "--engine", "kvm", "--firmware", firmware, "--cpus", cpus, "--memory", "384M",
				"--disk", boot, "--disk", root, "--disk", lab.EmptyDisk(t, 8<<20)))
			bsd.do("verify /dev/vtbd2")
			bsd.powerOff()
		})
	}
}

// TestMeasureFreeBSD runs the same Go server on FreeBSD and on Linux, in turns.
func TestMeasureFreeBSD(t *testing.T) {
	freeBSDBootDisk(t)
	addresses, program := lab.Must(child.FreeAddrs(2)), filepath.Join(t.TempDir(), "bsdinit")
	runProgram(t, goFor("linux", "build", "-o", program, "./testdata/bsdinit"))
	size := lab.Must(os.Stat(program)).Size()
	runProgram(t, exec.Command("truncate", "-s", "%1M", program))
	bsd := runFreeBSD(t, "bios", freeBSDRootDisk(t), "--forward", addresses[0]+":80")
	bsd.do("address vtnet0 10.77.0.2/24")
	linux := lab.Start(t, "run", lab.Guest(t), "--memory", "1G", "--disk", program, "--forward", addresses[1]+":80")
	linux.Expect(lab.Ready)
	linux.Ask("until ip route | grep -q default; do sleep 1; done; echo up=$?", "up=0")
	linux.TypeLine(fmt.Sprintf("head -c %d /dev/vdb >/run/s; cp /run/s /s; chmod +x /s; /s", size))
	guests := []bsdInit{bsd, awaitBSDInit(linux)}
	var trips, requests [2][]float64
	for round := range 8 {
		for i, g := range guests {
			if round == 0 {
				g.do("serve")
			}
			trips[i] = append(trips[i], float64(g.number("loopback"))/1000)
			requests[i] = append(requests[i], requestRate(t, addresses[i]))
		}
	}
	const warm = 3 // rounds in which the JIT translates
	lab.Report(t, "A round trip on the loopback took %.0f µs on FreeBSD and %.0f µs on Linux. They answered %.0f and %.0f HTTP requests per second.",
		lab.Middle(trips[0][warm:]), lab.Middle(trips[1][warm:]), lab.Middle(requests[0][warm:]), lab.Middle(requests[1][warm:]))
}

// requestRate is how many requests of one client a web server answers in a second.
func requestRate(t *testing.T, address string) float64 {
	t.Helper()
	began, n := time.Now(), 0
	for ; time.Since(began) < 2*time.Second; n++ {
		answer := lab.Must(http.Get("http://" + address))
		lab.Must(io.Copy(io.Discard, answer.Body))
		_ = answer.Body.Close()
	}
	return float64(n) / time.Since(began).Seconds()
}
