// SPDX-License-Identifier: Apache-2.0

package emergency

import (
	"fmt"
	"strings"
	"testing"

	"tandem/internal/base/tier"
	"tandem/internal/cluster/registry"
	"tandem/internal/host/nic"
	"tandem/internal/host/volume"
	"tandem/test/matrix"
)

// mishaps begin with the primary on a. L is the last server, which is a itself in a cluster of one.
var mishaps = map[string]string{
	"power":       "off a; on L; 15s; try-rescue L",
	"cut":         "cut L; 40s; off-but L; 20s; connect L; try-rescue L",
	"absence":     "off L; 20s; try dead a L; 20s; " + strings.Repeat("try stop a; 5s; try start a; 10s; ", 8) + "off-but L; on L; 15s; try-rescue L",
	"maintenance": "try evacuate a L; 30s; off-but L; 15s; try-rescue L",
	"rotation":    "rotate a; off-but L; 15s; try-rescue L; 60s",
	"lost-log":    "off-but L; off L; lose-log L; on L; 15s; try-rescue L",
	"recovery":    "backup L; off-but L; off L; on L; 3s; try recover L; 15s; try-rescue L",
	"old-drive":   "off L; save L; on L; paired; try stop a; 5s; try start a; paired; off L; put-back L",
}

var plan = matrix.Plan{Mishaps: matrix.Names(mishaps), Gaps: []matrix.Gap{
	{Mishaps: []string{"cut", "absence", "maintenance"}, Shapes: []registry.Shape{registry.Single}, Why: "they need a second server"},
}}

// The operator gets the service back after each mishap, with each kind of card, disk and cluster.
func TestMatrix(t *testing.T) {
	tier.Long(t)
	matrix.Run(t, plan, func(t *testing.T, c matrix.Case) {
		simulate(t, c.Setup, func(w *world) {
			w.play(strings.ReplaceAll(mishaps[c.Mishap], "L", w.servers()[len(w.servers())-1]) + "; reunite")
		})
	})
}

// A backup is cut off from a majority, which serves on and is lost later. Its server has heard that, so nothing is lost unasked.
func TestOutlivedByMajority(t *testing.T) {
	for _, shape := range []registry.Shape{registry.Witnessed, registry.Several} {
		for _, card := range []nic.Kind{nic.KindBridge, nic.KindRouted} {
			t.Run(fmt.Sprint(shape, card), func(t *testing.T) {
				simulate(t, matrix.Setup{Card: card, Disk: volume.KindReplicated, Shape: shape, Backups: 1}, func(w *world) {
					lost := map[registry.Shape]string{registry.Witnessed: "a w", registry.Several: "a c"}[shape]
					w.play("cut b; 30s; off-but b; 20s; confirm b " + lost + "; 30s; serving -; reunite")
				})
			})
		}
	}
}

// The records of an only server go back in time, while its store keeps the VM's epoch.
func TestOldRecordsWithStore(t *testing.T) {
	simulate(t, matrix.Setup{Card: nic.KindRouted, Disk: volume.KindStore, Shape: registry.Single}, func(w *world) {
		w.play("off a; save a; on a; paired; " + strings.Repeat("stop a; 5s; start a; 10s; ", 8) + "off a; put-back a; on a; 30s; serving a")
	})
}
