// SPDX-License-Identifier: Apache-2.0

//go:build e2e

package failover

import (
	"os"
	"path/filepath"
	"slices"
	"syscall"
	"testing"
	"time"

	"tandem/client"
	"tandem/internal/cluster"
	"tandem/internal/cluster/condition"
	"tandem/test/lab"
)

// stall is how long a store does not answer.
const stall = 5 * time.Second

// The store stalls, disappears and is full, and each time the primary is killed meanwhile.
// The backup goes on when it has the disk, with every acknowledged write, on the client's
// one connection; a full disk pauses the VM until it has space, and can be fenced still.
func TestStoreTrouble(t *testing.T) {
	t.Parallel()
	img := lab.Guest(t)
	l, _ := lab.NewCluster(t, img, "n1", "n2", "n3")
	small := l.Path("small")
	if err := os.Mkdir(small, 0o755); err != nil {
		t.Fatal(err)
	}
	if err := syscall.Mount("tmpfs", small, "tmpfs", 0, "size=16m"); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { syscall.Unmount(small, syscall.MNT_DETACH) })
	full := filepath.Join(small, "full.raw")
	if err := os.WriteFile(full, nil, 0o600); err != nil {
		t.Fatal(err)
	}
	if err := os.Truncate(full, 1<<30); err != nil {
		t.Fatal(err)
	}
	l.Start(lab.World, "store", "--listen", "10.99.0.1:10810", "--export", "full="+full)
	l.Until("the second store", time.Minute, func() bool {
		c, err := l.Dial("10.99.0.1:10810")
		if err == nil {
			c.Close()
		}
		return err == nil
	})
	l.Ask("n1", "create", "web", "--image", img, "--memory", "256M", "--ft", "--start", "--network", "switch:10.99.0.1:7077",
		"--disk", "nbd://10.99.0.1:10809/web", "--disk", "nbd://10.99.0.1:10810/full")
	w := lab.StartCalm(l.Database())
	protected := func(epoch uint64) (v client.VMInfo) {
		t.Helper()
		l.Until("protected", 3*time.Minute, func() bool { v = l.VM("n1", "web"); return v.Protected && v.Epoch >= epoch })
		return v
	}

	v := protected(1)
	for _, c := range []struct {
		name       string
		begin, end func()
	}{
		{"stalls", func() { _ = l.Store.Process.Signal(syscall.SIGSTOP) }, func() { _ = l.Store.Process.Signal(syscall.SIGCONT) }},
		{"disappears", func() { _ = l.Store.Process.Kill() }, func() { l.Serve(img) }},
	} {
		w.Gap()
		c.begin()
		_ = syscall.Kill(l.PID(v.Primary.Node, "web"), syscall.SIGKILL)
		time.Sleep(stall)
		c.end()
		v = protected(v.Epoch + 1)
		t.Logf("the store %s for %v and the primary is killed: the client waited %v, epoch %d", c.name, stall, w.Gap().Round(time.Millisecond), v.Epoch)
	}

	fill := l.Console(v.Primary.Node, "web")
	fill.TypeLine("dd if=/dev/urandom of=/dev/vdb bs=1M count=30 oflag=direct; filled=$?")
	paused := func(epoch uint64) {
		t.Helper()
		l.Until("the pause", 3*time.Minute, func() bool {
			v = l.VM("n1", "web")
			return v.Epoch >= epoch && len(v.Backups()) > 0 && v.Backups()[0].State == cluster.Protected.String() &&
				slices.ContainsFunc(v.Conditions, func(c client.Condition) bool { return c.Kind == condition.DiskFull })
		})
	}
	paused(v.Epoch)
	_ = fill.Cmd.Process.Kill()
	w.Gap()
	_ = syscall.Kill(l.PID(v.Primary.Node, "web"), syscall.SIGKILL)
	paused(v.Epoch + 1)
	if err := syscall.Mount("tmpfs", small, "tmpfs", syscall.MS_REMOUNT, "size=64m"); err != nil {
		t.Fatal(err)
	}
	v = protected(v.Epoch)
	t.Logf("a disk is full and the primary is killed: the client waited %v, epoch %d", w.Gap().Round(time.Millisecond), v.Epoch)
	after := l.Console(v.Primary.Node, "web")
	after.Ask("echo writes=$filled", "writes=0")
	_ = after.Cmd.Process.Kill()

	acked, err := w.End()
	if err != nil {
		l.Fatalf("%v", err)
	}
	t.Logf("%d acknowledged writes, none lost, one connection", acked)
}
