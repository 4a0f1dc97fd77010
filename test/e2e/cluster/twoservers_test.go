// SPDX-License-Identifier: Apache-2.0

//go:build e2e

package cluster

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"tandem/internal/base/tier"
	"tandem/test/lab"
)

// twoVMs has a VM that starts on each of two servers, and is named after it. Each has a client that writes over one connection.
type twoVMs struct {
	*lab.Lab
	writers map[string]*lab.Writer
}

var bothServers = []string{"a", "b"}

// newPair makes a cluster of two servers. The witness runs, but has not joined.
func newPair(t *testing.T) (_ *twoVMs, token string) {
	c := &twoVMs{lab.New(t, lab.ThreeMachines...), map[string]*lab.Writer{}}
	c.Equip(lab.LANNetwork)
	return c, c.Found(lab.Network, bothServers...)
}

func (c *twoVMs) start() {
	img := lab.Guest(c.T)
	for at, vm := range bothServers {
		c.Network = "tap:vm" + vm + ",bridge=br0"
		c.Create(vm, img, "--disk", "replicated", "--host", vm, "--append", fmt.Sprintf("tandem.ip=10.99.0.%d/24", 50+at))
	}
	for at, vm := range bothServers {
		db := c.DatabaseAt(fmt.Sprintf("10.99.0.%d:6379", 50+at))
		lab.Must(db.Ask("CONFIG SET appendfsync always"))
		c.writers[vm] = lab.StartRestful(db, func(int) time.Duration { return 20 * time.Millisecond })
	}
	c.spread()
}

// spread waits until each VM is on its own server, with a backup and the tie-breaker.
func (c *twoVMs) spread() {
	c.T.Helper()
	for vm := range c.writers {
		c.Until(vm+" is at home, and holds the tie-breaker", 5*time.Minute, func() bool {
			v := c.VM("a", vm)
			if strings.HasPrefix(v.Survives, "the loss of "+vm+" by itself") {
				c.Ask("a", "migrate", vm, "--to", vm)
			}
			return strings.HasPrefix(v.Survives, "the loss of "+lab.OtherServer(vm)+" by itself")
		})
	}
	for _, w := range c.writers {
		w.Gap()
	}
}

// served waits for further answers of a VM, and returns its client's longest wait.
func (c *twoVMs) served(vm string) time.Duration {
	c.T.Helper()
	w := c.writers[vm]
	before := w.Answers()
	c.Until("the client of "+vm+" is answered", time.Minute, func() bool { return w.Answers() > before+10 || w.Failed() != nil })
	if err := w.Failed(); err != nil {
		c.Fatalf("the client of %s: %v", vm, err)
	}
	return w.Gap()
}

func (c *twoVMs) end() (acked int) {
	for vm, w := range c.writers {
		n, err := w.End()
		if acked += n; err != nil {
			c.Fatalf("the client of %s: %v", vm, err)
		}
	}
	return acked
}

// lose cuts a server's power. The other's primary continues by itself, and its backup after one command.
func (c *twoVMs) lose(server string, away ...string) (pause time.Duration) {
	c.T.Helper()
	last := lab.OtherServer(server)
	c.CutPower(server)
	pause = c.served(last)
	c.ClearAway(server)
	c.Until("the backup says why it waits", time.Minute, func() bool { return strings.Contains(c.VM(last, server).Detail, server+" holds the tie-breaker") })
	c.AskUntilAccepted(last, append([]string{"cluster", "dead", server, "--yes"}, away...)...)
	c.served(server)
	c.PowerOn(server)
	c.spread()
	return pause
}

// Two servers without a witness lose power in turn, and no client loses its connection or a write.
func TestTwoServers(t *testing.T) {
	t.Parallel()
	c, _ := newPair(t)
	c.start()
	var pauses lab.Spread
	for round := range tier.Rounds(1) {
		pauses = append(pauses, c.lose(bothServers[round%2]))
	}
	lab.Report(t, "In %d power losses, none of %d acknowledged writes was lost. The client of the surviving primary waited %s.", len(pauses), c.end(), pauses.Summary())
}

// A cluster of two goes through its life under two clients: maintenance, restarts of the daemons, a cut between the
// servers, and a witness that joins, fails and is removed. Its archive can be restored afterwards.
func TestTwoServersChores(t *testing.T) {
	tier.Trial(t)
	c, token := newPair(t)
	c.start()
	c.Ask("a", "archive", "add", "vault", c.Path("vault"))
	c.Ask("a", "set", "a", "--archive", "vault")
	for _, server := range bothServers {
		last := lab.OtherServer(server)
		c.Ask(last, "cluster", "evacuate", server, "--force", "--wait", "2m")
		c.Until(server+" may be switched off", time.Minute, func() bool { out, _, _ := c.Try(last, "status"); return strings.Contains(out, "safe to switch off") })
		c.PowerOff(server)
		c.Ask(last, "cluster", "restore", server)
		c.PowerOn(server)
		c.spread()
		c.RestartDaemon(server)
		c.spread()
	}
	t.Log(c.Ask("a", "info", "a"))

	c.IP("-n", c.NS("a"), "route", "add", "blackhole", c.Address("b"))
	t.Logf("a cut between the servers: %v and %v", c.served("a"), c.served("b"))
	c.Until("the backup waits", time.Minute, func() bool { return strings.Contains(c.VM("b", "a").Detail, "holds the tie-breaker") })
	c.Refused("b", "cluster dead a --yes", "answers on the LAN")
	c.IP("-n", c.NS("a"), "route", "del", "blackhole", c.Address("b"))
	c.spread()

	c.Ask(lab.Witness, "cluster", "join", token, "--name", lab.Witness, "--address", c.Address(lab.Witness))
	c.Protected("a")
	c.PowerOff(lab.Witness)
	c.spread()
	c.lose("b", lab.Witness)
	c.PowerOn(lab.Witness)
	epoch := c.Protected("a").Epoch
	c.Ask("a", "cluster", "remove", lab.Witness)
	c.Until("the cluster has a new CA", 2*time.Minute, func() bool {
		return !slices.ContainsFunc(bothServers, func(h string) bool { return !strings.Contains(c.Log(h+"-node"), "trusting only the new CA") })
	})
	if c.spread(); c.VM("a", "a").Epoch != epoch {
		t.Error("the removal of the witness has cost a VM its backup")
	}
	c.AskUntilAccepted("a", "archive", "verify", "a")
	lab.Report(t, "None of %d acknowledged writes was lost.", c.end())
}
