// SPDX-License-Identifier: Apache-2.0

//go:build e2e

package e2e

import (
	"context"
	"fmt"
	"math/rand/v2"
	"os"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"tandem/client"
	"tandem/internal/base/tier"
	"tandem/internal/cluster"
	"tandem/internal/cluster/vmspec"
)

// newWebCluster makes a cluster of hosts with the protected VM web on the first one, and a client that writes to it.
func newWebCluster(t *testing.T, disk string, hosts ...string) (*lab, *writer) {
	t.Helper()
	img := guest(t)
	l, _ := newCluster(t, img, hosts...)
	if disk == vmspec.Replicated {
		img = guest(t) // the store holds the first one open
	}
	l.ask(hosts[0], "create", "web", "--image", img, "--memory", "256M", "--ft", "--start", "--host", hosts[0],
		"--disk", disk, "--network", "switch:10.99.0.1:7077", "--timeout", "2s")
	l.awaitBackups(1)
	return l, startCalm(l.database())
}

// awaitBackups waits until web has exactly n backups, and all of them could take over.
func (l *lab) awaitBackups(n int) (v client.VMInfo) {
	l.t.Helper()
	l.until(fmt.Sprint(n, " backups"), 5*time.Minute, func() bool {
		v = l.vm("n1", "web")
		return v.Protected && v.Primary.State == "running" && v.BackupsReady == n && len(v.Backups()) == n && (v.Move == nil || v.Move.Ended())
	})
	return v
}

// staysProtected runs a command, and checks that web has a backup that could take over at every look meanwhile.
// On a busy machine a vote of etcd may be missed for a moment, which is no fault of the command.
func (l *lab) staysProtected(backups int, command ...string) client.VMInfo {
	l.t.Helper()
	ctx, stop := context.WithCancel(l.t.Context())
	defer stop()
	gap := make(chan string, 1)
	go func() {
		defer close(gap)
		for daemon := client.NewClient(l.path("n1", "run")); ctx.Err() == nil; time.Sleep(10 * time.Millisecond) {
			if v, err := daemon.VM(ctx, "web"); err == nil && (v.BackupsReady == 0 || !v.Protected && v.Status != cluster.NoArbiter.String()) {
				gap <- fmt.Sprintf("%s (%s); primary %+v, backup %+v", v.Status, v.Detail, v.Primary, v.Backup)
				return
			}
		}
	}()
	progress := regexp.MustCompile(`(?m)^moving to n\d(: \d+ % .*)?\n`)
	if _, diag, code := l.try("n2", command...); code != 0 || progress.ReplaceAllString(diag, "") != "" {
		l.fatalf("tandem %v: exit %d: %s\n%s", command, code, diag, l.ask("n1", "events", "web"))
	}
	v := l.awaitBackups(backups)
	stop()
	if text, is := <-gap; is {
		l.fatalf("during tandem %v the VM was %s\n%s", command, text, l.ask("n1", "events", "web"))
	}
	return v
}

// killCopy kills a host's copy of web, if it has one.
func (l *lab) killCopy(host string) bool {
	if _, err := os.Stat(l.path(host, "run", "vms", "web", "control.sock")); err != nil {
		return false
	}
	pid := l.pid(host, "web")
	return slices.Contains(l.pids(host), pid) && syscall.Kill(pid, syscall.SIGKILL) == nil
}

func (l *lab) endWithoutRestart(w *writer) {
	l.t.Helper()
	acked, err := w.end()
	events := l.ask("n1", "events", "web")
	if err != nil || strings.Contains(events, cluster.ColdRestart.String()) {
		l.fatalf("the client: %v; the events:\n%s", err, events)
	}
	report(l.t, "The VM was never restarted, and none of %d acknowledged writes was lost.", acked)
}

// A VM with a replicated disk stays protected while its primary moves. With a second backup it survives the
// loss of two copies at once, on one TCP connection.
func TestClusterBackups(t *testing.T) {
	t.Parallel()
	l, w := newWebCluster(t, "replicated", "n1", "n2", "n3")
	to := l.vm("n1", "web").Backup.Node
	if v := l.staysProtected(1, "migrate", "web", "--to", to); v.Primary.Node != to {
		t.Errorf("the primary is on %s, want %s", v.Primary.Node, to)
	}
	v := l.staysProtected(2, "set", "web", "--backups", "2")
	if out := l.ask("n3", "ft", "status", "web"); strings.Count(out, "(protected)") != 2 {
		t.Errorf("ft status does not show two backups:\n%s", out)
	}
	if !l.killCopy(v.Primary.Node) || !l.killCopy(v.Backup.Node) {
		t.Fatal("a copy was not running")
	}
	l.until("the second backup has taken over", time.Minute, func() bool {
		now := l.vm("n1", "web")
		return now.Primary != nil && now.Primary.Node == v.MoreBackups[0].Node && now.Primary.State == "running"
	})
	l.endWithoutRestart(w)
}

// N times, a copy is asked to move, and a random copy is killed at a random moment of the move. The VM is
// never restarted from its disk. Every other group of ten moves is made with two backups.
func TestChaosClusterMoves(t *testing.T) {
	tier.Trial(t)
	n := tier.Rounds(10)
	disk, hosts := "nbd://10.99.0.1:10809/web", []string{"n1", "n2", "n3", "n4"}
	if os.Getenv("TANDEM_DISK") == "replicated" {
		disk = "replicated"
	}
	l, w := newWebCluster(t, disk, hosts...)
	began := time.Now()
	l.staysProtected(1, randomMove(l.awaitBackups(1), hosts)...)
	span := time.Since(began)
	for i := range n {
		backups := 1 + i/min(10, (n+1)/2)%2
		l.ask("n1", "set", "web", "--backups", strconv.Itoa(backups))
		command := randomMove(l.awaitBackups(backups), hosts)
		l.ask("n1", append(command, "--no-wait")...)
		wait := rand.N(span)
		time.Sleep(wait)
		victim := hosts[rand.IntN(len(hosts))]
		for tries := 0; !l.killCopy(victim); tries++ {
			if victim = hosts[rand.IntN(len(hosts))]; tries > 100 {
				l.fatalf("no copy is running")
			}
		}
		time.Sleep(time.Second) // until the records show the loss
		v := l.awaitBackups(backups)
		t.Logf("%d: %d backups, %v, killed on %s after %v: done %v %s; the client waited %v", i+1, backups, command, victim,
			wait.Round(time.Millisecond), v.Move.Done, v.Move.Over, w.gap().Round(time.Millisecond))
		if events := l.ask("n1", "events", "web"); strings.Contains(events, cluster.ColdRestart.String()) {
			l.fatalf("the VM was restarted from its disk:\n%s", events)
		}
	}
	l.endWithoutRestart(w)
}

// randomMove returns a command that moves the primary or a backup.
func randomMove(v client.VMInfo, hosts []string) []string {
	for {
		to := hosts[rand.IntN(len(hosts))]
		switch {
		case to == v.Primary.Node:
		case rand.IntN(2) == 0 || slices.ContainsFunc(v.Backups(), func(c *client.CopyInfo) bool { return c.Node == to }):
			return []string{"migrate", "web", "--to", to}
		default:
			return []string{"ft", "migrate-backup", "web", "--to", to}
		}
	}
}
