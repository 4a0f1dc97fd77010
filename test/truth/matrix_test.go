// SPDX-License-Identifier: Apache-2.0

package truth

import (
	"fmt"
	"strings"
	"testing"

	"tandem/internal/base/tier"
	"tandem/internal/cluster/registry"
	"tandem/internal/host/nic"
	"tandem/test/matrix"
)

// mishaps have one fault or event of each class.
var mishaps = map[string]string{
	"port":    "loss-in@a",
	"guest":   "service",
	"machine": "failover; return",
	"daemon":  "kill@a twice@b",
	"command": "move reboot",
	"outage":  "power-cut",
}

var plan = matrix.Plan{Mishaps: matrix.Names(mishaps), Gaps: []matrix.Gap{
	{Cards: []nic.Kind{nic.KindNone}, Why: "it has no client whose experience the status could be compared with"},
	{Shapes: []registry.Shape{registry.Single, registry.Several}, Why: "the model of the LAN has the ports of exactly two servers"},
	{Mishaps: []string{"port"}, Cards: []nic.Kind{nic.KindSwitch}, Why: "its frames travel inside TCP, and pass no port of the model's LAN"},
}}

// The rules hold for each kind of card, disk and cluster.
func TestMatrix(t *testing.T) {
	tier.Long(t)
	matrix.Run(t, plan, func(t *testing.T, c matrix.Case) {
		site := strings.ReplaceAll(c.Setup.String(), ",", " ")
		if c.Mishap == "port" { // otherwise the fault would cost two servers their quorum, and with it the status
			site += " two-networks"
		}
		simulate(t, fmt.Sprintf("%s told: start; %s; repair return advice", site, mishaps[c.Mishap]), t.Output())
	})
}
