// SPDX-License-Identifier: Apache-2.0

//go:build e2e

package archive

import (
	"bytes"
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"tandem/client"
	"tandem/internal/base/tier"
	"tandem/internal/cluster/condition"
	"tandem/test/lab"
)

// momentAfter runs a command in a guest, and returns a moment at which its disks have the result.
func momentAfter(c *lab.Console, command string) time.Time {
	c.Succeeds(command + " && sync")
	time.Sleep(300 * time.Millisecond)
	defer time.Sleep(300 * time.Millisecond)
	return time.Now()
}

// The files and the database of a moment can be had with the cluster and without it, although they are only in the log.
func TestArchiveFiles(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	c := lab.NewTwoServers(t, lab.LANNetwork)
	direct := []string{"--archive", c.Path("vault"), "--key-file", c.AddArchive(c.Path("vault"))}
	c.Create("db", lab.Guest(t), "--disk", "replicated", "--ft=false", "--host", "a")
	con, db := c.Login("a", "db"), c.Durable()
	c.Ask("a", "set", "db", "--archive", "offsite")
	c.Archived("w", "db", time.Now())
	lab.Must(db.Ask("SET orders 4711"))
	before := lab.TimeArgument(momentAfter(con, "mkdir -p /shop/old && cd /shop && echo one >index && ln -s ../index old/link && echo end | dd of=big bs=1M seek=3000"))
	lab.Must(db.Ask("DEL orders"))
	after := momentAfter(con, "rm -r old && echo two >index && chmod 600 big && touch ransom")
	c.Archived("w", "db", after)

	for i, how := range [][]string{nil, direct} {
		archive := func(args ...string) string { return c.Ask("b", slices.Concat([]string{"archive"}, args, how)...) }
		var listing client.GuestListing
		c.Must(json.Unmarshal([]byte(archive("ls", "db", "/shop", "--at", before, "--format", "json")), &listing))
		if f := listing.Files; len(f) != 3 || f[0].Size != 3000<<20+4 || f[1].Owner != "root" || f[2].Type != client.TypeDirectory {
			t.Errorf("the listing is %+v", listing)
		}
		out := c.Path(fmt.Sprint("shop", i))
		archive("fetch", "db", "/shop", "--at", before, "--out", out)
		c.Run("sh", "-ec", `cd $0; test "$(cat old/link; tail -c 4 big)" = "$(printf 'one\nend')"; test $(du -ks . | cut -f1) -lt 1000`, out)
		const changes = "changed  /shop/big  (mode 0644 -> 0600)\nchanged  /shop/index  (content)\ndeleted  /shop/old/\ndeleted  /shop/old/link\nadded    /shop/ransom\n"
		if got := archive("diff", "db", "/shop", "--from", before, "--to", lab.TimeArgument(after)); got != changes {
			t.Errorf("the differences are:\n%s", got)
		}
		const read = `bash -c 'exec 3<>/dev/tcp/$HOST/$PORT; echo GET orders >&3; head -n 2 <&3'`
		if got := archive("open", "db", "--at", before, "--port", "0:6379", "--command", read); !strings.Contains(got, "4711") {
			t.Errorf("the copy's database says %q", got)
		}
		withMount(c, append(how, "--at", before), func(dir string) { c.Run("grep", "-q", "one", dir+"/shop/old/link") })
	}
	c.Refused("a", "rewind db --as second --to "+before+" --network "+lab.LANNetwork, "another bridge", "--boot")
	c.Until("all tasks have succeeded", lab.Patience, func() bool {
		all := lab.Must(client.NewClient(c.Path("b", "run")).Tasks(t.Context(), "db"))
		return !slices.ContainsFunc(all, func(task client.Task) bool { return task.State != client.TaskDone })
	})
}

func withMount(l *lab.Lab, flags []string, use func(dir string)) {
	l.T.Helper()
	dir := l.Path("mounted")
	mount := exec.Command(lab.Binary(l.T), append([]string{"archive", "mount", "db", dir, "--run", l.Path("b", "run")}, flags...)...)
	mount.Stderr = os.Stderr
	l.Must(mount.Start())
	defer func() { _ = mount.Process.Signal(syscall.SIGINT); l.Must(mount.Wait()) }()
	l.Until("the mount", 5*time.Minute, func() bool { names, _ := os.ReadDir(dir); return len(names) > 0 })
	use(dir)
}

const precious = "PRECIOUS-4711"

// spoil changes bytes of a host's disk under its running guest, and returns a function that reports whether they are right again.
func spoil(l *lab.Lab, host string) (repaired func() bool) {
	path := lab.Must(filepath.Glob(l.Path(host, "state/disks/db/*.raw")))[0]
	l.Run("bash", "-ec", `printf XXXX | dd of=$0 bs=1 conv=notrunc,fsync seek=$(grep -m1 -abo $1 $0 | head -1 | cut -d: -f1)`, path, precious)
	return func() bool {
		return bytes.HasPrefix(lab.Must(exec.Command("sh", "-c", "grep -ac $1 $0; true", lab.Must(filepath.Glob(filepath.Dir(path) + "/*.raw"))[0], precious).Output()), []byte("1"))
	}
}

// A sector that the only drive has damaged comes back from the archive: by a verification, and by either kind of rewind.
// The status warns of the drive until a verification finds no damage.
func TestArchiveRepairs(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	c := lab.NewTwoServers(t, "none")
	c.AddArchive(c.Path("vault"))
	c.Create("db", lab.Guest(t), "--disk", "replicated", "--ft=false", "--host", "a")
	good := momentAfter(c.Login("a", "db"), "echo PRECIOUS-$((4700+11)) >/orders")
	c.Ask("a", "set", "db", "--archive", "offsite")
	c.Archived("w", "db", good)
	good = time.Now()
	rewind := []string{"rewind", "db", "--yes", "--to", lab.TimeArgument(good)}
	for _, command := range [][]string{{"disk", "verify", "db"}, rewind, append(rewind, "--rewrite-disks")} {
		c.Archived("w", "db", time.Now())
		repaired := spoil(c, "a")
		if repaired() {
			c.Fatalf("nothing was spoiled")
		}
		if said := c.Ask("b", command...); !repaired() {
			c.Fatalf("%v has left the damage: %s", command, said)
		}
		c.AwaitWarning("b", condition.DiskRepaired, true)
	}
	c.Ask("a", "disk", "verify", "db")
	c.AwaitWarning("b", condition.DiskRepaired, false)
}

// A rewind holds while the backup's server is off, across a disk that was attached since, and through a power cut right after it.
func TestRewindAmongFaults(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	c := lab.NewTwoServers(t, "none")
	c.AddArchive(c.Path("vault"))
	c.Create("db", lab.Guest(t), "--disk", "replicated", "--disk", "empty")
	con := c.Login("a", "db")
	host := c.Protected("db").Primary.Node
	c.Ask("a", "set", "db", "--archive", "offsite")
	c.Archived("w", "db", time.Now())
	first, second := momentAfter(con, "echo 1 >/note"), momentAfter(con, "echo 2 >/note")
	momentAfter(con, "echo 3 >/note")
	holds := func(want int) {
		t.Helper()
		if got := c.Count(host, "db", "echo 3 >/proc/sys/vm/drop_caches; cat /note"); got != want {
			c.Fatalf("the note is %d instead of %d", got, want)
		}
	}

	c.PowerOff(lab.OtherServer(host))
	c.Until("the loss of the backup", lab.Patience, func() bool { return !c.VM(host, "db").Protected })
	c.Ask(host, "rewind", "db", "--to", lab.TimeArgument(second), "--yes")
	holds(2)
	c.PowerOn(lab.OtherServer(host))
	c.Protected("db")
	c.Ask(host, "disk", "verify", "db", "--rate", "1G")

	c.Ask(host, "disk", "attach", "db", "replicated,size=16M")
	c.Protected("db")
	c.Count(host, "db", "echo 7 | dd of=/dev/vdb conv=fsync 2>/dev/null; echo 4 >/note; sync; echo 0")
	c.Archived("w", "db", time.Now())
	attached := time.Now()
	c.Archived("w", "db", attached)
	t.Log(c.Ask(host, "rewind", "db", "--to", lab.TimeArgument(first), "--yes"))
	holds(1)
	c.Protected("db")
	t.Log(c.Ask(host, "rewind", "db", "--to", lab.TimeArgument(attached), "--yes"))
	holds(4)
	if got := c.Count(host, "db", "head -c 1 /dev/vdb"); got != 7 {
		c.Fatalf("the attached disk has %d", got)
	}

	c.Protected("db")
	c.Ask(host, "rewind", "db", "--to", lab.TimeArgument(second), "--yes")
	c.PowerOff("a", "b")
	c.PowerOn("a")
	c.PowerOn("b")
	c.Login(host, "db")
	holds(2)
	c.SameDisks("db")
}
