//go:build e2e

// SPDX-License-Identifier: Apache-2.0

package e2e

import (
	"os"
	"path/filepath"
	"syscall"
	"testing"
	"time"

	"tandem/client"
)

// stall is how long a store does not answer.
const stall = 5 * time.Second

// The store stalls, disappears and is full, and each time the primary is killed meanwhile.
// The backup goes on when it has the disk, with every acknowledged write, on the client's
// one connection; a full disk is the guest's to deal with, and can be fenced still.
func TestStoreTrouble(t *testing.T) {
	t.Parallel()
	img := guest(t)
	l, _ := newCluster(t, img, "n1", "n2", "n3")
	small := l.path("small")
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
	l.start(labWorld, "store", "--listen", "10.99.0.1:10810", "--export", "full="+full)
	l.until("the second store", time.Minute, func() bool {
		c, err := l.dial("10.99.0.1:10810")
		if err == nil {
			c.Close()
		}
		return err == nil
	})
	l.ask("n1", "create", "web", "--image", img, "--memory", "256M", "--ft", "--start", "--network", "switch:10.99.0.1:7077",
		"--disk", "nbd://10.99.0.1:10809/web", "--disk", "nbd://10.99.0.1:10810/full")
	w := startCalm(l.database())
	protected := func(epoch uint64) (v client.VMInfo) {
		t.Helper()
		l.until("protected", 3*time.Minute, func() bool { v = l.vm("n1", "web"); return v.Protected && v.Epoch >= epoch })
		return v
	}

	v := protected(1)
	for _, c := range []struct {
		name       string
		begin, end func()
	}{
		{"stalls", func() { l.store.Process.Signal(syscall.SIGSTOP) }, func() { l.store.Process.Signal(syscall.SIGCONT) }},
		{"disappears", func() { l.store.Process.Kill() }, func() { l.serve(img) }},
	} {
		w.gap()
		c.begin()
		syscall.Kill(l.pid(v.Primary.Node, "web"), syscall.SIGKILL)
		time.Sleep(stall)
		c.end()
		v = protected(v.Epoch + 1)
		t.Logf("the store %s for %v and the primary is killed: the client waited %v, epoch %d", c.name, stall, w.gap().Round(time.Millisecond), v.Epoch)
	}

	fill := l.console(v.Primary.Node, "web")
	fill.ask("dd if=/dev/urandom of=/dev/vdb bs=1M count=100 oflag=direct 2>&1 | grep -c error; echo full=$((40+2))", "full=42")
	fill.cmd.Process.Kill()
	w.gap()
	syscall.Kill(l.pid(v.Primary.Node, "web"), syscall.SIGKILL)
	v = protected(v.Epoch + 1)
	t.Logf("a disk is full and the primary is killed: the client waited %v, epoch %d", w.gap().Round(time.Millisecond), v.Epoch)
	after := l.console(v.Primary.Node, "web")
	after.ask("dd if=/dev/urandom of=/dev/vdb bs=1M seek=50 count=1 oflag=direct; echo writes=$?", "writes=1")
	after.ask("dd if=/dev/vdb of=/dev/null bs=1M count=1 iflag=direct; echo reads=$?", "reads=0")
	after.cmd.Process.Kill()

	acked, err := w.end()
	if err != nil {
		l.fatalf("%v", err)
	}
	t.Logf("%d acknowledged writes, none lost, one connection", acked)
}
