// SPDX-License-Identifier: Apache-2.0

package processes

import (
	"errors"
	"os"
	"os/exec"
	"strings"
	"testing"
	"time"

	"tandem/internal/cluster/node/local"
	"tandem/internal/cluster/node/system"
	"tandem/internal/cluster/observe"
	"tandem/internal/cluster/registry"
)

// A host starts the backup that the owner of the epoch has ordered there, once, and none of a VM that is to be off.
func TestOrdered(t *testing.T) {
	for _, c := range []struct {
		power, begun bool
		owner, host  string
		want         bool
	}{{true, false, "P", "b", true}, {false, false, "P", "b", false}, {true, true, "P", "b", false}, {true, false, "Q", "b", false}, {true, false, "P", "c", false}} {
		s := &registry.Snapshot{Claims: map[string]registry.Claim{"vm": {Epoch: 3, Owner: c.owner}}, Copies: map[string]map[string]registry.Copy{"vm": {}},
			States: map[string]registry.State{"vm": {Backup: &registry.Backup{Host: "b", Token: "B", Owner: "P", Epoch: 3}}}}
		if c.begun {
			s.Copies["vm"]["b"] = registry.Copy{Token: "B"}
		}
		if got := ordered(s, registry.VM{Name: "vm", Power: c.power}, c.host); got != c.want {
			t.Errorf("%+v: %v", c, got)
		}
	}
}

// A program boots the newest version of machines by itself, and others when told.
func TestBoots(t *testing.T) {
	ex := &Executor{local: &local.Host{Options: local.Options{Versions: []uint32{6, 7}}}}
	if old, now := ex.versionFlags(6), ex.versionFlags(7); len(old) != 2 || old[1] != "6" || now != nil {
		t.Errorf("6: %v, 7: %v", old, now)
	}
}

// An ordered backup is judged once, by the primary's word, its own node's, and time;
// one that was never ready, or not for long, counts as a failure of its host.
func TestJudge(t *testing.T) {
	now := time.Unix(10_000, 0)
	alive := registry.Copy{Token: "B", Alive: true}
	ready := registry.Copy{Token: "B", Alive: true, State: "Replaying"}
	for _, c := range []struct {
		name     string
		age      time.Duration
		ready    bool
		epoch    uint64
		primary  string
		while    time.Duration
		copy     registry.Copy
		isReady  bool
		over     string
		failures int
	}{
		{"on its way", time.Second, false, 3, "Syncing", time.Hour, alive, false, "", 1},
		{"ready", time.Second, false, 3, "Protected", time.Hour, ready, true, "", 0},
		{"another one's readiness", time.Second, false, 3, "Protected", time.Hour, registry.Copy{Token: "old", Alive: true}, false, "", 1},
		{"ended", time.Second, false, 3, "Solo", time.Hour, registry.Copy{Token: "B", End: "failed"}, false, "exited", 2},
		{"ended with its VM", time.Second, true, 3, "Protected", time.Hour, registry.Copy{Token: "B", End: "off"}, true, "", 1},
		{"never came", time.Minute, false, 3, "Solo", time.Hour, registry.Copy{}, false, "did not reach", 2},
		{"the primary had to wait itself", time.Minute, false, 3, "Solo", time.Second, alive, false, "", 1},
		{"the one before has come after all", time.Minute, false, 3, "Protected", time.Second, alive, false, "", 1},
		{"slow clone", time.Hour, false, 3, "Syncing", time.Hour, alive, false, "", 1},
		{"lost soon", 10 * time.Second, true, 4, "Solo", time.Hour, alive, true, "continues alone", 2},
		{"lost after long", time.Hour, true, 4, "Solo", time.Hour, alive, true, "continues alone", 1},
	} {
		st := registry.State{Failures: 1, Backup: &registry.Backup{Host: "b", Token: "B", Owner: "P", Epoch: 3, Since: now.Add(-c.age).Unix(), Ready: c.ready}}
		got, text := judgeBackup(st, registry.Claim{Epoch: c.epoch, Owner: "P"}, c.primary, c.while, c.copy, now)
		if got.Backup.Ready != c.isReady || !strings.Contains(got.Backup.Over, c.over) || (c.over == "") != (got.Backup.Over == "") || got.Failures != c.failures {
			t.Errorf("%s: ready %v, over %q, %d failures", c.name, got.Backup.Ready, got.Backup.Over, got.Failures)
		}
		if changed := got.Backup.Over != "" || got.Backup.Ready != c.ready; changed != (text != "") {
			t.Errorf("%s: changed %v, told %q", c.name, changed, text)
		}
		if got.Backup.Over != "" {
			if _, again := judgeBackup(got, registry.Claim{Epoch: c.epoch}, c.primary, c.while, c.copy, now); again != "" {
				t.Errorf("%s: judged twice: %s", c.name, again)
			}
		}
	}
}

// A process is told from another one that got its number, and a zombie from a process.
func TestStartTime(t *testing.T) {
	self, ok := (system.Linux{}).StartTime(os.Getpid())
	if again, _ := (system.Linux{}).StartTime(os.Getpid()); !ok || self == 0 || again != self {
		t.Errorf("our own: %d, %v", self, ok)
	}
	cmd := exec.Command("true")
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	for end := time.Now().Add(10 * time.Second); ; {
		if _, ok := (system.Linux{}).StartTime(cmd.Process.Pid); !ok {
			break // a zombie now
		}
		if time.Now().After(end) {
			t.Fatal("a process that has ended counts as one that runs")
		}
		time.Sleep(time.Millisecond)
	}
	_ = cmd.Wait()
	if _, ok := (system.Linux{}).StartTime(0); ok {
		t.Error("process 0")
	}
}

// A replica is found by its token before it listens anywhere. A later process with the same arguments is not taken for it, nor is another user's.
func TestFindReplica(t *testing.T) {
	token, dir := NewToken(), t.TempDir()
	var pids []int
	for range 2 {
		cmd := exec.CommandContext(t.Context(), "sh", "-c", "echo; read line", "replica", "--owner", token)
		_, noInput := cmd.StdinPipe()
		out, noOutput := cmd.StdoutPipe()
		if err := errors.Join(noInput, noOutput, cmd.Start()); err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = cmd.Wait() })
		if _, err := out.Read(make([]byte, 1)); err != nil {
			t.Fatal(err)
		}
		pids = append(pids, cmd.Process.Pid)
	}
	for token, want := range map[string]int{token: pids[0], token[:8]: 0} {
		if got := (system.Linux{}).FindReplica(token, dir); got != want {
			t.Errorf("%s leads to process %d, want %d", token, got, want)
		}
	}
	if os.Chown(dir, os.Getuid()+1, -1) != nil {
		dir = "/" // which is root's
	}
	if got := (system.Linux{}).FindReplica(token, dir); got != 0 {
		t.Errorf("process %d is taken for the replica of another user", got)
	}
}

// A copy is ended only if it can never go on: one that could is left alone, whatever
// else is lost.
func TestUseless(t *testing.T) {
	order := registry.Backup{Host: "b", Token: "B", Owner: "P", Epoch: 3}
	over := order
	over.Over = "lost"
	claim := registry.Claim{Epoch: 3, Owner: "P", Node: "a"}
	alive := registry.Copy{Token: "P", Alive: true}
	for _, c := range []struct {
		name        string
		p           process
		state       string
		claim       registry.Claim
		order       *registry.Backup
		primary     registry.Copy
		unheard, is bool
	}{
		{"owner", process{Token: "P", Role: observe.RolePrimary, Epoch: 3}, "Solo", claim, nil, alive, false, false},
		{"start under way", process{Token: "N", Role: observe.RolePrimary, Epoch: 4}, "", claim, nil, alive, false, false},
		{"primary that lost the claim", process{Token: "O", Role: observe.RolePrimary, Epoch: 2}, "Protected", claim, nil, alive, false, true},
		{"start that came second", process{Token: "O", Role: observe.RolePrimary, Epoch: 3}, "", claim, nil, alive, false, true},
		{"backup", process{Token: "B", Role: observe.RoleBackup, Epoch: 4}, "Replaying", claim, &order, alive, false, false},
		{"backup in the making", process{Token: "B", Role: observe.RoleBackup, Epoch: 4}, "Receiving", claim, &order, alive, false, false},
		{"backup that goes live", process{Token: "B", Role: observe.RoleBackup, Epoch: 4}, "Draining", claim, &order, alive, true, false},
		{"backup that went live", process{Token: "B", Role: observe.RoleBackup, Epoch: 4}, "Solo", registry.Claim{Epoch: 4, Owner: "B", Node: "b"}, &order, alive, true, false},
		{"backup without a primary to clone", process{Token: "B", Role: observe.RoleBackup, Epoch: 4}, "Receiving", claim, &order, alive, true, true},
		{"backup of a dead primary", process{Token: "B", Role: observe.RoleBackup, Epoch: 4}, "", claim, &order, registry.Copy{Token: "P"}, false, true},
		{"order withdrawn", process{Token: "B", Role: observe.RoleBackup, Epoch: 4}, "Replaying", claim, nil, alive, false, true},
		{"order over", process{Token: "B", Role: observe.RoleBackup, Epoch: 4}, "Receiving", claim, &over, alive, false, true},
		{"lost by its primary", process{Token: "B", Role: observe.RoleBackup, Epoch: 4}, "Replaying", registry.Claim{Epoch: 4, Owner: "P", Node: "a"}, &order, alive, false, true},
	} {
		c.p.VM, c.p.status.State = "vm", c.state
		s := &registry.Snapshot{Claims: map[string]registry.Claim{"vm": c.claim}, States: map[string]registry.State{"vm": {Backup: c.order}},
			Copies: map[string]map[string]registry.Copy{"vm": {"a": c.primary}}, Alive: map[string]registry.Alive{"a": {}}}
		if c.unheard {
			delete(s.Alive, "a")
		}
		if got := useless(s, &c.p); got != c.is {
			t.Errorf("%s: %v", c.name, got)
		}
	}
}
