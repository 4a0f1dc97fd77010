// SPDX-License-Identifier: Apache-2.0

package twoservers

import (
	"fmt"
	"testing"

	"tandem/client"
	"tandem/internal/base/tier"
	"tandem/internal/cluster/registry"
	"tandem/internal/host/nic"
	"tandem/internal/host/volume"
	"tandem/test/matrix"
)

// The mishaps that some setups can't have.
const (
	outlived  = "outlived"  // the primary continues alone for a while, and its server then fails
	restarted = "restarted" // the same, and the daemon of the backup's server restarts meanwhile
	filtered  = "filtered"  // the same, behind a firewall that drops pulses
	unheard   = "unheard"   // the same, but the backup's server has lost all its networks
	falseOff  = "false-off" // a fence device reports a server as off that it has only cut off from the cluster
)

// mishaps return steps that begin with x on a and y on b.
var mishaps = map[string]func(matrix.Setup) string{
	"power": func(s matrix.Setup) string {
		steps := "off a; 30s; try confirm a; 15s; "
		switch {
		case s.Backups > 0:
			return steps + "serving b b; boots 0"
		case s.Disk == volume.KindReplicated:
			return steps + "serving - b"
		}
		return steps + "serving b b; boots 1"
	},
	"cable": func(s matrix.Setup) string {
		if s.Shape == registry.FencedPair && s.Card == nic.KindNone && s.Backups > 0 {
			return "cut a; 40s; serving a a; fenced 0 1; boots 0"
		}
		if s.Backups == 0 && s.Disk != volume.KindReplicated { // a server that votes alone may boot the other's VM, which the store then fences
			return "cut a; 40s; served true true; fenced 0 0"
		}
		return "cut a; 40s; serving a b; fenced 0 0; boots 0"
	},
	"crash":    func(matrix.Setup) string { return "crash a; 20s; served true true" },
	"blackout": func(matrix.Setup) string { return "off a; off b" },
	outlived:   func(s matrix.Setup) string { return "cut a; 40s; " + afterLoneWrites(s, s.Card != nic.KindNone) },
	restarted: func(s matrix.Setup) string {
		return "cut a; 1s; kill b; on b; 60s; " + afterLoneWrites(s, s.Card != nic.KindNone)
	},
	filtered: func(s matrix.Setup) string {
		if s.Shape == registry.FencedPair && s.Card == nic.KindRouted { // no primary goes on alone, so b hears nothing, and switches a off
			return "no-pulses b; cut a; 40s; serving b b; boots 0"
		}
		return "no-pulses b; cut a; 40s; " + afterLoneWrites(s, s.Card != nic.KindPrivate) // a private guest answers only over the cable that is cut
	},
	unheard:  func(s matrix.Setup) string { return "isolate b; 40s; " + afterLoneWrites(s, false) },
	falseOff: func(matrix.Setup) string { return "port a; port b; cut a; 40s; serving a b; calm" },
}

// afterLoneWrites has a fail, and the operator confirm that. No write of x may be lost if b could know of them, because it has heard
// a, or because the disk has them.
func afterLoneWrites(s matrix.Setup, heard bool) string {
	const fails = "off a; 20s; repair b; connect a; "
	switch {
	case s.Disk == volume.KindDevice && !heard: // only the takeover finds out that the device has a later epoch
		return fmt.Sprintf("%sconfirm a; forecast %s; 40s; serving b b", fails, client.FateContinues)
	case s.Disk != volume.KindReplicated:
		return fmt.Sprintf("%sconfirm a; forecast %s; 40s; serving b b", fails, client.FateRestarts)
	case heard:
		return fmt.Sprintf("%sconfirm a; forecast %s; 40s; serving - b", fails, client.FateStale)
	}
	return fails + "may-lose; confirm a; 15s; serving b b"
}

var plan = matrix.Plan{Mishaps: matrix.Names(mishaps), Gaps: []matrix.Gap{
	{Shapes: []registry.Shape{registry.Single, registry.Several}, Why: "only two servers have a tie-breaker"},
	{Mishaps: []string{outlived, restarted, filtered, unheard, falseOff}, Backups: []int{0}, Why: "no backup could fall behind or take over"},
	{Mishaps: []string{falseOff}, Shapes: []registry.Shape{registry.Pair, registry.Witnessed}, Why: "they have no fence devices"},
	{Mishaps: []string{falseOff}, Cards: []nic.Kind{nic.KindNone}, Why: "the servers have no other network, so nothing contradicts the device"},
	{Mishaps: []string{filtered}, Cards: []nic.Kind{nic.KindNone, nic.KindTap, nic.KindBridge}, Why: "they need no pulses"},
	{Mishaps: []string{unheard}, Shapes: []registry.Shape{registry.FencedPair}, Why: "the server that nobody hears is switched off"},
	{Mishaps: []string{outlived, restarted}, Shapes: []registry.Shape{registry.FencedPair}, Cards: []nic.Kind{nic.KindNone}, Why: "the same"},
}}

// Each kind of card and disk goes through each mishap while no witness votes. Afterwards everything is repaired, and both VMs recover.
func TestMatrix(t *testing.T) {
	tier.Long(t)
	matrix.Run(t, plan, func(t *testing.T, c matrix.Case) {
		simulate(t, c.Setup, func(w *world) {
			if w.play("vms; 10s"); c.Shape == registry.Witnessed {
				w.play("off w; 20s")
			}
			w.play(mishaps[c.Mishap](c.Setup))
			for _, m := range w.Machines {
				w.play("repair " + m.Name + "; on " + m.Name)
			}
			w.play("paired")
		})
	})
}
