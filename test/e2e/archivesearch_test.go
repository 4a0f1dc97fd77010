// SPDX-License-Identifier: Apache-2.0

//go:build e2e

package e2e

import (
	"encoding/json"
	"math/rand/v2"
	"os/exec"
	"slices"
	"strings"
	"testing"
	"time"

	"tandem/client"
	"tandem/internal/base/tier"
	"tandem/internal/cli/bisect"
	"tandem/internal/cli/stage"
	"tandem/internal/cluster/node/archives"
	"tandem/internal/image"
)

// span is the time in which something has happened.
type span struct{ from, until time.Time }

// inOwnSecond does something in a second of its own.
func inOwnSecond(do func()) span {
	time.Sleep(1200 * time.Millisecond)
	from := time.Now()
	do()
	return span{from, time.Now()}
}

// endsAt reports whether t can be the first whole second that has it.
func (s span) endsAt(t time.Time) bool {
	return t.After(s.from) && t.Before(s.until.Add(1200*time.Millisecond))
}

func (l *lab) bisects(damage span, args ...string) (r bisect.Result) {
	l.t.Helper()
	began := time.Now()
	l.must(json.Unmarshal([]byte(l.ask("a", append([]string{"archive", "bisect", "--format", "json"}, args...)...)), &r))
	if l.t.Logf("%d steps in %v", len(r.Steps), time.Since(began)); !damage.endsAt(r.Bad) || r.Bad.Sub(r.Good) > time.Second {
		l.t.Errorf("the damage was between %v and %v: %+v", damage.from, damage.until, r)
	}
	return r
}

// The second of a change is found across a move and a gap, with the cluster and without it.
func TestArchiveSearch(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	binary(t)
	img, err := cachedImage(image.AMD64, "agent-amd64", "qemu-guest-agent", "--size", "256M")
	if err != nil {
		t.Fatal(err)
	}
	c := newTwoServers(t, lanNetwork)
	direct := []string{"--archive", c.path("vault"), "--key-file", c.addArchive(c.path("vault"))}
	c.create("db", guest(t), "--disk", "replicated")
	c.ask("a", "create", "web", "--image", copyImage(t, img), "--memory", "256M", "--disk", "replicated", "--network", "none", "--start")
	c.login("a", "db")
	db := c.durable()
	must(db.ask("SET orders 1"))
	c.protected("db")
	c.until("the agent", patience, func() bool { return c.vm("a", "web").Agent != nil })
	con := c.console("a", "web")
	for _, vm := range []string{"db", "web"} {
		c.ask("a", "set", vm, "--archive", "offsite")
		c.archived("w", vm, time.Now())
	}
	good := typed(time.Now())
	var changes []span
	for _, command := range [][2]string{{"echo one >/new; mv /new /note", "a"}, {"echo two 1<>/note", "b"}, {"rm /note", "c"}} {
		changes = append(changes, inOwnSecond(func() { con.ask(command[0]+"; sync; echo "+command[1]+"=$?", command[1]+"=0") }))
		if len(changes) == 3 { // the first two bases both lack the file
			c.nextBase("web")
			c.nextBase("web")
		}
	}
	c.ask("a", "migrate", "db", "--to", c.protected("db").Backup.Node)
	dropped := inOwnSecond(func() { must(db.ask("DEL orders")) })
	c.archived("w", "db", dropped.until.Add(2*time.Second))
	c.archived("w", "web", dropped.until)
	c.ask("a", "stop", "db")
	c.ask("a", "stop", "web")
	c.ask("a", "start", "web")
	c.until("the agent", patience, func() bool { return c.vm("a", "web").Agent != nil })
	c.archived("w", "web", time.Now())
	changes = append(changes, inOwnSecond(func() { c.count("a", "web", "mkdir /note; sync; echo 1") }))
	c.archived("w", "web", time.Now())
	c.ask("a", "stop", "web")

	for _, how := range [][]string{nil, direct} {
		var list []client.FileVersion
		c.must(json.Unmarshal([]byte(c.ask("a", append([]string{"archive", "versions", "web", "/note", "--format", "json"}, how...)...)), &list))
		for i, state := range []client.FileState{client.FileAbsent, client.FileCreated, client.FileChanged, client.FileDeleted, client.FileCreated} {
			if len(list) != 5 || list[i].State != state || i > 0 && !changes[i-1].endsAt(list[i].Time) {
				c.fatalf("the changes were %v: %+v", changes, list)
			}
		}
		if got := c.ask("a", "archive", "fetch", "web", "/note", "--at", typed(list[1].Time)); got != "one\n" {
			t.Errorf("the first version is %q", got)
		}
	}
	const hasOrders = `bash -c 'exec 3<>/dev/tcp/$HOST/$PORT; echo EXISTS orders >&3; head -n 1 <&3 | grep :1'`
	c.bisects(dropped, "db", "--good", good, "--bad", typed(dropped.until.Add(2*time.Second)), "--port", "6379", "--check", hasOrders)
	c.bisects(changes[2], append(direct, "web", "--good", typed(changes[1].until), "--bad", typed(dropped.until), "--check", "test -e /note")...)
	c.refused("a", "archive bisect web --check false --good "+good, "--good is bad")
	c.refused("a", "archive bisect web --check true --good 2020-01-01T00:00:00Z", "its first moment is")

	var made archives.Exported
	c.must(json.Unmarshal([]byte(c.ask("a", append([]string{"archive", "export", "web", "--at", typed(changes[2].from), "--out", c.path("then"), "--format", "json"}, direct...)...)), &made))
	run := exec.CommandContext(t.Context(), "timeout", "300", binary(t), "run", "--snapshot", made.Snapshot, "--disk", c.path("copy.raw"), "--network", "none")
	run.Stdin = strings.NewReader("until dmesg | grep 'virtual machine fork'; do sleep 1; done; echo note=$(cat /note); poweroff -f\n") // it has a new generation ID
	if out, err := run.CombinedOutput(); err != nil || len(made.Disks) != 1 || !strings.Contains(string(out), "note=two") {
		t.Errorf("the export %+v: %v: %s", made, err, out)
	}
}

var xfsGuest = stage.Recipe{Name: "xfs", Packages: []string{"xfsprogs"}, Size: 1 << 30, Modules: []string{"xfs"}, Prepare: "mkdir -p /data"}

// Files on ext4 and XFS are rewritten and synced at noted moments, with bases between them, and versions lists exactly those.
func TestVersionsTrial(t *testing.T) {
	tier.Trial(t)
	img, c := prepared(t, xfsGuest), newTwoServers(t, "none")
	c.addArchive(c.path("vault"))
	c.create("db", img, "--disk", "replicated", "--disk", "replicated,size=512M", "--ft=false", "--host", "a")
	con := c.login("a", "db")
	con.succeeds("mkfs.xfs -q /dev/vdb && mount /dev/vdb /data && echo /dev/vdb /data xfs defaults >>/etc/fstab && sync")
	c.ask("a", "set", "db", "--archive", "offsite")
	c.archived("w", "db", time.Now())
	var changes []span
	for i := range 8 {
		write := []string{"echo even >$d/new; sync $d/new; mv $d/new $d/note", "echo odd. 1<>$d/note"}[i%2]
		changes = append(changes, inOwnSecond(func() { con.succeeds("for d in /root /data; do " + write + "; sync $d/note $d; done") }))
		for range i % 2 * rand.N(3) {
			c.nextBase("db")
		}
	}
	c.archived("w", "db", time.Now().Add(time.Second))
	for _, path := range []string{"/root/note", "/data/note"} {
		var list []client.FileVersion
		c.must(json.Unmarshal([]byte(c.ask("a", "archive", "versions", "db", path, "--format", "json")), &list))
		if !slices.EqualFunc(changes, list[1:], func(s span, v client.FileVersion) bool { return s.endsAt(v.Time) }) {
			c.fatalf("%s has changed at %v: %+v", path, changes, list)
		}
		if got := c.ask("a", "archive", "fetch", "db", path, "--at", typed(list[3].Time)); got != "even\n" {
			c.fatalf("the third version of %s is %q", path, got)
		}
	}
	c.ask("a", "archive", "versions", "db", "/etc/passwd")
	if all := must(client.NewClient(c.path("a", "run")).Tasks(t.Context(), "db")); all[len(all)-1].Phase != "read" {
		c.fatalf("a file that has not changed has needed a replay: %+v", all[len(all)-1])
	}
	report(t, "The %d versions of a file were listed exactly, on ext4 and on XFS.", len(changes))
}
