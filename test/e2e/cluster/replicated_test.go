// SPDX-License-Identifier: Apache-2.0

//go:build e2e

package cluster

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
	"tandem/internal/host/volume"
	"tandem/internal/services/filedisk"
	"tandem/test/lab"
)

// Replicated disks are resized, attached, detached and converted under a client that keeps its
// connection. A primary whose server runs out of space leaves the VM to the other server.
func TestReplicatedLive(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	c := lab.NewTwoServers(t, lab.LANNetwork)
	img := lab.Guest(t)
	c.Refused("a", "create x --image "+img+" --disk nbd://10.99.0.1/x,mode=replicated --disk-size 1G --dry-run", "--disk replicated")
	c.Refused("a", "create x --image "+img+" --disk replicated --disk replicated --dry-run", "needs a size")
	c.Refused("a", "create x --image "+img+" --disk replicated,size=1M --dry-run", "too small")
	c.Must(os.Mkdir(c.Path("store"), 0o755))
	c.Start(lab.World, "store", "--listen", "10.99.0.1:10809", "--dir", c.Path("store"))
	c.Create("db", img, "--disk", "replicated")
	con := c.Login("a", "db")
	w := lab.StartCalm(c.Durable())
	// Each step ends with a change of roles, so what the guest reads next is from the other server.
	step := func(command string) {
		t.Helper()
		c.Protected("db")
		c.AskUntilAccepted("w", strings.Fields(command)...)
		c.Ask("w", "migrate", "db", "--to", c.Protected("db").Backup.Node)
		con.Expect("reconnecting to the VM")
		c.Protected("db")
	}
	reads := func(n int, offset, text string) {
		t.Helper()
		con.Ask(fmt.Sprintf("echo read%d=$(dd if=/dev/vdb bs=4k skip=%s count=1 iflag=direct 2>/dev/null | head -n 1)", n, offset), fmt.Sprintf("read%d=%s", n, text))
	}
	writes := func(offset, text string) {
		t.Helper()
		con.Ask("echo "+text+" | dd of=/dev/vdb bs=4k seek="+offset+" conv=sync,fsync 2>/dev/null; echo "+text+"=$?", text+"=0")
	}
	step("disk attach db replicated,size=16M")
	writes("1", "one")
	step("disk resize db 1 64M")
	reads(1, "1", "one")
	writes("10000", "two")
	c.Refused("a", "disk detach db 0", "root disk")
	step("disk detach db 1 --yes")
	c.Refused("a", "disk attach db replicated,size=16M,flush=never", "flush=one")
	again := c.VM("a", "db").Detached[0].Disk + ",flush=one"
	step("disk attach db " + again)
	if disks := c.VM("a", "db").Spec.Disks; string(disks[1]) != again {
		c.Fatalf("the VM has the disks %v after %s was attached", disks, again)
	}
	reads(2, "10000", "two")

	c.Run("ip", "netns", "exec", c.NS(lab.World), lab.Binary(t), "store", "create", "nbd://10.99.0.1:10809/data", "64M")
	step("disk move db 1 nbd://10.99.0.1:10809/data")
	reads(3, "10000", "two")
	writes("2", "three")
	step("disk move db 1 replicated")
	reads(4, "2", "three")
	reads(5, "1", "one")

	full := c.Protected("db").Primary.Node
	ballast, err := os.Create(c.Path(full, "state", "ballast"))
	c.Must(err)
	var fsys unix.Statfs_t
	c.Must(unix.Statfs(ballast.Name(), &fsys))
	c.Must(unix.Fallocate(int(ballast.Fd()), 0, 0, int64(fsys.Bavail)*fsys.Bsize-filedisk.KeepFree-8<<20))
	c.Must(ballast.Close())
	con.TypeLine("dd if=/dev/urandom of=/dev/vdb bs=1M seek=1 count=32 conv=fsync 2>/dev/null; echo $? >/tmp/status")
	con.Expect("reconnecting to the VM")
	c.Until("the status says why there is no backup", 2*time.Minute, func() bool {
		v := c.VM("w", "db")
		return v.Primary != nil && v.Primary.Node != full && strings.Contains(v.Detail, "too little disk space")
	})
	con.Ask("echo status=$(cat /tmp/status)", "status=0")
	c.Must(os.Remove(ballast.Name()))
	c.Protected("db")
	if _, err := w.End(); err != nil {
		c.Fatalf("%v", err)
	}
	c.SameDisks("db")
}

// A VM with a replicated disk is snapshotted, cloned and restored, outlives its cluster through a
// cluster backup, and is deleted with or without its data.
func TestReplicatedCopies(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	c := lab.NewTwoServers(t, "none")
	c.Create("db", lab.Guest(t), "--disk", "replicated,size=2G")
	says := func(vm, want, next string) {
		t.Helper()
		c.Login("a", vm).Ask("echo was=$(cat /root/word 2>/dev/null)=; echo "+next+" >/root/word; sync; echo synced=$?", "was="+want+"=")
		c.Until("the word is on the disk", time.Minute, func() bool {
			log, _ := os.ReadFile(c.Path(c.VM("a", vm).Primary.Node, "state", "console", vm+".log"))
			return strings.Contains(string(log[strings.LastIndex(string(log), "was="):]), "synced=0")
		})
	}
	says("db", "", "first")
	c.Protected("db")
	c.Ask("a", "snapshot", "create", "db")
	snapshot := strings.Fields(strings.Split(c.Ask("a", "snapshot", "list", "db"), "\n")[1])[0]
	c.Ask("a", "stop", "db", "--yes")
	c.AskUntilAccepted("a", "start", "db")
	c.Until("the next epoch", time.Minute, func() bool { return c.VM("a", "db").Epoch > 2 })
	says("db", "first", "second")
	c.Ask("a", "stop", "db", "--yes")
	c.AskUntilAccepted("a", "template", "db")
	c.Ask("w", "clone", "db", "copy", "--start", "--ft=false")
	says("copy", "second", "third")
	c.Ask("a", "delete", "copy", "--yes")
	c.Ask("a", "template", "db", "--undo")
	c.Ask("w", "disk", "resize", "db", "0", "3G")
	c.Ask("w", "disk", "attach", "db", "replicated,size=8M")
	c.Ask("b", "snapshot", "restore", "db", snapshot, "--start", "--yes")
	says("db", "first", "fourth")
	c.Protected("db")

	// The cluster's records are lost, and the disks are not.
	c.Ask("a", "snapshot", "schedule", "db", "--every", "24h", "--keep", "3", "--at", time.Now().Add(12*time.Hour).Format("15:04"))
	c.Ask("a", "disk", "verify", "db", "--every", "7d")
	c.Ask("a", "cluster", "backup", c.Path("cluster.json"))
	c.PowerOff(lab.ThreeMachines...)
	for _, m := range lab.ThreeMachines {
		c.Run("mount", "-o", "loop", c.Path(m+".ext4"), c.Path(m, "state"))
		c.Run("find", c.Path(m, "state"), "-mindepth", "1", "-maxdepth", "1", "!", "-name", "disks", "-exec", "rm", "-r", "{}", "+")
		c.Run("umount", c.Path(m, "state"))
		c.PowerOn(m)
	}
	c.Found(lab.Network, lab.ThreeMachines...)
	c.Until("both servers have reported", time.Minute, func() bool {
		return len(slices.DeleteFunc(c.Disks("a"), func(f client.ReplicatedFile) bool { return f.VM != "db" })) == 4
	})
	c.Ask("a", "cluster", "recover", "--from", c.Path("cluster.json"), "--start")
	says("db", "fourth", "fifth")
	// A VM that exists already, such as one that was imported, gets its schedules too.
	c.Ask("a", "snapshot", "schedule", "db", "--off")
	c.Ask("a", "cluster", "recover", "--from", c.Path("cluster.json"))
	if v := c.VM("a", "db"); v.Schedule == nil || v.Schedule.Keep != 3 || v.Verification.IsDefault {
		c.Fatalf("after the restore: snapshots %+v, verification %+v", v.Schedule, v.Verification)
	}
	c.SameDisks("db")

	c.Refused("a", "disk delete "+volume.Parse(c.VM("a", "db").Spec.Disks[0]).Address()+" --yes", "detach it first")
	c.Ask("a", "delete", "db", "--delete-disks", "--yes")
	c.Until("only the disk that was kept is left", time.Minute, func() bool { return len(c.Disks("a")) == 1 })
	kept := c.Disks("a")[0]
	if kept.VM != "copy" || kept.State != "unused" {
		c.Fatalf("what is left: %+v", kept)
	}
	c.Ask("a", "disk", "delete", kept.Disk, "--yes")
	c.Until("the file is gone", time.Minute, func() bool { _, err := os.Stat(kept.Path); return os.IsNotExist(err) })
}
