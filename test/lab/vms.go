// SPDX-License-Identifier: Apache-2.0

package lab

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"tandem/client"
	"tandem/internal/base/sparse"
	"tandem/internal/base/tier"
	"tandem/internal/cli/stage"
	"tandem/internal/host/control"
	"tandem/internal/image"
)

// This file has what a lab of two servers and a witness does with its VMs.

// Create makes a VM with the first disk replicated. The timeout is for a busy test machine.
func (l *Lab) Create(vm, img string, more ...string) {
	l.T.Helper()
	timeout := "1s"
	if tier.IsTrial() {
		timeout = "300ms" // the default: these runs have the machine to themselves
	}
	if l.Network == LANNetwork && !slices.Contains(more, "--append") { // a guest that lacks its address after a boot is down
		more = append(more, "--append", "tandem.ip="+LANGuest+"/24")
	}
	l.Ask("a", append([]string{"create", vm, "--image", img, "--memory", "256M", "--timeout", timeout, "--ft", "--start", "--network", l.Network}, more...)...)
}

// Protected waits until a VM is protected and both servers have reported current disks.
func (l *Lab) Protected(vm string) (v client.VMInfo) {
	l.T.Helper()
	l.Until(vm+" is protected", 3*time.Minute, func() bool {
		v = l.VM("w", vm)
		return v.Protected && !slices.ContainsFunc(v.DiskCopies, func(d client.DiskCopy) bool { return d.State != client.DiskCurrent })
	})
	return v
}

// Login waits until a guest has booted again and has a shell, and gives it the address LANGuest.
func (l *Lab) Login(host, vm string) *Console {
	l.T.Helper()
	l.Until(vm+" runs", 3*time.Minute, func() bool {
		v := l.VM(host, vm)
		return v.Primary != nil && v.Primary.State == "running" && l.IsRunning(v.Primary.Node, vm)
	})
	con := l.Console(host, vm)
	con.Expect(Ready)
	if l.Network != "none" {
		con.Ask("ip addr replace "+LANGuest+"/24 dev eth0; echo address=$?", "address=0")
	}
	return con
}

// IsRunning reports whether a host has a copy of a VM that answers. For some seconds after a power
// cut the records still show the copies of before.
func (l *Lab) IsRunning(host, vm string) bool {
	status, err := control.NewClient(l.Path(host, "run", "vms", vm, "control.sock")).Status()
	return err == nil && status.Role == "primary"
}

func (l *Lab) Disks(host string) (files []client.ReplicatedFile) {
	l.T.Helper()
	l.Must(json.Unmarshal([]byte(l.Ask(host, "disk", "list", "--format", "json")), &files))
	return files
}

// SameDisks shuts a VM down and checks that both servers' files are equal, byte for byte.
func (l *Lab) SameDisks(vm string) {
	l.T.Helper()
	l.Protected(vm)
	l.Ask("a", "shutdown", vm, "--timeout", "5m")
	l.Until("both copies have ended", time.Minute, func() bool { v := l.VM("a", vm); return v.Backup == nil || v.Backup.State == "powered off" })
	compared := 0
	for _, f := range l.Disks("a") {
		if f.VM == vm && f.Host == "a" && f.Slot != nil {
			l.Must(CompareDisks(f.Path, l.Path("b", "state", "disks", vm, filepath.Base(f.Path))))
			compared++
		}
	}
	if compared == 0 {
		l.Fatalf("%s has no replicated disk on a", vm)
	}
}

// CompareDisks checks that two files are equal. It does not read what is a hole in both.
func CompareDisks(pathA, pathB string) error {
	a, b := Must(os.Open(pathA)), Must(os.Open(pathB))
	defer func() { _, _ = a.Close(), b.Close() }()
	size, sizeB := uint64(Must(a.Stat()).Size()), uint64(Must(b.Stat()).Size())
	if size != sizeB {
		return fmt.Errorf("%s has %d bytes, and %s has %d", pathA, size, pathB, sizeB)
	}
	inA, inB := make([]byte, 1<<20), make([]byte, 1<<20)
	for at := uint64(0); at < size; at = min(sparse.Start(a, at, size), sparse.Start(b, at, size)) {
		n := min(uint64(len(inA)), size-at)
		Must(a.ReadAt(inA[:n], int64(at)))
		Must(b.ReadAt(inB[:n], int64(at)))
		if !bytes.Equal(inA[:n], inB[:n]) {
			return fmt.Errorf("%s and %s differ in the %d bytes from %d on", pathA, pathB, n, at)
		}
		at += n
	}
	return nil
}

func OtherServer(host string) string { return Elsewhere(host, ThreeMachines[:2]) }

// VM returns what tandem info shows. Tests poll it, so it starts no process.
func (l *Lab) VM(host, name string) (v client.VMInfo) {
	daemon, _ := l.clients.LoadOrStore(host, client.NewClient(l.Path(host, "run")))
	ctx, cancel := context.WithTimeout(l.T.Context(), 30*time.Second)
	defer cancel()
	v, _, _ = daemon.(*client.Client).VMOrCopy(ctx, name)
	return v
}

// BootTime is how long a guest may take on a busy host.
const BootTime = 15 * time.Minute

// Log is what a process wrote.
func (l *Lab) Log(name string) string {
	b, _ := os.ReadFile(l.Path(name + ".log"))
	return string(b)
}

// Live is when the copy on a host went live last.
func (l *Lab) Live(host, vm string) time.Time {
	l.T.Helper()
	return l.Last(host, vm, "its going live", func(e control.Record) bool { return e.Kind == "live" })
}

// Last is when the copy on a host reported something last.
func (l *Lab) Last(host, vm, what string, is func(control.Record) bool) time.Time {
	l.T.Helper()
	var r control.Record
	Eventually(time.Minute, 50*time.Millisecond, func() bool { // the cluster knows of a claim before the copy has gone live
		b, _ := os.ReadFile(l.Path(host, "run", "vms", vm, "events.jsonl"))
		for line := range bytes.Lines(b) {
			var next control.Record
			if json.Unmarshal(line, &next) == nil && is(next) {
				r = next
			}
		}
		return !r.Time.IsZero()
	})
	if r.Time.IsZero() {
		l.Fatalf("the copy of %s on %s never told of %s", vm, host, what)
	}
	return r.Time
}

// Roles of the machines, at the moment of a fault.
const (
	AsPrimary = "primary"
	AsBackup  = "backup"
	AsWitness = "witness"
)

// Measured prepares a guest, if measurements are asked for.
func Measured(t *testing.T, recipe stage.Recipe) (dir string) {
	t.Helper()
	tier.Trial(t)
	return Prepared(t, recipe)
}

// Prepared returns a copy of the image that a recipe makes.
func Prepared(t *testing.T, recipe stage.Recipe) (dir string) {
	t.Helper()
	recipe.Arch = image.DefaultArch()
	g, err := recipe.Make(t.Context(), Binary(t), nil)
	if err != nil {
		t.Fatal(err)
	}
	return CopyImage(t, g.Image.Dir)
}

// ProtectedOn waits until a host says that a VM is protected, and returns the host of its primary.
func (l *Lab) ProtectedOn(host, vm string) (primary string) {
	l.T.Helper()
	l.Until(vm+" is protected", BootTime, func() bool {
		v := l.VM(host, vm)
		if v.Protected {
			primary = v.Primary.Node
		}
		return v.Protected
	})
	return primary
}

// ConsolesHave reports whether a VM has printed a text on any host.
func (l *Lab) ConsolesHave(vm, text string) bool {
	logs, _ := filepath.Glob(l.Path("*", "state", "console", vm+".log"))
	for _, name := range logs {
		if b, _ := os.ReadFile(name); bytes.Contains(b, []byte(text)) {
			return true
		}
	}
	return false
}
