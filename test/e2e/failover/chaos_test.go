// SPDX-License-Identifier: Apache-2.0

//go:build e2e

package failover

import (
	"context"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"tandem/client"
	"tandem/internal/base/tier"
	"tandem/internal/host/control"
	"tandem/test/lab"
)

// owners watches all copies of a VM, by their own words: an epoch has one primary.
type owners struct {
	l     *lab.Lab
	hosts []string
	of    map[uint64]string
}

// look asks every copy of the VM what it is.
func (o *owners) look(vm string) {
	for _, h := range o.hosts {
		st, err := control.NewClient(o.l.Path(h, "run", "vms", vm, "control.sock")).Status()
		if err != nil || st.Role != "primary" || st.State == "Halted" || st.State == "Claiming" {
			continue
		}
		o.own(st.Epoch, h)
	}
}

func (o *owners) own(epoch uint64, host string) {
	o.l.T.Helper()
	if was := o.of[epoch]; was != "" && was != host {
		o.l.Fatalf("epoch %d has two primaries: on %s and on %s", epoch, was, host)
	}
	o.of[epoch] = host
}

// hostKiller is a run of kills.
type hostKiller struct {
	*lab.Lab
	hosts   []string
	w       *lab.Writer
	owners  *owners
	clients map[string]*client.Client
	gaps    map[string]lab.Spread // by what was lost and how
	clone   lab.Spread            // longest wait of the client while the new backup is made
	backup  lab.Spread            // until there is a backup again
	whole   lab.Spread            // until it is protected again, with all votes
	extra   int                   // epochs that no kill explains
}

// info asks a host about the VM.
func (s *hostKiller) info(host string) (v client.VMInfo, err error) {
	ctx, cancel := context.WithTimeout(context.Background(), 5*time.Second)
	defer cancel()
	return s.clients[host].VM(ctx, "web")
}

// await waits until a host says so of the VM, while the owners are watched.
func (s *hostKiller) await(what, host string, limit time.Duration, ok func(client.VMInfo) bool) (v client.VMInfo) {
	s.T.Helper()
	s.Until(what, limit, func() bool {
		if err := s.w.Failed(); err != nil {
			s.Fatalf("while waiting (%s): %v", what, err)
		}
		s.owners.look("web")
		var err error
		v, err = s.info(host)
		return err == nil && ok(v)
	})
	return v
}

// round kills one host at a moment of its own, by a crash or by silence.
func (s *hostKiller) round(n int) {
	before := s.await("protected", s.hosts[rand.N(len(s.hosts))], 3*time.Minute, func(v client.VMInfo) bool { return v.Protected })
	time.Sleep(rand.N(2 * time.Second))
	victim := s.hosts[rand.N(len(s.hosts))]
	role := "bystander"
	switch victim {
	case before.Primary.Node:
		role = "primary"
	case before.Backup.Node:
		role = "backup"
	}
	witness := before.Backup.Node // that is asked
	if role == "backup" {
		witness = before.Primary.Node
	}
	how, down := "crash", time.Duration(0)
	if rand.N(4) == 0 {
		how = "silence"
	}
	before, err := s.info(witness) // roles as they are now
	if err != nil || !before.Protected {
		return // something else was going on: not a round of one failure
	}
	s.w.Gap()
	killed := time.Now()
	if how == "silence" {
		s.IP("-n", s.NS(lab.World), "link", "set", "v-"+victim, "down")
		down = 3 * time.Second
		time.Sleep(down)
		s.Crash(victim)
		s.IP("-n", s.NS(lab.World), "link", "set", "v-"+victim, "up")
	} else {
		s.Crash(victim)
	}
	back := make(chan struct{})
	time.AfterFunc(rand.N(5*time.Second), func() { s.Node(victim); close(back) })
	gap := time.Duration(0)
	if role != "bystander" { // what follows is the clone, whose pauses are told apart
		s.await("the next epoch", witness, 3*time.Minute, func(v client.VMInfo) bool { return v.Epoch > before.Epoch && v.Primary.State == "running" })
		gap = s.w.Gap()
	}
	s.await("a backup again", witness, 3*time.Minute, func(v client.VMInfo) bool {
		return v.Primary != nil && v.Backup != nil && v.Backup.State == "protected" && (v.Epoch > before.Epoch || role == "bystander") &&
			v.Primary.Node != v.Backup.Node && (role == "bystander" || v.Primary.Node != victim)
	})
	backup := time.Since(killed)
	<-back
	v := s.await("protected again", witness, 3*time.Minute, func(v client.VMInfo) bool {
		_, err := s.info(victim) // it follows the cluster again
		return err == nil && v.Protected
	})
	whole, later := time.Since(killed), s.w.Gap()
	if role == "bystander" {
		gap, later = later, 0
	}
	s.owners.own(v.Epoch, v.Primary.Node)
	kind := role + " by " + how
	s.gaps[kind] = append(s.gaps[kind], gap)
	if role != "bystander" {
		s.backup = append(s.backup, backup)
		s.clone = append(s.clone, later)
	}
	s.whole = append(s.whole, whole)
	want := before.Epoch
	if role != "bystander" {
		want++
	}
	if v.Epoch > want {
		s.extra += int(v.Epoch - want)
	}
	s.T.Logf("round %d: %s on %s, epoch %d → %d; the client waited %v, then %v while it was cloned; a backup after %v, protected after %v", n, kind, victim,
		before.Epoch, v.Epoch, gap.Round(time.Millisecond), later.Round(time.Millisecond), backup.Round(10*time.Millisecond), whole.Round(10*time.Millisecond))
}

func (s *hostKiller) report() {
	for _, kind := range []string{"primary by crash", "primary by silence", "backup by crash", "backup by silence", "bystander by crash", "bystander by silence"} {
		s.T.Logf("longest wait of the client, loss of the %s: %v", kind, s.gaps[kind])
	}
	s.T.Logf("longest wait of the client while a new backup is cloned: %v", s.clone)
	s.T.Logf("a backup again: %v", s.backup)
	s.T.Logf("protected again, the lost host's vote included: %v", s.whole)
	s.T.Logf("epochs that no loss explains: %d", s.extra)
}

// Any host of three is lost again and again, by a crash or by silence, at any moment of a
// load, and returns: no acknowledged write is lost, the client keeps its one connection,
// an epoch never has two primaries, and the VM is protected again without a hand.
func TestChaosCluster(t *testing.T) {
	tier.Trial(t)
	rounds := tier.Rounds(2)
	img := lab.Guest(t)
	hosts := []string{"n1", "n2", "n3"}
	l, _ := lab.NewCluster(t, img, hosts...)
	l.Ask("n1", "create", "web", "--image", img, "--memory", "256M", "--engine", "jit", "--ft", "--start",
		"--disk", "nbd://10.99.0.1:10809/web", "--network", "switch:10.99.0.1:7077")
	s := &hostKiller{Lab: l, hosts: hosts, clients: map[string]*client.Client{}, gaps: map[string]lab.Spread{},
		owners: &owners{l, hosts, map[uint64]string{}}, w: lab.StartWriter(l.Database())}
	for _, h := range hosts {
		s.clients[h] = client.NewClient(l.Path(h, "run"))
	}
	defer s.report()
	for n := range rounds {
		s.round(n)
	}
	acked, err := s.w.End()
	if err != nil {
		l.Fatalf("%v", err)
	}
	lab.Report(t, "In %d rounds, none of %d acknowledged writes was lost, and each of %d epochs had one primary. When the primary's host failed, the client waited %s.",
		rounds, acked, len(s.owners.of), slices.Concat(s.gaps["primary by crash"], s.gaps["primary by silence"]).Summary())
}
