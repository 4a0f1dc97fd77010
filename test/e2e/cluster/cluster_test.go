// SPDX-License-Identifier: Apache-2.0

//go:build e2e

// Package cluster tests the daemons: membership, the API, replicated disks, power cuts, checks and notifications.
package cluster

import (
	"encoding/json"
	"fmt"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"tandem/client"
	"tandem/internal/base/tier"
	"tandem/test/lab"
)

// Three hosts make a cluster; a VM with FT is protected on two of them; its primary's
// host dies with all its processes; the VM goes on over the same TCP connection with
// every acknowledged write, and is protected again on the third without a hand. A
// daemon that was killed adopts its replica. ft status tells by its exit code.
func TestCluster(t *testing.T) {
	t.Parallel()
	img := lab.Guest(t)
	hosts := []string{"n1", "n2", "n3"}
	l, daemons := lab.NewCluster(t, img, hosts...)
	l.Ask("n2", "create", "web", "--image", img, "--memory", "256M", "--engine", "jit", "--ft", "--host", "n1",
		"--disk", "nbd://10.99.0.1:10809/web", "--network", "switch:10.99.0.1:7077", "--timeout", "1s")
	if _, _, code := l.Try("n3", "ft", "status", "web"); code != 3 {
		t.Errorf("ft status of a VM that does not run: exit %d, want 3", code)
	}
	l.Ask("n3", "start", "web")
	l.Until("protected", 2*time.Minute, func() bool { return l.VM("n2", "web").Protected })
	if _, _, code := l.Try("n3", "ft", "status", "web"); code != 0 {
		t.Errorf("ft status of a protected VM: exit %d, want 0", code)
	}
	var before client.VMInfo
	if err := json.Unmarshal([]byte(l.Ask("n2", "info", "web", "--format", "json")), &before); err != nil {
		t.Fatal(err)
	}
	t.Logf("protected: primary on %s, backup on %s", before.Primary.Node, before.Backup.Node)
	l.Confined(before.Primary.Node, "web")
	l.Confined(before.Backup.Node, "web")

	c := l.Database()
	defer c.C.Close()
	acked := 0
	write := func(d time.Duration) (longest time.Duration) {
		t.Helper()
		for end := time.Now().Add(d); time.Now().Before(end); acked++ {
			asked := time.Now()
			if s, err := c.Ask(fmt.Sprintf("SET k%d v%d", acked, acked)); err != nil || s != "+OK" {
				l.Fatalf("write %d on the one connection: %q, %v", acked, s, err)
			}
			longest = max(longest, time.Since(asked))
		}
		return longest
	}
	write(time.Second)

	// The daemon of the backup's host is killed and started again at once: its replica
	// lives on. Before it has its vote again, another host's loss would be one too many.
	syscall.Kill(daemons[before.Backup.Node].Process.Pid, syscall.SIGKILL)
	l.Node(before.Backup.Node)
	l.Until("the new daemon has its vote", time.Minute, func() bool { return l.VM(before.Backup.Node, "web").Protected })
	write(time.Second)

	victim := before.Primary.Node
	third := ""
	for _, h := range hosts {
		if h != victim && h != before.Backup.Node {
			third = h
		}
	}
	killed := time.Now()
	l.Crash(victim)
	longest := write(time.Second)
	t.Logf("%s is dead; the backup is live after %v, the client's longest wait is %v", victim, l.Live(before.Backup.Node, "web").Sub(killed), longest)
	// A new backup is made without a hand; but of three votes two are left, which
	// don't outlive another host, and the status says so.
	var after client.VMInfo
	l.Until("a backup again", time.Minute, func() bool {
		write(200 * time.Millisecond)
		after = l.VM(third, "web")
		return after.Status == "not protected: no arbiter" && after.Epoch > before.Epoch && after.Backup.State == "protected"
	})
	t.Logf("a backup again %v after the kill: primary on %s, backup on %s; %s", time.Since(killed), after.Primary.Node, after.Backup.Node, after.Detail)
	if after.Primary.Node != before.Backup.Node || after.Backup.Node != third {
		t.Errorf("primary on %s, backup on %s; want %s, %s", after.Primary.Node, after.Backup.Node, before.Backup.Node, third)
	}
	write(time.Second)
	for i := range acked {
		if _, err := c.Ask(fmt.Sprintf("GET k%d", i)); err != nil {
			l.Fatalf("read %d: %v", i, err)
		}
		if s, err := c.In.ReadString('\n'); err != nil || strings.TrimSpace(s) != fmt.Sprintf("v%d", i) {
			l.Fatalf("key %d holds %q, %v", i, s, err)
		}
	}
	t.Logf("%d acknowledged writes, none lost, one connection", acked)
	for _, want := range []string{"clone backup", "is the VM now", "protected: the backup on " + third} {
		if out := l.Ask(third, "events", "web"); !strings.Contains(out, want) {
			t.Errorf("the events don't tell %q:\n%s", want, out)
		}
	}

	// The dead host comes back and is a member as before; then the backup's is evacuated.
	l.Node(victim)
	l.Until(victim+" is back", time.Minute, func() bool {
		return strings.Contains(consoleLine(l, third, "nodes", victim), "up") && l.VM(third, "web").Protected
	})
	l.Ask(third, "cluster", "evacuate", third, "--no-wait")
	l.Until("the backup has moved", time.Minute, func() bool {
		write(200 * time.Millisecond)
		v := l.VM(third, "web")
		return v.Protected && v.Backup.Node == victim
	})
	if v := l.VM(third, "web"); v.Primary.Node != before.Backup.Node {
		t.Errorf("the primary is on %s, want %s: nobody asked it to move", v.Primary.Node, before.Backup.Node)
	}
	// Then the primary's: the roles change under the client, and a new backup follows.
	l.Ask(third, "cluster", "restore", third)
	l.Ask(third, "cluster", "evacuate", before.Backup.Node, "--no-wait")
	l.Until("the primary has moved", time.Minute, func() bool {
		write(200 * time.Millisecond)
		v := l.VM(third, "web")
		return v.Protected && v.Primary.Node == victim && v.Backup.Node == third
	})
	l.Ask(third, "cluster", "restore", before.Backup.Node)
	operate(l, c, before.Backup.Node)
	l.Ask(third, "ft", "disable", "web")
	l.Until("no backup", time.Minute, func() bool { v := l.VM(third, "web"); return v.Backup == nil })
	// A VM without FT moves by a clone, and has no backup after it.
	l.Ask(victim, "migrate", "web", "--to", lab.Elsewhere(l.VM(third, "web").Primary.Node, hosts))
	l.Until("one copy", time.Minute, func() bool { v := l.VM(third, "web"); return v.Primary != nil && v.Backup == nil })
	l.Ask(third, "stop", "web")
	l.Until("stopped", time.Minute, func() bool { v := l.VM(third, "web"); return v.Status == "not protected: not running" })
	l.Ask(third, "delete", "web", "--yes")
	l.Until("deleted", time.Minute, func() bool { _, _, code := l.Try(third, "info", "web"); return code == 1 })
}

// operate moves copies of the VM between hosts, kills its primary by the command for
// that, and resets it, from a host that has no copy: a client's connection lives until
// the reset, and somebody at the console sees it all.
func operate(l *lab.Lab, c *lab.Redis, free string) {
	l.T.Helper()
	w := lab.StartWriter(c)
	v := l.VM(free, "web")
	one, two := v.Primary.Node, v.Backup.Node
	begin := time.Now()
	at := func(primary, backup string) {
		l.T.Helper()
		l.Until("the primary on "+primary+", the backup on "+backup, time.Minute, func() bool {
			v = l.VM(free, "web")
			return v.Protected && v.Primary.Node == primary && v.Backup.Node == backup
		})
		l.T.Logf("primary on %s, backup on %s after %v; the client waited %v", primary, backup, time.Since(begin).Round(10*time.Millisecond), w.Gap().Round(time.Millisecond))
		begin = time.Now()
	}
	if _, diag, code := l.Try(free, "migrate", "web", "--to", one); code != 1 || !strings.Contains(diag, "already") {
		l.T.Errorf("a move to where it is: exit %d: %s", code, diag)
	}
	l.Ask(free, "ft", "migrate-backup", "web", "--to", free)
	at(one, free)
	l.Ask(two, "migrate", "web", "--to", two) // where no copy is: two steps
	l.Until("protected", time.Minute, func() bool { v = l.VM(free, "web"); return v.Protected && v.Primary.Node == two })
	at(two, v.Backup.Node)
	l.Ask(one, "migrate", "web", "--to", v.Backup.Node) // one step
	l.Until("protected", time.Minute, func() bool { v = l.VM(free, "web"); return v.Protected && v.Primary.Node != two })
	at(v.Primary.Node, v.Backup.Node)
	console := l.Console(free, "web")
	console.Ask("echo joined=$((1+1))", "joined=2")
	out := l.Ask(free, "ft", "test-failover", "web", "--yes")
	l.T.Logf("test-failover: the client waited %v\n%s", w.Gap().Round(time.Millisecond), out)
	if acked, err := w.End(); err != nil {
		l.Fatalf("%v", err)
	} else {
		l.T.Logf("%d writes while copies moved, none lost, one connection", acked)
	}
	console.Expect("reconnecting to the VM")
	console.Ask("echo console=$((40+2))", "console=42")
	l.Ask(free, "reset", "web", "--yes")
	console.Expect(lab.Ready)
	console.In.Close()
	_ = console.Cmd.Process.Signal(syscall.SIGTERM)
	if out := l.Ask(free, "events", "web"); !strings.Contains(out, "as requested") || !strings.Contains(out, "the reset button was pressed") {
		l.T.Errorf("the events don't tell of it:\n%s", out)
	}
}

// Four hosts have three voters and a spare. A host that is lost for good is replaced in
// both of its roles without a hand: the VM has a backup elsewhere, and the spare gets
// the dead one's vote, so that it is protected again in full. What returns later is a
// spare. etcd's leader is never where the VM's copies are for long.
func TestSpare(t *testing.T) {
	tier.Trial(t)
	t.Parallel()
	img := lab.Guest(t)
	hosts := []string{"n1", "n2", "n3", "n4"}
	l, _ := lab.NewCluster(t, img, hosts...)
	l.Until("a spare", time.Minute, func() bool { return strings.Contains(consoleLine(l, "n1", "nodes", "n4"), "spare") })
	l.Ask("n2", "create", "web", "--image", img, "--memory", "256M", "--engine", "jit", "--ft", "--start", "--host", "n1",
		"--disk", "nbd://10.99.0.1:10809/web", "--network", "switch:10.99.0.1:7077")
	l.Until("protected", 2*time.Minute, func() bool { return l.VM("n2", "web").Protected })
	w := lab.StartCalm(l.Database())
	v := l.VM("n2", "web")
	victim, asked := v.Primary.Node, v.Backup.Node
	l.Until("etcd's leader is on a host without a copy", time.Minute, func() bool {
		return strings.Contains(l.Log(victim+"-node")+l.Log(asked+"-node"), "transferred etcd's leadership")
	})
	w.Gap()
	l.Crash(victim)
	lost := time.Now()
	l.Until("the spare has the vote of the lost host", 3*time.Minute, func() bool {
		out, _, _ := l.Try(asked, "nodes")
		return strings.Count(out, "voter") == 3 && !strings.Contains(consoleLine(l, asked, "nodes", victim), "voter")
	})
	l.Until("protected by the other three", time.Minute, func() bool {
		now := l.VM(asked, "web")
		return now.Protected && now.Epoch > v.Epoch && now.Primary.Node != victim && now.Backup.Node != victim
	})
	t.Logf("%s of four is lost for good: protected again after %v; the client waited %v", victim, time.Since(lost).Round(time.Second), w.Gap().Round(time.Millisecond))
	l.Node(victim)
	l.Until("it is back as a spare", 2*time.Minute, func() bool { return strings.Contains(consoleLine(l, victim, "nodes", victim), "spare") })
	l.Until("protected still", time.Minute, func() bool { return l.VM(victim, "web").Protected })
	if acked, err := w.End(); err != nil {
		l.Fatalf("%v", err)
	} else {
		t.Logf("%d writes, none lost, one connection", acked)
	}
}

// consoleLine is the line of a table that begins with a name.
func consoleLine(l *lab.Lab, host, command, name string) string {
	out, _, _ := l.Try(host, command)
	for line := range strings.Lines(out) {
		if strings.HasPrefix(line, name+" ") {
			return line
		}
	}
	return ""
}

// Two hosts and a witness protect a VM: with two voters the status says that there is
// no arbiter, with the witness's vote the VM is protected, and when one host falls
// silent the other goes on. A VM whose only copy dies with its host is started elsewhere when an
// operator vouches for that, and both copies' end is survived from the disk.
func TestWitness(t *testing.T) {
	t.Parallel()
	img := lab.Guest(t)
	l := lab.New(t, "n1", "n2", "w")
	l.Start(lab.World, "store", "--listen", "10.99.0.1:10809", "--export", "vm="+filepath.Join(img, "disk.raw"), "--state", l.Dir)
	l.StartDaemon("n1")
	l.StartDaemon("n2")
	token := l.Found(lab.Network, "n1", "n2")
	l.Ask("n1", "cluster", "set", "--tie-breaker=false")
	l.Ask("n1", "create", "vm", "--image", img, "--memory", "256M", "--engine", "jit", "--ft", "--start", "--host", "n1",
		"--disk", "nbd://10.99.0.1:10809/vm", "--timeout", "1s")
	l.Until("no arbiter", time.Minute, func() bool { return l.VM("n2", "vm").Status == "not protected: no arbiter" })
	l.Ask("n1", "cluster", "set", "--tie-breaker")
	l.Until("a backup without a witness", 3*time.Minute, func() bool { return l.VM("n2", "vm").Status == "not protected: no witness" })
	l.Start("w", "witness", "--state", l.Path("w", "state"), "--run", l.Path("w", "run"), "--token", token, "--name", "w", "--address", "10.99.0.13")
	l.Until("protected", time.Minute, func() bool { return l.VM("n2", "vm").Protected })
	// n1 falls silent: no connection is refused, nothing is answered.
	cut := time.Now()
	l.IP("-n", l.NS(lab.World), "link", "set", "v-n1", "down")
	l.Until("n2 goes on", time.Minute, func() bool {
		v := l.VM("n2", "vm")
		return v.Primary != nil && v.Primary.Node == "n2" && v.Status == "not protected: needs backup"
	})
	t.Logf("n1 is silent; n2 goes on after %v", l.Live("n2", "vm").Sub(cut))
	l.Crash("n1")
	l.IP("-n", l.NS(lab.World), "link", "set", "v-n1", "up")
	l.Crash("n2")
	l.Node("n1")
	l.AskUntilAccepted("n1", "cluster", "dead", "n2")
	l.Until("started from its disk", time.Minute, func() bool {
		v := l.VM("n1", "vm")
		return v.Primary != nil && v.Primary.Node == "n1" && v.Primary.State == "running"
	})
	if out := l.Ask("n1", "events", "vm"); !strings.Contains(out, "cold restart vm") {
		t.Errorf("the events don't tell of the restart:\n%s", out)
	}
}
