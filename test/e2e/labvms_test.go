// SPDX-License-Identifier: Apache-2.0

//go:build e2e

package e2e

import (
	"bytes"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"tandem/client"
	"tandem/internal/base/tier"
	"tandem/internal/host/control"
	"tandem/internal/image"
)

// This file has what a lab of two servers and a witness does with its VMs.

// create makes a VM with the first disk replicated. The timeout is for a busy test machine.
func (l *lab) create(vm, img string, more ...string) {
	l.t.Helper()
	timeout := "1s"
	if tier.IsTrial() {
		timeout = "300ms" // the default: these runs have the machine to themselves
	}
	if l.network == lanNetwork && !slices.Contains(more, "--append") { // a guest that lacks its address after a boot is down
		more = append(more, "--append", "tandem.ip="+lanGuest+"/24")
	}
	l.ask("a", append([]string{"create", vm, "--image", img, "--memory", "256M", "--timeout", timeout, "--ft", "--start", "--network", l.network}, more...)...)
}

// protected waits until a VM is protected and both servers have reported current disks.
func (l *lab) protected(vm string) (v client.VMInfo) {
	l.t.Helper()
	l.until(vm+" is protected", 3*time.Minute, func() bool {
		v = l.vm("w", vm)
		return v.Protected && !slices.ContainsFunc(v.DiskCopies, func(d client.DiskCopy) bool { return d.State != client.DiskCurrent })
	})
	return v
}

// login waits until a guest has booted again and has a shell, and gives it the address lanGuest.
func (l *lab) login(host, vm string) *console {
	l.t.Helper()
	l.until(vm+" runs", 3*time.Minute, func() bool {
		v := l.vm(host, vm)
		return v.Primary != nil && v.Primary.State == "running" && l.isRunning(v.Primary.Node, vm)
	})
	con := l.console(host, vm)
	con.expect(ready)
	if l.network != "none" {
		con.ask("ip addr replace "+lanGuest+"/24 dev eth0; echo address=$?", "address=0")
	}
	return con
}

// isRunning reports whether a host has a copy of a VM that answers. For some seconds after a power
// cut the records still show the copies of before.
func (l *lab) isRunning(host, vm string) bool {
	status, err := control.NewClient(l.path(host, "run", "vms", vm, "control.sock")).Status()
	return err == nil && status.Role == "primary"
}

func (l *lab) disks(host string) (files []client.ReplicatedFile) {
	l.t.Helper()
	l.must(json.Unmarshal([]byte(l.ask(host, "disk", "list", "--format", "json")), &files))
	return files
}

// sameDisks shuts a VM down and checks that both servers' files are equal, byte for byte.
func (l *lab) sameDisks(vm string) {
	l.t.Helper()
	l.protected(vm)
	l.ask("a", "shutdown", vm, "--timeout", "5m")
	l.until("both copies have ended", time.Minute, func() bool { v := l.vm("a", vm); return v.Backup == nil || v.Backup.State == "powered off" })
	compared := 0
	for _, f := range l.disks("a") {
		if f.VM == vm && f.Host == "a" && f.Slot != nil {
			l.must(compareDisks(f.Path, l.path("b", "state", "disks", vm, filepath.Base(f.Path))))
			compared++
		}
	}
	if compared == 0 {
		l.fatalf("%s has no replicated disk on a", vm)
	}
}

// compareDisks checks that two files are equal. It does not read what is a hole in both.
func compareDisks(pathA, pathB string) error {
	a, b := must(os.Open(pathA)), must(os.Open(pathB))
	defer func() { _, _ = a.Close(), b.Close() }()
	size, sizeB := uint64(must(a.Stat()).Size()), uint64(must(b.Stat()).Size())
	if size != sizeB {
		return fmt.Errorf("%s has %d bytes, and %s has %d", pathA, size, pathB, sizeB)
	}
	inA, inB := make([]byte, 1<<20), make([]byte, 1<<20)
	for at := uint64(0); at < size; at = min(image.NextData(a, at, size), image.NextData(b, at, size)) {
		n := min(uint64(len(inA)), size-at)
		must(a.ReadAt(inA[:n], int64(at)))
		must(b.ReadAt(inB[:n], int64(at)))
		if !bytes.Equal(inA[:n], inB[:n]) {
			return fmt.Errorf("%s and %s differ in the %d bytes from %d on", pathA, pathB, n, at)
		}
		at += n
	}
	return nil
}

// One byte that differs is found, also where the other file has a hole.
func TestCompareDisks(t *testing.T) {
	const size = 8 << 20
	disk := func(ones ...int64) string {
		f := must(os.Create(filepath.Join(t.TempDir(), "disk")))
		defer f.Close()
		must(f.WriteAt([]byte{0}, size-1))
		for _, at := range ones {
			must(f.WriteAt([]byte{1}, at))
		}
		return f.Name()
	}
	for _, at := range []int64{0, 5<<20 + 1, size - 1} {
		same, holeInB, holeInA := compareDisks(disk(at), disk(at)), compareDisks(disk(at), disk()), compareDisks(disk(), disk(at))
		if same != nil || holeInA == nil || holeInB == nil {
			t.Errorf("a byte at %d: in both %v, only in the first %v, only in the second %v", at, same, holeInB, holeInA)
		}
	}
}

// refused checks that a command fails and says all of some things.
func (l *lab) refused(host, command string, says ...string) {
	l.t.Helper()
	_, diag, code := l.try(host, strings.Fields(command)...)
	for _, text := range says {
		if code == 0 || !strings.Contains(diag, text) {
			l.fatalf("tandem %s: exit %d, want a refusal with %q: %s", command, code, text, diag)
		}
	}
}

func otherServer(host string) string { return elsewhere(host, threeMachines[:2]) }
