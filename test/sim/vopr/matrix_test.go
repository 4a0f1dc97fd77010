// SPDX-License-Identifier: Apache-2.0

package vopr_test

import (
	"fmt"
	"hash/crc32"
	"strings"
	"testing"

	"tandem/internal/cluster/registry"
	"tandem/internal/host/nic"
	"tandem/internal/host/volume"
	"tandem/internal/machine/machinetest"
	"tandem/test/matrix"
	"tandem/test/sim"
	"tandem/test/sim/vopr"
)

// fencing is the mishap of the runs with fence devices, which have rounds of their own.
const fencing = "fencing"

var plan = matrix.Plan{Mishaps: append(vopr.Faults(), fencing), Gaps: []matrix.Gap{
	{Backups: []int{0}, Why: "this simulator tests the protocol between copies"},
	{Disks: []volume.Kind{volume.KindDevice}, Why: "a replica can't tell it from a store"},
	{Cards: []nic.Kind{nic.KindNone, nic.KindRouted, nic.KindPrivate, nic.KindTap}, Mishaps: vopr.Faults(), Why: "to the protocol, they are a switch without a client, or a bridge"},
	{Shapes: []registry.Shape{registry.FencedPair}, Mishaps: vopr.Faults(), Why: "its rounds have their own faults"},
	{Shapes: []registry.Shape{registry.Pair, registry.Witnessed, registry.Several}, Mishaps: []string{fencing}, Why: "they have no fence devices"},
}}

// The invariants hold for each fault with each kind of card, disk and cluster.
func TestMatrix(t *testing.T) {
	busy, idle := machinetest.Service(t, 2), machinetest.Service(t, 2, "-DTICK=600000000")
	onBridges := machinetest.Service(t, 2, fmt.Sprint("-DECHO_CARDS=", vopr.EchoCards))
	matrix.Run(t, plan, func(t *testing.T, c matrix.Case) {
		s := &vopr.Setup{Hosts: c.Shape.Servers(), Backups: c.Backups, Fault: c.Mishap, OwnDisks: c.Disk == volume.KindReplicated}
		o := vopr.Options{Guest: busy, Setup: s, Several: c.Backups > 1, Ties: c.Shape == registry.Pair, Fencing: c.Shape == registry.FencedPair}
		switch c.Card {
		case nic.KindNone:
		case nic.KindSwitch, nic.KindRouted, nic.KindPrivate:
			s.SignEvery = sim.Second / 2
		case nic.KindTap, nic.KindBridge:
			s.SignEvery, o.Bridged, o.Guest = 2*sim.Second, true, onBridges
		default:
			t.Fatalf("the simulator has no card of the kind %s", c.Card)
		}
		if c.Disk != volume.KindReplicated && c.Disk != volume.KindStore {
			t.Fatalf("the simulator has no disk of the kind %s", c.Disk)
		}
		if o.Fencing {
			o.Guest, o.Bridged = idle, false
		}
		if r := vopr.Run(*first+uint64(crc32.ChecksumIEEE([]byte(c.String()))), o); len(r.Broken) > 0 {
			t.Errorf("%s\n%s\n\n%s", r.Plan, strings.Join(r.Story[max(0, len(r.Story)-*storyLines):], "\n"), strings.Join(r.Broken, "\n"))
		}
	})
}
