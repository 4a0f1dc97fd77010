// SPDX-License-Identifier: Apache-2.0

//go:build e2e

package e2e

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
)

// momentAfter runs a command in a guest, and returns a moment at which its disks have the result.
func (c *console) momentAfter(command string) time.Time {
	c.succeeds(command + " && sync")
	time.Sleep(300 * time.Millisecond)
	defer time.Sleep(300 * time.Millisecond)
	return time.Now()
}

// The files and the database of a moment can be had with the cluster and without it, although they are only in the log.
func TestArchiveFiles(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	c := newTwoServers(t, lanNetwork)
	direct := []string{"--archive", c.path("vault"), "--key-file", c.addArchive(c.path("vault"))}
	c.create("db", guest(t), "--disk", "replicated", "--ft=false", "--host", "a")
	con, db := c.login("a", "db"), c.durable()
	c.ask("a", "set", "db", "--archive", "offsite")
	c.archived("w", "db", time.Now())
	must(db.ask("SET orders 4711"))
	before := typed(con.momentAfter("mkdir -p /shop/old && cd /shop && echo one >index && ln -s ../index old/link && echo end | dd of=big bs=1M seek=3000"))
	must(db.ask("DEL orders"))
	after := con.momentAfter("rm -r old && echo two >index && chmod 600 big && touch ransom")
	c.archived("w", "db", after)

	for i, how := range [][]string{nil, direct} {
		archive := func(args ...string) string { return c.ask("b", slices.Concat([]string{"archive"}, args, how)...) }
		var listing client.GuestListing
		c.must(json.Unmarshal([]byte(archive("ls", "db", "/shop", "--at", before, "--format", "json")), &listing))
		if f := listing.Files; len(f) != 3 || f[0].Size != 3000<<20+4 || f[1].Owner != "root" || f[2].Type != client.TypeDirectory {
			t.Errorf("the listing is %+v", listing)
		}
		out := c.path(fmt.Sprint("shop", i))
		archive("fetch", "db", "/shop", "--at", before, "--out", out)
		c.run("sh", "-ec", `cd $0; test "$(cat old/link; tail -c 4 big)" = "$(printf 'one\nend')"; test $(du -ks . | cut -f1) -lt 1000`, out)
		const changes = "changed  /shop/big  (mode 0644 -> 0600)\nchanged  /shop/index  (content)\ndeleted  /shop/old/\ndeleted  /shop/old/link\nadded    /shop/ransom\n"
		if got := archive("diff", "db", "/shop", "--from", before, "--to", typed(after)); got != changes {
			t.Errorf("the differences are:\n%s", got)
		}
		const read = `bash -c 'exec 3<>/dev/tcp/$HOST/$PORT; echo GET orders >&3; head -n 2 <&3'`
		if got := archive("open", "db", "--at", before, "--port", "0:6379", "--command", read); !strings.Contains(got, "4711") {
			t.Errorf("the copy's database says %q", got)
		}
		c.withMount(append(how, "--at", before), func(dir string) { c.run("grep", "-q", "one", dir+"/shop/old/link") })
	}
	c.refused("a", "rewind db --as second --to "+before+" --network "+lanNetwork, "another bridge", "--boot")
	c.until("all tasks have succeeded", patience, func() bool {
		all := must(client.NewClient(c.path("b", "run")).Tasks(t.Context(), "db"))
		return !slices.ContainsFunc(all, func(task client.Task) bool { return task.State != client.TaskDone })
	})
}

func (l *lab) withMount(flags []string, use func(dir string)) {
	l.t.Helper()
	dir := l.path("mounted")
	mount := exec.Command(binary(l.t), append([]string{"archive", "mount", "db", dir, "--run", l.path("b", "run")}, flags...)...)
	mount.Stderr = os.Stderr
	l.must(mount.Start())
	defer func() { _ = mount.Process.Signal(syscall.SIGINT); l.must(mount.Wait()) }()
	l.until("the mount", 5*time.Minute, func() bool { names, _ := os.ReadDir(dir); return len(names) > 0 })
	use(dir)
}

const precious = "PRECIOUS-4711"

// spoil changes bytes of a host's disk under its running guest, and returns a function that reports whether they are right again.
func (l *lab) spoil(host string) (repaired func() bool) {
	path := must(filepath.Glob(l.path(host, "state/disks/db/*.raw")))[0]
	l.run("bash", "-ec", `printf XXXX | dd of=$0 bs=1 conv=notrunc,fsync seek=$(grep -m1 -abo $1 $0 | head -1 | cut -d: -f1)`, path, precious)
	return func() bool {
		return bytes.HasPrefix(must(exec.Command("sh", "-c", "grep -ac $1 $0; true", must(filepath.Glob(filepath.Dir(path) + "/*.raw"))[0], precious).Output()), []byte("1"))
	}
}

// A sector that the only drive has damaged comes back from the archive: by a verification, and by either kind of rewind.
func TestArchiveRepairs(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	c := newTwoServers(t, "none")
	c.addArchive(c.path("vault"))
	c.create("db", guest(t), "--disk", "replicated", "--ft=false", "--host", "a")
	good := c.login("a", "db").momentAfter("echo PRECIOUS-$((4700+11)) >/orders")
	c.ask("a", "set", "db", "--archive", "offsite")
	c.archived("w", "db", good)
	good = time.Now()
	rewind := []string{"rewind", "db", "--yes", "--to", typed(good)}
	for _, command := range [][]string{{"disk", "verify", "db"}, rewind, append(rewind, "--rewrite-disks")} {
		c.archived("w", "db", time.Now())
		repaired := c.spoil("a")
		if repaired() {
			c.fatalf("nothing was spoiled")
		}
		if said := c.ask("b", command...); !repaired() {
			c.fatalf("%v has left the damage: %s", command, said)
		}
	}
	c.ask("a", "disk", "verify", "db")
}

// A rewind holds while the backup's server is off, across a disk that was attached since, and through a power cut right after it.
func TestRewindAmongFaults(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	c := newTwoServers(t, "none")
	c.addArchive(c.path("vault"))
	c.create("db", guest(t), "--disk", "replicated", "--disk", "empty")
	con := c.login("a", "db")
	host := c.protected("db").Primary.Node
	c.ask("a", "set", "db", "--archive", "offsite")
	c.archived("w", "db", time.Now())
	first, second := con.momentAfter("echo 1 >/note"), con.momentAfter("echo 2 >/note")
	con.momentAfter("echo 3 >/note")
	holds := func(want int) {
		t.Helper()
		if got := c.count(host, "db", "echo 3 >/proc/sys/vm/drop_caches; cat /note"); got != want {
			c.fatalf("the note is %d instead of %d", got, want)
		}
	}

	c.powerOff(otherServer(host))
	c.until("the loss of the backup", patience, func() bool { return !c.vm(host, "db").Protected })
	c.ask(host, "rewind", "db", "--to", typed(second), "--yes")
	holds(2)
	c.powerOn(otherServer(host))
	c.protected("db")
	c.ask(host, "disk", "verify", "db", "--rate", "1G")

	c.ask(host, "disk", "attach", "db", "replicated,size=16M")
	c.protected("db")
	c.count(host, "db", "echo 7 | dd of=/dev/vdb conv=fsync 2>/dev/null; echo 4 >/note; sync; echo 0")
	c.archived("w", "db", time.Now())
	attached := time.Now()
	c.archived("w", "db", attached)
	t.Log(c.ask(host, "rewind", "db", "--to", typed(first), "--yes"))
	holds(1)
	c.protected("db")
	t.Log(c.ask(host, "rewind", "db", "--to", typed(attached), "--yes"))
	holds(4)
	if got := c.count(host, "db", "head -c 1 /dev/vdb"); got != 7 {
		c.fatalf("the attached disk has %d", got)
	}

	c.protected("db")
	c.ask(host, "rewind", "db", "--to", typed(second), "--yes")
	c.powerOff("a", "b")
	c.powerOn("a")
	c.powerOn("b")
	c.login(host, "db")
	holds(2)
	c.sameDisks("db")
}
