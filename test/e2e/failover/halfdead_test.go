// SPDX-License-Identifier: Apache-2.0

//go:build e2e

package failover

import (
	"math/rand/v2"
	"os"
	"regexp"
	"runtime"
	"slices"
	"strings"
	"testing"
	"time"

	"tandem/client"
	"tandem/internal/base/tier"
	"tandem/test/lab"
)

// partialFault is a fault that leaves its machine running.
type partialFault struct {
	name string
	// parts has, for each role that the fault is applied to, a word that the status must then contain
	// beside the machine's name. It is empty if the VM must stay protected, or become so again by itself.
	parts map[string]string
	moves bool     // the VM leaves a primary that has it
	races bool     // either copy may win the claim
	ends  bool     // it ends with the copy's process, so the VM may also become protected by a new one
	quick []string // the roles that make test tries
	apply func(c *faultLab, machine string) (cure func())
}

var partialFaults = []partialFault{
	{name: "LAN cable", parts: map[string]string{lab.AsPrimary: "no carrier", lab.AsBackup: "no carrier", lab.AsWitness: ""}, moves: true, quick: []string{lab.AsPrimary},
		apply: func(c *faultLab, m string) func() { return c.port("v-"+m, "down", "up") }},
	{name: "LAN switch", parts: map[string]string{lab.AsPrimary: "LAN", lab.AsBackup: "LAN", lab.AsWitness: ""}, moves: true,
		apply: func(c *faultLab, m string) func() { return c.port("v-"+m, "nomaster", "master br0") }},
	{name: "data drive hangs", parts: map[string]string{lab.AsPrimary: "drive", lab.AsBackup: "drive"}, moves: true, quick: []string{lab.AsPrimary},
		apply: func(c *faultLab, m string) func() { return c.freeze(c.Path(m, "state", "disks")) }},
	{name: "data drive stalls", parts: map[string]string{lab.AsPrimary: "hang", lab.AsBackup: "hang"}, moves: true, apply: (*faultLab).stutter},
	{name: "system drive hangs", parts: map[string]string{lab.AsPrimary: "drive", lab.AsBackup: "drive", lab.AsWitness: "drive"}, quick: []string{lab.AsWitness},
		apply: func(c *faultLab, m string) func() { return c.freeze(c.Path(m, "state")) }},
	{name: "little CPU time", parts: map[string]string{lab.AsPrimary: "", lab.AsBackup: "held the VM back"}, moves: true, ends: true, apply: (*faultLab).starve},
	{name: "large packets are lost", parts: map[string]string{lab.AsBackup: "MTU"}, apply: (*faultLab).loseLargePackets},
	{name: "link is cut", parts: map[string]string{lab.AsBackup: "link between a and b is down"}, races: true, apply: (*faultLab).cutServers},
	{name: "store's drive hangs", parts: map[string]string{lab.AsWitness: "hangs"},
		apply: func(c *faultLab, _ string) func() { return c.freeze(c.Path("store")) }},
}

// Each fault is applied to each machine in turn, and then in random pairs, while a client writes over one
// connection. The VM must serve that client if any copy can, and its status must be true. TANDEM_ROUNDS is
// the number of pairs. Except in a trial, only a few faults are tried. TANDEM_FAULT picks single faults by a regular expression.
func TestHalfDead(t *testing.T) {
	t.Parallel()
	all := tier.IsTrial()
	c := newFaultLab(t, faultLabParts{store: all})
	only := regexp.MustCompile(os.Getenv("TANDEM_FAULT"))
	var waits lab.Spread
	for _, a := range partialFaults {
		for _, role := range []string{lab.AsPrimary, lab.AsBackup, lab.AsWitness} {
			if _, applies := a.parts[role]; applies && (all || slices.Contains(a.quick, role)) && only.MatchString(a.name+" on the "+role) {
				waits = append(waits, c.single(a, role))
			}
		}
	}
	for range tier.Rounds(0) {
		c.pair()
	}
	c.finish()
	lab.Report(t, "%d single faults and %d pairs lost no write. For a single fault, the client waited %s.", len(waits), tier.Rounds(0), waits.Summary())
}

// finish ends the client, which must have lost nothing, and verifies the disks.
func (c *faultLab) finish() {
	c.T.Helper()
	acked, err := c.w.End()
	if err != nil {
		c.Fatalf("%v", err)
	}
	c.T.Logf("%d acknowledged writes, none lost, one connection", acked)
	c.well()
	c.Ask("a", "disk", "verify", "db")
}

func roles(v client.VMInfo) map[string]string {
	return map[string]string{lab.AsPrimary: v.Primary.Node, lab.AsBackup: v.Backup.Node, lab.AsWitness: "w"}
}

// single applies one fault, and checks both rules while it lasts.
func (c *faultLab) single(a partialFault, role string) (waited time.Duration) {
	c.T.Helper()
	before := c.well()
	sick, part := roles(before)[role], a.parts[role]
	what, asked := a.name+" on the "+role, lab.Elsewhere(sick, []string{"w", "a", "b"})
	c.w.Gap()
	began, cure := time.Now(), a.apply(c, sick)
	defer cure()
	var v client.VMInfo
	if part == "" {
		time.Sleep(10 * time.Second)
	}
	c.Until(what+": the status names the machine and the part", 2*time.Minute, func() bool {
		if v = c.VM(asked, "db"); v.Primary == nil { // a backup's host does not know it while etcd elects a leader
			return false
		}
		moved := v.Primary.Node != before.Primary.Node
		replaced := a.ends && v.Epoch > before.Epoch
		told := (part == "" || replaced) && v.Protected || part != "" && !v.Protected && strings.Contains(v.Detail, part) && names(v.Detail, sick)
		return told && (moved || !a.moves || role != lab.AsPrimary)
	})
	named := time.Since(began)
	c.served(what)
	if stays := role != lab.AsPrimary && !a.races; stays && v.Primary.Node != before.Primary.Node {
		c.Fatalf("%s: the VM has moved to %s", what, v.Primary.Node)
	}
	waited = c.w.Gap()
	c.T.Logf("%s: the client waited %s; after %s the status said %q: %s", what, lab.Spell(waited), lab.Spell(named), v.Status, v.Detail)
	return waited
}

// names reports whether a text has a machine's name as a word. The store runs on the witness.
func names(text, machine string) bool {
	words := strings.FieldsFunc(text, func(r rune) bool { return strings.ContainsRune(" ,;:()", r) })
	for i, word := range words {
		if word == machine && (machine != "a" || i > 0 && slices.Contains([]string{"on", "host", "not", "and", "between"}, words[i-1])) {
			return true
		}
	}
	return machine == "w" && strings.Contains(text, faultLabStore)
}

// pairTime is how long two faults last: long enough for every limit to pass.
const pairTime = 25 * time.Second

// pair applies two different faults at once. The service may stop, but then the VM must not be called protected,
// and it must not move back and forth.
func (c *faultLab) pair() {
	c.T.Helper()
	before := c.well()
	var what []string
	var cures []func()
	c.w.Gap()
	for _, i := range rand.Perm(len(partialFaults))[:2] {
		a, role := partialFaults[i], ""
		for _, applies := a.parts[role]; !applies; _, applies = a.parts[role] {
			role = []string{lab.AsPrimary, lab.AsBackup, lab.AsWitness}[rand.IntN(3)]
		}
		what, cures = append(what, a.name+" on the "+role), append(cures, a.apply(c, roles(before)[role]))
	}
	name, primary, moves := strings.Join(what, " and "), before.Primary.Node, 0
	var v client.VMInfo
	for end := time.Now().Add(pairTime); time.Now().Before(end); time.Sleep(time.Second) {
		if v = c.VM("w", "db"); v.Primary != nil && v.Primary.Node != primary {
			primary, moves = v.Primary.Node, moves+1
		}
	}
	if v.Protected {
		c.served(name + ", and the status says protected")
	}
	waiting := c.w.Waiting()
	for _, cure := range cures {
		cure()
	}
	c.served(name + ", after the repair")
	if moves > 1 {
		c.Fatalf("%s: the VM has moved %d times", name, moves)
	}
	c.T.Logf("%s: %d moves; served before the repair: %v; the client waited %v; %s", name, moves, waiting < 3*time.Second, c.w.Gap().Round(10*time.Millisecond), v.Status)
}

// With two networks, the loss of either one costs no failover, no backup and no quorum, and is reported.
func TestTwoNetworks(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	c := newFaultLab(t, faultLabParts{second: true})
	before := c.well()
	up := func(list []client.Component) bool {
		return len(slices.DeleteFunc(list, func(l client.Component) bool { return l.Kind != client.KindLink || l.State != client.Up })) == 6
	}
	for _, f := range []struct{ port, broken, repaired, link string }{
		{"b-a", "down", "up", "between a and b"},
		{"b-b", "nomaster", "master b-switch", "between b and w"},
		{"b-b", "mtu 1000", "mtu 1500", "between a and b"},
		{"s-a", "down", "up", "between a and b on the second network"},
	} {
		what := "port " + f.port + " " + f.broken
		c.Until("all links are up, and the first network is used", time.Minute, func() bool { return up(c.components("a")) && !c.diverted() })
		c.w.Gap()
		cure := c.port(f.port, f.broken, f.repaired)
		c.Until(what+": the link is named", time.Minute, func() bool {
			return slices.ContainsFunc(c.components("a"), func(l client.Component) bool { return l.Name == f.link && l.State == client.Down })
		})
		c.served(what)
		for _, m := range lab.ThreeMachines {
			if v := c.VM(m, "db"); v.Epoch != before.Epoch || v.Backup == nil {
				c.Fatalf("%s: %s sees the epoch %d, not %d: %s: %s", what, m, v.Epoch, before.Epoch, v.Status, v.Detail)
			}
		}
		c.Protected("db")
		t.Logf("%s: the client waited %v", what, c.w.Gap().Round(10*time.Millisecond))
		cure()
	}
	if events := c.Ask("a", "cluster", "events"); !strings.Contains(events, "link between a and b is down") {
		c.Fatalf("no event names the link:\n%s", events)
	}
	if _, err := c.w.End(); err != nil {
		c.Fatalf("%v", err)
	}
}

// A VM under heavy load on busy hosts keeps its primary and its backup. TANDEM_DURATION says for how long.
func TestHealthyLoad(t *testing.T) {
	tier.Trial(t)
	length := tier.Duration(10 * time.Minute)
	c := newFaultLab(t, faultLabParts{})
	before := c.well()
	c.con.TypeLine("(while sleep 1; do dd if=/dev/zero of=/load bs=1M count=32 conv=fsync; done) >/dev/null 2>&1 &")
	defer c.echoes(1 << 20)()
	for _, m := range lab.ThreeMachines[:2] {
		defer c.repeat(func() {
			c.Run("dd", "if=/dev/zero", "of="+c.Path(m, "state", "disks", "load"), "bs=1M", "count=64", "conv=fsync")
			for began := time.Now(); time.Since(began) < 2*time.Second; {
				runtime.Gosched() // the host's CPUs are busy too
			}
		})()
	}
	checks, doubts := 0, 0
	for end := time.Now().Add(length); time.Now().Before(end); time.Sleep(5 * time.Second) {
		v := c.VM("w", "db")
		if checks++; !v.Protected {
			doubts++
			t.Logf("%s: %s: %s", time.Now().Format(time.TimeOnly), v.Status, v.Detail)
		}
		if v.Epoch > before.Epoch || c.w.Failed() != nil {
			c.Fatalf("a copy was given up, or the client failed (%v):\n%s", c.w.Failed(), c.Ask("w", "events", "db"))
		}
	}
	lab.Report(t, "%g minutes passed without a failover, and %d of %d statuses said `protected`. The client waited %s at most.",
		length.Minutes(), checks-doubts, checks, lab.Spell(c.w.Gap()))
}
