// SPDX-License-Identifier: Apache-2.0

//go:build e2e

package e2e

import (
	"os"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"tandem/client"
	"tandem/internal/base/tier"
	"tandem/internal/host/control"
	"tandem/internal/host/site"
)

// The daemon of the primary's host dies in the middle of each change of a running VM. Nobody repeats a command, and yet
// the definition and the guest end up equal.
func TestInterruptedChanges(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	c := newTwoServers(t, lanNetwork)
	c.create("db", guest(t), "--disk", "replicated")
	con := c.login("a", "db")
	interrupt := func(command string) client.VMInfo {
		t.Helper()
		host := c.protected("db").Primary.Node
		change := c.askWhileFrozen(host, command)
		if change.SwapsDisk() {
			c.swapDisk(host, change)
		}
		c.restartDaemon(host)
		c.until("the change has ended", 3*time.Minute, func() bool { _, pending := c.vm("w", "db").PendingChange(); return !pending })
		return c.protected("db")
	}

	disk := interrupt("disk attach db replicated,size=16M").Spec.Disks[1].Address()
	con.succeeds("printf unsaved >/dev/vdb && sync")
	c.refused("w", "disk delete --yes "+disk, "is a disk of the VM db")
	if v := interrupt("disk detach db 1 --yes"); !v.Spec.Disks[1].IsEmpty() || len(v.Detached) != 1 {
		c.fatalf("after the detach, drive 1 has %s, and the detached disks are %+v", v.Spec.Disks[1], v.Detached)
	}
	c.ask("w", "disk", "attach", "db", disk)
	if v := interrupt("disk resize db 1 32M"); v.Spec.Sizes[1] != 32<<20 {
		c.fatalf("after the resize, the sizes are %d", v.Spec.Sizes)
	}

	c.ask("w", "migrate", "db", "--to", c.protected("db").Backup.Node)
	con = c.console("a", "db")
	con.ask("echo 3 >/proc/sys/vm/drop_caches; echo read=$(head -c 7 /dev/vdb),$(cat /sys/block/vdb/size)", "read=unsaved,65536")
}

// swapDisk does what a daemon has done that dies just before it can store the outcome.
func (l *lab) swapDisk(host string, change client.HardwareChange) {
	l.t.Helper()
	primary := control.NewClient(l.path(host, "run", "vms", "db", "control.sock"))
	if change.Kind == client.ChangeDetach {
		l.until("the primary gives up the disk", time.Minute, func() bool { return primary.EjectDisk(change.Slot) == nil })
		return
	}
	file := site.DiskDir(l.path(host, "state", "disks", "db")).Resolve(change.Disk.Address())
	l.must(os.WriteFile(file, make([]byte, change.Bytes), 0o600))
	l.must(os.Chmod(file, 0o666)) // the primary does not run as root
	l.until("the primary takes the disk", time.Minute, func() bool { return primary.InsertDisk(change.Slot, change.Disk.Address()) == nil })
}

// askWhileFrozen stops a host's daemon, and returns when a command has stored its change. The command is refused if
// the others miss that daemon first, and is then tried again.
func (l *lab) askWhileFrozen(host, command string) client.HardwareChange {
	l.t.Helper()
	for range 5 {
		l.must(syscall.Kill(l.daemon(host), syscall.SIGSTOP))
		var ended atomic.Bool
		go func() { l.tryOnce("w", strings.Fields(command)...); ended.Store(true) }()
		l.until("the change is stored or refused", 3*time.Minute, func() bool {
			_, pending := l.vm("w", "db").PendingChange()
			return pending || ended.Load()
		})
		if change, pending := l.vm("w", "db").PendingChange(); pending {
			return change
		}
		l.must(syscall.Kill(l.daemon(host), syscall.SIGCONT))
		l.protected("db")
	}
	l.fatalf("tandem %s has never stored its change", command)
	return client.HardwareChange{}
}
