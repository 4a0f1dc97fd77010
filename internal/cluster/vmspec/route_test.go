// SPDX-License-Identifier: Apache-2.0

package vmspec

import (
	"encoding/json"
	"fmt"
	"testing"

	"tandem/client"
	"tandem/internal/core/firewall"
)

// While a VM runs, only what the gateway of its routed card does can change.
func TestCardsOfRunningVM(t *testing.T) {
	for next, allowed := range map[string]bool{
		"route:192.0.2.60,2001:db8:1::/64,mtu=1400,dns=192.0.2.53,model=e1000e": true,
		"route:192.0.2.50": false, "route:private,model=e1000e": false, "tap:t0,model=e1000e": false, "route:192.0.2.50,model=e1000e,link=down": false, "none": false,
	} {
		s := client.Spec{Network: "route:192.0.2.50,model=e1000e"}
		if err := Apply(client.Changes{"network": json.RawMessage(`"` + next + `"`)}, &s, false); err == nil != allowed {
			t.Errorf("%s: %v", next, err)
		}
	}
	s := client.Spec{Network: "route:192.0.2.50"}
	if Apply(client.Changes{"more_networks": json.RawMessage(`["none"]`)}, &s, false) == nil {
		t.Error("a VM that runs gets another card")
	}
}

// The servers may send data only to the ports of those checks that need it.
func TestCheckedPorts(t *testing.T) {
	s := client.Spec{Service: 5432, Checks: []string{"tcp:22,expect=SSH", "tcp:6379,send=PING", "http:8080"}}
	if got := fmt.Sprint(firewall.Texts(Parse(s).CheckedPorts())); got != "[connect:5432 connect:22 tcp:6379 tcp:8080]" {
		t.Errorf("the rules are %s", got)
	}
}
