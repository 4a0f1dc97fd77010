// SPDX-License-Identifier: Apache-2.0

//go:build e2e

package archive

import (
	"encoding/json"
	"slices"
	"strings"
	"testing"
	"time"

	"tandem/client"
	"tandem/internal/base/tier"
	"tandem/test/lab"
)

// Files go back into a running guest, although its primary's server is lost in the middle, and the moment that is named undoes that.
func TestPutBack(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	c := lab.NewTwoServers(t, "none")
	c.AddArchive(c.Path("vault"))
	c.Create("db", lab.AgentGuest(t), "--disk", "replicated", "--archive", "offsite")
	con := c.Login("w", "db")
	c.AwaitPutBack("db")
	const describe = "(cd /share; ls -lnA --full-time | tail -n +2; cksum *)"
	good := momentAfter(con, "mkdir /share && cd /share && head -c 9M /dev/urandom >big && echo one >ledger && chown 7:8 * && "+describe+" >/good")
	momentAfter(con, "echo two >ledger && touch -r big ledger ransom && rm big && "+describe+" >/bad")
	v := c.Protected("db")
	host, daemon := v.Backup.Node, client.NewClient(c.Path(v.Backup.Node, "run"))
	command := []string{"archive", "put-back", "db", "/share", "--remove-added", "--format", "json", "--at"}

	answer := make(chan [2]string, 1)
	go func() {
		out, said, _ := c.TryOnce(host, append(command, lab.TimeArgument(good))...)
		answer <- [2]string{out, said}
	}()
	c.Until("a part is written", 5*time.Minute, func() bool {
		all, _ := daemon.Tasks(t.Context(), "db")
		return len(answer) > 0 || slices.ContainsFunc(all, func(task client.Task) bool { return task.Phase == "write" && task.Done > 0 })
	})
	c.PowerOff(v.Primary.Node)
	var r client.PutBackReport
	if got := <-answer; json.Unmarshal([]byte(got[0]), &r) != nil || r.Error != "" || r.Restore != 2 || r.Added != 1 {
		c.Fatalf("%s", got)
	}
	con = c.Console(host, "db")
	con.Ask("echo ready$((1+1))", "ready2")
	con.Succeeds(describe + " | cmp - /good")
	c.Ask(host, append(command, lab.TimeArgument(r.Undo))...)
	con.Succeeds(describe + " | cmp - /bad")

	c.Refused(host, "archive put-back db /share/typo --at "+lab.TimeArgument(good), "/share/typo")
	if tasks := c.Ask(host, "task", "list", "--format", "json"); strings.Contains(tasks, "/share") {
		t.Errorf("the tasks name the guest's files: %s", tasks)
	}
}

// A put-back refuses a moved link and an open file. The other server continues it when its own dies, and keeps what was saved meanwhile.
func TestPutBackLosesNothing(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	c := lab.NewTwoServers(t, "none")
	c.AddArchive(c.Path("vault"))
	c.Create("db", lab.AgentGuest(t), "--disk", "replicated", "--archive", "offsite")
	con := c.Login("w", "db")
	c.AwaitPutBack("db")
	good := momentAfter(con, "mkdir /share && ln -s share /link && cd /share && head -c 7M /dev/urandom >big && echo one | tee ledger notes && cksum big ledger >/good")
	at := " --at " + lab.TimeArgument(good)
	con.Succeeds("rm big /link && ln -s tmp /link && echo two >ledger && exec 7>>ledger")
	v := c.Protected("db")
	lost, other := v.Primary.Node, v.Backup.Node
	c.Refused(lost, "archive put-back db /link/ledger"+at, "/link no longer leads to share")
	command := strings.Fields("archive put-back db /share --remove-added" + at)
	if _, said, code := c.TryOnce(lost, command...); code != 1 || !strings.Contains(said, "/share/ledger: it is open for writing") {
		c.Fatalf("exit %d: %s", code, said)
	}

	ended := make(chan struct{})
	go func() {
		defer close(ended)
		q := client.PutBackRequest{Moment: client.Moment{Time: good}, Path: "/share", RemoveAdded: true, Force: true}
		_, _ = client.NewClient(c.Path(lost, "run")).PutBack(t.Context(), "db", q) // the answer is lost with the server
	}()
	var task client.Task
	daemon := client.NewClient(c.Path(other, "run"))
	c.Until("the task writes", 5*time.Minute, func() bool {
		all, _ := daemon.Tasks(t.Context(), "db")
		return slices.ContainsFunc(all, func(each client.Task) bool { task = each; return each.Phase == "write" })
	})
	con.Succeeds("echo saved | tee notes new")
	c.PowerOff(lost)
	<-ended
	id := task.ID
	c.Until("the task ends", 5*time.Minute, func() bool { task, _ = daemon.Task(t.Context(), id); return task.Over() })
	if task.Host != other || !strings.Contains(task.Error, "2 of its paths, because what was saved") {
		c.Fatalf("%+v", task)
	}
	con = c.Console(other, "db")
	con.Ask("echo ready$((1+1))", "ready2")
	con.Succeeds("cksum big ledger | cmp - /good && grep saved notes && grep saved new")
}
