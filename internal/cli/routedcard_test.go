// SPDX-License-Identifier: Apache-2.0

package cli

import (
	"strings"
	"testing"

	"tandem/client"
)

// A shutdown is advised only for an MTU that the card asks for. Without mtu=, a small MTU is that of the uplink, and would come back.
func TestAdviceOnMTU(t *testing.T) {
	for card, advised := range map[string]bool{"route:192.0.2.7": false, "route:192.0.2.7,mtu=1450": false, "route:192.0.2.7,mtu=1500": true} {
		var v client.VMInfo
		var out strings.Builder
		v.Spec.Network, v.RoutedCard = card, &client.RoutedCard{MTU: 1450}
		if printRoutedCard(&out, v); strings.Contains(out.String(), "shut down") != advised {
			t.Errorf("%s: %q", card, out.String())
		}
	}
}
