// SPDX-License-Identifier: Apache-2.0

//go:build e2e

// Package failover kills, slows and separates the copies of a VM, and tests what its clients notice.
package failover

import (
	"syscall"
	"testing"
	"time"

	"tandem/client"
	"tandem/internal/base/tier"
	"tandem/internal/host/control"
	"tandem/test/lab"
)

// The process of a VM's primary is killed again and again in a cluster of three hosts: a
// client's connection lives, no acknowledged write is lost, and it is told how long the
// client waited, and the steps to the new primary.
func TestFailovers(t *testing.T) {
	tier.Trial(t)
	img := lab.Guest(t)
	hosts := []string{"n1", "n2", "n3"}
	l, _ := lab.NewCluster(t, img, hosts...)
	l.Ask("n1", "create", "web", "--image", img, "--memory", "512M", "--engine", "jit", "--ft", "--start",
		"--disk", "nbd://10.99.0.1:10809/web", "--network", "switch:10.99.0.1:7077")
	protected := func() (v client.VMInfo) {
		l.Until("protected", 3*time.Minute, func() bool { v = l.VM("n1", "web"); return v.Protected })
		return v
	}
	protected()
	w := lab.StartWriter(l.Database())
	var usual, detected, running, live, gaps lab.Spread
	for n := range tier.Rounds(2) {
		v := protected()
		time.Sleep(time.Second)
		w.Gap()
		time.Sleep(time.Second)
		usual = append(usual, w.Gap())
		killed := time.Now()
		_ = syscall.Kill(l.PID(v.Primary.Node, "web"), syscall.SIGKILL)
		time.Sleep(300 * time.Millisecond) // nobody looks meanwhile: that takes processors
		answers := w.Answers()
		l.Until("the client has an answer", time.Minute, func() bool { return w.Answers() > answers })
		gaps = append(gaps, w.Gap())
		l.Until("the backup goes on", time.Minute, func() bool { return l.VM(v.Backup.Node, "web").Epoch > v.Epoch })
		detected = append(detected, l.Last(v.Backup.Node, "web", "a loss", func(e control.Record) bool { return e.To == "Draining" }).Sub(killed))
		running = append(running, l.Last(v.Backup.Node, "web", "the end of the log", func(e control.Record) bool { return e.To == "Claiming" }).Sub(killed))
		live = append(live, l.Live(v.Backup.Node, "web").Sub(killed))
		t.Logf("kill %d: detected after %v, running after %v, live after %v; the client waited %v", n, detected[n], running[n], live[n], gaps[n])
	}
	acked, err := w.End()
	if err != nil {
		l.Fatalf("%v", err)
	}
	t.Logf("%d acknowledged writes, none lost, one connection", acked)
	t.Logf("from the kill to its detection: %v", detected)
	t.Logf("from the kill to the guest running on, with its outputs held: %v", running)
	t.Logf("from the kill to live: %v", live)
	lab.Report(t, "In %d kills, the backup was live after %s. The client waited %s.", len(gaps), live.Summary(), gaps.Summary())
	t.Logf("and in a second before it: %v", usual)
}
