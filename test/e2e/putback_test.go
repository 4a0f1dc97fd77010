// SPDX-License-Identifier: Apache-2.0

//go:build e2e

package e2e

import (
	"encoding/json"
	"slices"
	"strings"
	"testing"
	"time"

	"tandem/client"
	"tandem/internal/base/tier"
	"tandem/internal/image"
)

// agentGuest returns a copy of an image with the guest agent.
func agentGuest(t *testing.T) string {
	binary(t)
	return copyImage(t, must(cachedImage(image.AMD64, "agent-amd64", "qemu-guest-agent", "--size", "256M")))
}

// awaitPutBack waits until files can be put back into a VM.
func (l *lab) awaitPutBack(vm string) {
	l.until("the guest agent", patience, func() bool { return l.vm("w", vm).Agent != nil })
	l.archived("w", vm, time.Now())
}

// Files go back into a running guest, although its primary's server is lost in the middle, and the moment that is named undoes that.
func TestPutBack(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	c := newTwoServers(t, "none")
	c.addArchive(c.path("vault"))
	c.create("db", agentGuest(t), "--disk", "replicated", "--archive", "offsite")
	con := c.login("w", "db")
	c.awaitPutBack("db")
	const describe = "(cd /share; ls -lnA --full-time | tail -n +2; cksum *)"
	good := con.momentAfter("mkdir /share && cd /share && head -c 9M /dev/urandom >big && echo one >ledger && chown 7:8 * && " + describe + " >/good")
	con.momentAfter("echo two >ledger && touch -r big ledger ransom && rm big && " + describe + " >/bad")
	v := c.protected("db")
	host, daemon := v.Backup.Node, client.NewClient(c.path(v.Backup.Node, "run"))
	command := []string{"archive", "put-back", "db", "/share", "--remove-added", "--format", "json", "--at"}

	answer := make(chan [2]string, 1)
	go func() {
		out, said, _ := c.tryOnce(host, append(command, typed(good))...)
		answer <- [2]string{out, said}
	}()
	c.until("a part is written", 5*time.Minute, func() bool {
		all, _ := daemon.Tasks(t.Context(), "db")
		return len(answer) > 0 || slices.ContainsFunc(all, func(task client.Task) bool { return task.Phase == "write" && task.Done > 0 })
	})
	c.powerOff(v.Primary.Node)
	var r client.PutBackReport
	if got := <-answer; json.Unmarshal([]byte(got[0]), &r) != nil || r.Error != "" || r.Restore != 2 || r.Added != 1 {
		c.fatalf("%s", got)
	}
	con = c.console(host, "db")
	con.ask("echo ready$((1+1))", "ready2")
	con.succeeds(describe + " | cmp - /good")
	c.ask(host, append(command, typed(r.Undo))...)
	con.succeeds(describe + " | cmp - /bad")

	c.refused(host, "archive put-back db /share/typo --at "+typed(good), "/share/typo")
	if tasks := c.ask(host, "task", "list", "--format", "json"); strings.Contains(tasks, "/share") {
		t.Errorf("the tasks name the guest's files: %s", tasks)
	}
}
