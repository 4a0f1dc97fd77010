// SPDX-License-Identifier: Apache-2.0

//go:build e2e

package e2e

import (
	"syscall"
	"testing"
	"time"

	"tandem/client"
	"tandem/internal/base/tier"
	"tandem/internal/host/control"
)

// The process of a VM's primary is killed again and again in a cluster of three hosts: a
// client's connection lives, no acknowledged write is lost, and it is told how long the
// client waited, and the steps to the new primary.
func TestFailovers(t *testing.T) {
	tier.Trial(t)
	img := guest(t)
	hosts := []string{"n1", "n2", "n3"}
	l, _ := newCluster(t, img, hosts...)
	l.ask("n1", "create", "web", "--image", img, "--memory", "512M", "--engine", "jit", "--ft", "--start",
		"--disk", "nbd://10.99.0.1:10809/web", "--network", "switch:10.99.0.1:7077")
	protected := func() (v client.VMInfo) {
		l.until("protected", 3*time.Minute, func() bool { v = l.vm("n1", "web"); return v.Protected })
		return v
	}
	protected()
	w := startWriter(l.database())
	var usual, detected, running, live, gaps spread
	for n := range tier.Rounds(2) {
		v := protected()
		time.Sleep(time.Second)
		w.gap()
		time.Sleep(time.Second)
		usual = append(usual, w.gap())
		killed := time.Now()
		syscall.Kill(l.pid(v.Primary.Node, "web"), syscall.SIGKILL)
		time.Sleep(300 * time.Millisecond) // nobody looks meanwhile: that takes processors
		gaps = append(gaps, w.gap())
		l.until("the backup goes on", time.Minute, func() bool { return l.vm(v.Backup.Node, "web").Epoch > v.Epoch })
		detected = append(detected, l.last(v.Backup.Node, "web", "a loss", func(e control.Record) bool { return e.To == "Draining" }).Sub(killed))
		running = append(running, l.last(v.Backup.Node, "web", "the end of the log", func(e control.Record) bool { return e.To == "Claiming" }).Sub(killed))
		live = append(live, l.live(v.Backup.Node, "web").Sub(killed))
		t.Logf("kill %d: detected after %v, running after %v, live after %v; the client waited %v", n, detected[n], running[n], live[n], gaps[n])
	}
	acked, err := w.end()
	if err != nil {
		l.fatalf("%v", err)
	}
	t.Logf("%d acknowledged writes, none lost, one connection", acked)
	t.Logf("from the kill to its detection: %v", detected)
	t.Logf("from the kill to the guest running on, with its outputs held: %v", running)
	t.Logf("from the kill to live: %v", live)
	report(t, "In %d kills, the backup was live after %s. The client waited %s.", len(gaps), live.summary(), gaps.summary())
	t.Logf("and in a second before it: %v", usual)
}
