// SPDX-License-Identifier: Apache-2.0

//go:build e2e

package cluster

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
	"tandem/internal/host/volume"
	"tandem/test/lab"
)

// The daemon of the primary's host dies in the middle of each change of a running VM. Nobody repeats a command, and yet
// the definition and the guest end up equal.
func TestInterruptedChanges(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	c := lab.NewTwoServers(t, lab.LANNetwork)
	c.Create("db", lab.Guest(t), "--disk", "replicated")
	con := c.Login("a", "db")
	interrupt := func(command string) client.VMInfo {
		t.Helper()
		host := c.Protected("db").Primary.Node
		change := askWhileFrozen(c, host, command)
		if change.SwapsDisk() {
			swapDisk(c, host, change)
		}
		c.RestartDaemon(host)
		c.Until("the change has ended", 3*time.Minute, func() bool { _, pending := c.VM("w", "db").PendingChange(); return !pending })
		return c.Protected("db")
	}

	disk := volume.Parse(interrupt("disk attach db replicated,size=16M").Spec.Disks[1]).Address()
	con.Succeeds("printf unsaved >/dev/vdb && sync")
	c.Refused("w", "disk delete --yes "+disk, "is a disk of the VM db")
	if v := interrupt("disk detach db 1 --yes"); !volume.Parse(v.Spec.Disks[1]).IsEmpty() || len(v.Detached) != 1 {
		c.Fatalf("after the detach, drive 1 has %s, and the detached disks are %+v", v.Spec.Disks[1], v.Detached)
	}
	c.Ask("w", "disk", "attach", "db", disk)
	if v := interrupt("disk resize db 1 32M"); v.Spec.Sizes[1] != 32<<20 {
		c.Fatalf("after the resize, the sizes are %d", v.Spec.Sizes)
	}

	c.Ask("w", "migrate", "db", "--to", c.Protected("db").Backup.Node)
	con = c.Console("a", "db")
	con.Ask("echo 3 >/proc/sys/vm/drop_caches; echo read=$(head -c 7 /dev/vdb),$(cat /sys/block/vdb/size)", "read=unsaved,65536")
}

// swapDisk does what a daemon has done that dies just before it can store the outcome.
func swapDisk(l *lab.Lab, host string, change client.HardwareChange) {
	l.T.Helper()
	primary := control.NewClient(l.Path(host, "run", "vms", "db", "control.sock"))
	if change.Kind == client.ChangeDetach {
		l.Until("the primary gives up the disk", time.Minute, func() bool { return primary.EjectDisk(change.Slot) == nil })
		return
	}
	file := site.DiskDir(l.Path(host, "state", "disks", "db")).Resolve(volume.Parse(change.Disk).Address())
	l.Must(os.WriteFile(file, make([]byte, change.Bytes), 0o600))
	l.Must(os.Chmod(file, 0o666)) // the primary does not run as root
	l.Until("the primary takes the disk", time.Minute, func() bool { return primary.InsertDisk(change.Slot, volume.Parse(change.Disk).Address()) == nil })
}

// askWhileFrozen stops a host's daemon, and returns when a command has stored its change. The command is refused if
// the others miss that daemon first, and is then tried again.
func askWhileFrozen(l *lab.Lab, host, command string) client.HardwareChange {
	l.T.Helper()
	for range 5 {
		l.Must(syscall.Kill(l.Daemon(host), syscall.SIGSTOP))
		var ended atomic.Bool
		go func() { l.TryOnce("w", strings.Fields(command)...); ended.Store(true) }()
		l.Until("the change is stored or refused", 3*time.Minute, func() bool {
			_, pending := l.VM("w", "db").PendingChange()
			return pending || ended.Load()
		})
		if change, pending := l.VM("w", "db").PendingChange(); pending {
			return change
		}
		l.Must(syscall.Kill(l.Daemon(host), syscall.SIGCONT))
		l.Protected("db")
	}
	l.Fatalf("tandem %s has never stored its change", command)
	return client.HardwareChange{}
}
