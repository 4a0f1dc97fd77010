// SPDX-License-Identifier: Apache-2.0

//go:build e2e

package archive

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
	"tandem/internal/cli/stage"
	"tandem/internal/cluster/node/archives"
	"tandem/internal/image"
	"tandem/test/lab"
)

// The second of a change is found across a move and a gap, with the cluster and without it.
func TestArchiveSearch(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	lab.Binary(t)
	img, err := lab.CachedImage(image.AMD64, "agent-amd64", "qemu-guest-agent", "--size", "256M")
	if err != nil {
		t.Fatal(err)
	}
	c := lab.NewTwoServers(t, lab.LANNetwork)
	direct := []string{"--archive", c.Path("vault"), "--key-file", c.AddArchive(c.Path("vault"))}
	c.Create("db", lab.Guest(t), "--disk", "replicated")
	c.Ask("a", "create", "web", "--image", lab.CopyImage(t, img), "--memory", "256M", "--disk", "replicated", "--network", "none", "--start")
	c.Login("a", "db")
	db := c.Durable()
	lab.Must(db.Ask("SET orders 1"))
	c.Protected("db")
	c.Until("the agent", lab.Patience, func() bool { return c.VM("a", "web").Agent != nil })
	con := c.Console("a", "web")
	for _, vm := range []string{"db", "web"} {
		c.Ask("a", "set", vm, "--archive", "offsite")
		c.Archived("w", vm, time.Now())
	}
	good := lab.TimeArgument(time.Now())
	var changes []lab.Span
	for _, command := range [][2]string{{"echo one >/new; mv /new /note", "a"}, {"echo two 1<>/note", "b"}, {"rm /note", "c"}} {
		changes = append(changes, lab.InOwnSecond(func() { con.Ask(command[0]+"; sync; echo "+command[1]+"=$?", command[1]+"=0") }))
		if len(changes) == 3 { // the first two bases both lack the file
			nextBase(c, "web")
			nextBase(c, "web")
		}
	}
	c.Ask("a", "migrate", "db", "--to", c.Protected("db").Backup.Node)
	dropped := lab.InOwnSecond(func() { lab.Must(db.Ask("DEL orders")) })
	c.Archived("w", "db", dropped.Until.Add(2*time.Second))
	c.Archived("w", "web", dropped.Until)
	c.Ask("a", "stop", "db", "--yes")
	c.Ask("a", "stop", "web", "--yes")
	c.Ask("a", "start", "web")
	c.Until("the agent", lab.Patience, func() bool { return c.VM("a", "web").Agent != nil })
	c.Archived("w", "web", time.Now())
	changes = append(changes, lab.InOwnSecond(func() { c.Count("a", "web", "mkdir /note; sync; echo 1") }))
	c.Archived("w", "web", time.Now())
	c.Ask("a", "stop", "web", "--yes")

	for _, how := range [][]string{nil, direct} {
		var list []client.FileVersion
		c.Must(json.Unmarshal([]byte(c.Ask("a", append([]string{"archive", "versions", "web", "/note", "--format", "json"}, how...)...)), &list))
		for i, state := range []client.FileState{client.FileAbsent, client.FileCreated, client.FileChanged, client.FileDeleted, client.FileCreated} {
			if len(list) != 5 || list[i].State != state || i > 0 && !changes[i-1].EndsAt(list[i].Time) {
				c.Fatalf("the changes were %v: %+v", changes, list)
			}
		}
		if got := c.Ask("a", "archive", "fetch", "web", "/note", "--at", lab.TimeArgument(list[1].Time)); got != "one\n" {
			t.Errorf("the first version is %q", got)
		}
	}
	const hasOrders = `bash -c 'exec 3<>/dev/tcp/$HOST/$PORT; echo EXISTS orders >&3; head -n 1 <&3 | grep :1'`
	c.Bisects(dropped, "db", "--good", good, "--bad", lab.TimeArgument(dropped.Until.Add(2*time.Second)), "--port", "6379", "--check", hasOrders)
	c.Bisects(changes[2], append(direct, "web", "--good", lab.TimeArgument(changes[1].Until), "--bad", lab.TimeArgument(dropped.Until), "--check", "test -e /note")...)
	c.Refused("a", "archive bisect web --check false --good "+good, "--good is bad")
	c.Refused("a", "archive bisect web --check true --good 2020-01-01T00:00:00Z", "its first moment is")

	var made archives.Exported
	c.Must(json.Unmarshal([]byte(c.Ask("a", append([]string{"archive", "export", "web", "--at", lab.TimeArgument(changes[2].From), "--out", c.Path("then"), "--format", "json"}, direct...)...)), &made))
	run := exec.CommandContext(t.Context(), "timeout", "300", lab.Binary(t), "run", "--snapshot", made.Snapshot, "--disk", c.Path("copy.raw"), "--network", "none")
	run.Stdin = strings.NewReader("until dmesg | grep 'virtual machine fork'; do sleep 1; done; echo note=$(cat /note); poweroff -f\n") // it has a new generation ID
	if out, err := run.CombinedOutput(); err != nil || len(made.Disks) != 1 || !strings.Contains(string(out), "note=two") {
		t.Errorf("the export %+v: %v: %s", made, err, out)
	}
}

var xfsGuest = stage.Recipe{Name: "xfs", Packages: []string{"xfsprogs"}, Size: 1 << 30, Modules: []string{"xfs"}, Prepare: "mkdir -p /data"}

// Files on ext4 and XFS are rewritten and synced at noted moments, with bases between them, and versions lists exactly those.
func TestVersionsTrial(t *testing.T) {
	tier.Trial(t)
	img, c := lab.Prepared(t, xfsGuest), lab.NewTwoServers(t, "none")
	c.AddArchive(c.Path("vault"))
	c.Create("db", img, "--disk", "replicated", "--disk", "replicated,size=512M", "--ft=false", "--host", "a")
	con := c.Login("a", "db")
	con.Succeeds("mkfs.xfs -q /dev/vdb && mount /dev/vdb /data && echo /dev/vdb /data xfs defaults >>/etc/fstab && sync")
	c.Ask("a", "set", "db", "--archive", "offsite")
	c.Archived("w", "db", time.Now())
	var changes []lab.Span
	for i := range 8 {
		write := []string{"echo even >$d/new; sync $d/new; mv $d/new $d/note", "echo odd. 1<>$d/note"}[i%2]
		changes = append(changes, lab.InOwnSecond(func() { con.Succeeds("for d in /root /data; do " + write + "; sync $d/note $d; done") }))
		for range i % 2 * rand.N(3) {
			nextBase(c, "db")
		}
	}
	c.Archived("w", "db", time.Now().Add(time.Second))
	for _, path := range []string{"/root/note", "/data/note"} {
		var list []client.FileVersion
		c.Must(json.Unmarshal([]byte(c.Ask("a", "archive", "versions", "db", path, "--format", "json")), &list))
		if !slices.EqualFunc(changes, list[1:], func(s lab.Span, v client.FileVersion) bool { return s.EndsAt(v.Time) }) {
			c.Fatalf("%s has changed at %v: %+v", path, changes, list)
		}
		if got := c.Ask("a", "archive", "fetch", "db", path, "--at", lab.TimeArgument(list[3].Time)); got != "even\n" {
			c.Fatalf("the third version of %s is %q", path, got)
		}
	}
	c.Ask("a", "archive", "versions", "db", "/etc/passwd")
	if all := lab.Must(client.NewClient(c.Path("a", "run")).Tasks(t.Context(), "db")); all[len(all)-1].Phase != "read" {
		c.Fatalf("a file that has not changed has needed a replay: %+v", all[len(all)-1])
	}
	lab.Report(t, "The %d versions of a file were listed exactly, on ext4 and on XFS.", len(changes))
}
