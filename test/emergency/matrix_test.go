// SPDX-License-Identifier: Apache-2.0

package emergency

import (
	"strings"
	"testing"

	"tandem/internal/cluster/registry"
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
	matrix.NoDevices,
	{Mishaps: []string{"cut", "absence", "maintenance"}, Shapes: []registry.Shape{registry.Single}, Why: "they need a second server"},
}}

// The operator gets the service back after each mishap, with each kind of card, disk and cluster.
func TestMatrix(t *testing.T) {
	matrix.Run(t, plan, func(t *testing.T, c matrix.Case) {
		simulate(t, c.Setup, func(w *world) {
			w.play(strings.ReplaceAll(mishaps[c.Mishap], "L", w.servers()[len(w.servers())-1]) + "; reunite")
		})
	})
}
