// SPDX-License-Identifier: Apache-2.0

//go:build e2e

package failover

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
	"tandem/test/lab"
)

// newWebCluster makes a cluster of hosts with the protected VM web on the first one, and a client that writes to it.
func newWebCluster(t *testing.T, disk string, hosts ...string) (*lab.Lab, *lab.Writer) {
	t.Helper()
	img := lab.Guest(t)
	l, _ := lab.NewCluster(t, img, hosts...)
	if disk == "replicated" {
		img = lab.Guest(t) // the store holds the first one open
	}
	l.Ask(hosts[0], "create", "web", "--image", img, "--memory", "256M", "--ft", "--start", "--host", hosts[0],
		"--disk", disk, "--network", "switch:10.99.0.1:7077", "--timeout", "2s")
	awaitBackups(l, 1)
	return l, lab.StartCalm(l.Database())
}

// awaitBackups waits until web has exactly n backups, and all of them could take over.
func awaitBackups(l *lab.Lab, n int) (v client.VMInfo) {
	l.T.Helper()
	l.Until(fmt.Sprint(n, " backups"), 5*time.Minute, func() bool {
		v = l.VM("n1", "web")
		return v.Protected && v.Primary.State == "running" && v.BackupsReady == n && len(v.Backups()) == n && (v.Move == nil || v.Move.Ended())
	})
	return v
}

// staysProtected runs a command, and checks that web has a backup that could take over at every look meanwhile.
// On a busy machine a vote of etcd may be missed for a moment, which is no fault of the command.
func staysProtected(l *lab.Lab, backups int, command ...string) client.VMInfo {
	l.T.Helper()
	ctx, stop := context.WithCancel(l.T.Context())
	defer stop()
	gap := make(chan string, 1)
	go func() {
		defer close(gap)
		for daemon := client.NewClient(l.Path("n1", "run")); ctx.Err() == nil; time.Sleep(10 * time.Millisecond) {
			if v, err := daemon.VM(ctx, "web"); err == nil && (v.BackupsReady == 0 || !v.Protected && v.Status != cluster.NoArbiter.String()) {
				gap <- fmt.Sprintf("%s (%s); primary %+v, backup %+v", v.Status, v.Detail, v.Primary, v.Backup)
				return
			}
		}
	}()
	progress := regexp.MustCompile(`(?m)^moving to n\d(: \d+ % .*)?\n`)
	if _, diag, code := l.Try("n2", command...); code != 0 || progress.ReplaceAllString(diag, "") != "" {
		l.Fatalf("tandem %v: exit %d: %s\n%s", command, code, diag, l.Ask("n1", "events", "web"))
	}
	v := awaitBackups(l, backups)
	stop()
	if text, is := <-gap; is {
		l.Fatalf("during tandem %v the VM was %s\n%s", command, text, l.Ask("n1", "events", "web"))
	}
	return v
}

// killCopy kills a host's copy of web, if it has one.
func killCopy(l *lab.Lab, host string) bool {
	if _, err := os.Stat(l.Path(host, "run", "vms", "web", "control.sock")); err != nil {
		return false
	}
	pid := l.PID(host, "web")
	return slices.Contains(l.PIDs(host), pid) && syscall.Kill(pid, syscall.SIGKILL) == nil
}

func endWithoutRestart(l *lab.Lab, w *lab.Writer) {
	l.T.Helper()
	acked, err := w.End()
	events := l.Ask("n1", "events", "web")
	if err != nil || strings.Contains(events, cluster.ColdRestart.String()) {
		l.Fatalf("the client: %v; the events:\n%s", err, events)
	}
	lab.Report(l.T, "The VM was never restarted, and none of %d acknowledged writes was lost.", acked)
}

// A VM with a replicated disk stays protected while its primary moves. With a second backup it survives the
// loss of two copies at once, on one TCP connection.
func TestClusterBackups(t *testing.T) {
	t.Parallel()
	l, w := newWebCluster(t, "replicated", "n1", "n2", "n3")
	to := l.VM("n1", "web").Backup.Node
	if v := staysProtected(l, 1, "migrate", "web", "--to", to); v.Primary.Node != to {
		t.Errorf("the primary is on %s, want %s", v.Primary.Node, to)
	}
	v := staysProtected(l, 2, "set", "web", "--backups", "2")
	if out := l.Ask("n3", "ft", "status", "web"); strings.Count(out, "(protected)") != 2 {
		t.Errorf("ft status does not show two backups:\n%s", out)
	}
	if !killCopy(l, v.Primary.Node) || !killCopy(l, v.Backup.Node) {
		t.Fatal("a copy was not running")
	}
	l.Until("the second backup has taken over", time.Minute, func() bool {
		now := l.VM("n1", "web")
		return now.Primary != nil && now.Primary.Node == v.MoreBackups[0].Node && now.Primary.State == "running"
	})
	endWithoutRestart(l, w)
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
	staysProtected(l, 1, randomMove(awaitBackups(l, 1), hosts)...)
	span := time.Since(began)
	for i := range n {
		backups := 1 + i/min(10, (n+1)/2)%2
		l.Ask("n1", "set", "web", "--backups", strconv.Itoa(backups))
		command := randomMove(awaitBackups(l, backups), hosts)
		l.Ask("n1", append(command, "--no-wait")...)
		wait := rand.N(span)
		time.Sleep(wait)
		victim, killed := hosts[rand.IntN(len(hosts))], time.Now()
		for tries := 0; !killCopy(l, victim); tries++ {
			if victim = hosts[rand.IntN(len(hosts))]; tries > 100 {
				l.Fatalf("no copy is running")
			}
		}
		// Wait until the records show the loss. They never do for a copy that was killed before its first report.
		lab.Eventually(10*time.Second, 100*time.Millisecond, func() bool {
			events, _ := client.NewClient(l.Path("n1", "run")).Events(t.Context(), "web")
			return slices.ContainsFunc(events, func(e client.Event) bool { return e.Kind == "process" && e.Node == victim && e.Time.After(killed) })
		})
		v := awaitBackups(l, backups)
		t.Logf("%d: %d backups, %v, killed on %s after %v: done %v %s; the client waited %v", i+1, backups, command, victim,
			wait.Round(time.Millisecond), v.Move.Done, v.Move.Over, w.Gap().Round(time.Millisecond))
		if events := l.Ask("n1", "events", "web"); strings.Contains(events, cluster.ColdRestart.String()) {
			l.Fatalf("the VM was restarted from its disk:\n%s", events)
		}
	}
	endWithoutRestart(l, w)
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
