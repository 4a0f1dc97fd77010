// SPDX-License-Identifier: Apache-2.0

//go:build e2e

package e2e

import (
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"tandem/client"
	"tandem/internal/base/tier"
	"tandem/internal/services/filedisk"
)

// Replicated disks are resized, attached, detached and converted under a client that keeps its
// connection. A primary whose server runs out of space leaves the VM to the other server.
func TestReplicatedLive(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	c := newTwoServers(t, lanNetwork)
	img := guest(t)
	c.refused("a", "create x --image "+img+" --disk nbd://10.99.0.1/x,mode=replicated --disk-size 1G --dry-run", "--disk replicated")
	c.refused("a", "create x --image "+img+" --disk replicated --disk replicated --dry-run", "needs a size")
	c.refused("a", "create x --image "+img+" --disk replicated,size=1M --dry-run", "too small")
	c.must(os.Mkdir(c.path("store"), 0o755))
	c.start(labWorld, "store", "--listen", "10.99.0.1:10809", "--folder", c.path("store"))
	c.create("db", img, "--disk", "replicated")
	con := c.login("a", "db")
	w := startCalm(c.durable())
	// Each step ends with a change of roles, so what the guest reads next is from the other server.
	step := func(command string) {
		t.Helper()
		c.protected("db")
		c.ask1("w", strings.Fields(command)...)
		c.ask("w", "migrate", "db", "--to", c.protected("db").Backup.Node)
		con.expect("reconnecting to the VM")
		c.protected("db")
	}
	reads := func(n int, offset, text string) {
		t.Helper()
		con.ask(fmt.Sprintf("echo read%d=$(dd if=/dev/vdb bs=4k skip=%s count=1 iflag=direct 2>/dev/null | head -n 1)", n, offset), fmt.Sprintf("read%d=%s", n, text))
	}
	writes := func(offset, text string) {
		t.Helper()
		con.ask("echo "+text+" | dd of=/dev/vdb bs=4k seek="+offset+" conv=sync,fsync 2>/dev/null; echo "+text+"=$?", text+"=0")
	}
	step("disk attach db replicated,size=16M")
	writes("1", "one")
	step("disk resize db 1 64M")
	reads(1, "1", "one")
	writes("10000", "two")
	c.refused("a", "disk detach db 0", "root disk")
	step("disk detach db 1 --yes")
	c.refused("a", "disk attach db replicated,size=16M,flush=never", "flush=one")
	again := c.vm("a", "db").Detached[0].Disk + ",flush=one"
	step("disk attach db " + again)
	if disks := c.vm("a", "db").Spec.Disks; string(disks[1]) != again {
		c.fatalf("the VM has the disks %v after %s was attached", disks, again)
	}
	reads(2, "10000", "two")

	c.run("ip", "netns", "exec", c.ns(labWorld), binary(t), "store", "create", "nbd://10.99.0.1:10809/data", "64M")
	step("disk move db 1 nbd://10.99.0.1:10809/data")
	reads(3, "10000", "two")
	writes("2", "three")
	step("disk move db 1 replicated")
	reads(4, "2", "three")
	reads(5, "1", "one")

	full := c.protected("db").Primary.Node
	ballast, err := os.Create(c.path(full, "state", "ballast"))
	c.must(err)
	var fsys unix.Statfs_t
	c.must(unix.Statfs(ballast.Name(), &fsys))
	c.must(unix.Fallocate(int(ballast.Fd()), 0, 0, int64(fsys.Bavail)*fsys.Bsize-filedisk.KeepFree-8<<20))
	c.must(ballast.Close())
	con.typeLine("dd if=/dev/urandom of=/dev/vdb bs=1M seek=1 count=32 conv=fsync 2>/dev/null; echo $? >/tmp/status")
	con.expect("reconnecting to the VM")
	c.until("the status says why there is no backup", 2*time.Minute, func() bool {
		v := c.vm("w", "db")
		return v.Primary != nil && v.Primary.Node != full && strings.Contains(v.Detail, "too little disk space")
	})
	con.ask("echo status=$(cat /tmp/status)", "status=0")
	c.must(os.Remove(ballast.Name()))
	c.protected("db")
	if _, err := w.end(); err != nil {
		c.fatalf("%v", err)
	}
	c.sameDisks("db")
}

// A VM with a replicated disk is snapshotted, cloned and restored, outlives its cluster through a
// cluster backup, and is deleted with or without its data.
func TestReplicatedCopies(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	c := newTwoServers(t, "none")
	c.create("db", guest(t), "--disk", "replicated,size=2G")
	says := func(vm, want, next string) {
		t.Helper()
		c.login("a", vm).ask("echo was=$(cat /root/word 2>/dev/null)=; echo "+next+" >/root/word; sync; echo synced=$?", "was="+want+"=")
		c.until("the word is on the disk", time.Minute, func() bool {
			log, _ := os.ReadFile(c.path(c.vm("a", vm).Primary.Node, "state", "console", vm+".log"))
			return strings.Contains(string(log[strings.LastIndex(string(log), "was="):]), "synced=0")
		})
	}
	says("db", "", "first")
	c.protected("db")
	c.ask("a", "snapshot", "create", "db")
	snapshot := strings.Fields(strings.Split(c.ask("a", "snapshot", "list", "db"), "\n")[1])[0]
	c.ask("a", "stop", "db")
	c.ask1("a", "start", "db")
	c.until("the next epoch", time.Minute, func() bool { return c.vm("a", "db").Epoch > 2 })
	says("db", "first", "second")
	c.ask("a", "stop", "db")
	c.ask1("a", "template", "db")
	c.ask("w", "clone", "db", "copy", "--start", "--ft=false")
	says("copy", "second", "third")
	c.ask("a", "delete", "copy")
	c.ask("a", "template", "db", "--undo")
	c.ask("w", "disk", "resize", "db", "0", "3G")
	c.ask("w", "disk", "attach", "db", "replicated,size=8M")
	c.ask("b", "snapshot", "restore", "db", snapshot, "--start")
	says("db", "first", "fourth")
	c.protected("db")

	// The cluster's records are lost, and the disks are not.
	c.ask("a", "snapshot", "schedule", "db", "--every", "24h", "--keep", "3", "--at", time.Now().Add(12*time.Hour).Format("15:04"))
	c.ask("a", "disk", "verify", "db", "--every", "7d")
	c.ask("a", "cluster", "backup", c.path("cluster.json"))
	c.powerOff(threeMachines...)
	for _, m := range threeMachines {
		c.run("mount", "-o", "loop", c.path(m+".ext4"), c.path(m, "state"))
		c.run("find", c.path(m, "state"), "-mindepth", "1", "-maxdepth", "1", "!", "-name", "disks", "-exec", "rm", "-r", "{}", "+")
		c.run("umount", c.path(m, "state"))
		c.powerOn(m)
	}
	c.found(labNetwork, threeMachines...)
	c.until("both servers have reported", time.Minute, func() bool {
		return len(slices.DeleteFunc(c.disks("a"), func(f client.ReplicatedFile) bool { return f.VM != "db" })) == 4
	})
	c.ask("a", "cluster", "restore", "--from", c.path("cluster.json"), "--start")
	says("db", "fourth", "fifth")
	// A VM that exists already, such as one that was imported, gets its schedules too.
	c.ask("a", "snapshot", "schedule", "db", "--off")
	c.ask("a", "cluster", "recover", "--from", c.path("cluster.json"))
	if v := c.vm("a", "db"); v.Schedule == nil || v.Schedule.Keep != 3 || v.Verification.IsDefault {
		c.fatalf("after the restore: snapshots %+v, verification %+v", v.Schedule, v.Verification)
	}
	c.sameDisks("db")

	c.refused("a", "disk delete "+c.vm("a", "db").Spec.Disks[0].Address()+" --yes", "detach it first")
	c.ask("a", "delete", "db", "--delete-disks")
	c.until("only the disk that was kept is left", time.Minute, func() bool { return len(c.disks("a")) == 1 })
	kept := c.disks("a")[0]
	if kept.VM != "copy" || kept.State != "unused" {
		c.fatalf("what is left: %+v", kept)
	}
	c.ask("a", "disk", "delete", kept.Disk, "--yes")
	c.until("the file is gone", time.Minute, func() bool { _, err := os.Stat(kept.Path); return os.IsNotExist(err) })
}
