// SPDX-License-Identifier: Apache-2.0

package truth

import (
	"testing"

	"tandem/internal/base/tier"
	"tandem/internal/cluster/condition"
)

// The rules hold for a routed card too.
func TestRoutedSeeds(t *testing.T) {
	tier.Long(t)
	var list []Scenario
	for n := range *seeds {
		list = append(list, WithRoutedCard(*seed+n))
	}
	simulateAll(t, list, "scenarios with a routed card")
}

// A routed guest leaves a server that cuts it off, and the status names a backup that would be cut off.
func TestRoutedFaults(t *testing.T) {
	for text, want := range map[string]string{
		": start":                          "a served yes yes",
		"evpn two-networks: vlan@w start":  "a served yes unknown",
		": start; deaf-router":             "a served yes yes",
		": start; move deaf-router":        "b served unknown unknown",
		": start; freeze":                  "a unserved no unknown down",
		": start; duplicate":               "a unserved unknown unknown",
		": start; mac@a":                   "b served yes no",
		"two-networks: start; loss-in@a":   "b served yes no",
		"two-networks: start; loss-in@b":   "a served yes no",
		"two-networks jumbo: start; mtu@b": "a served yes unknown",
	} {
		t.Run(text, func(t *testing.T) {
			if states := simulate(t, "card=routed "+text, nil).States; states[len(states)-1].Summary() != want {
				t.Errorf("it ends with %q, want %q", states[len(states)-1].Summary(), want)
			}
		})
	}
}

// A private guest has the same status as others, and no fault of its server's port on the LAN moves it.
func TestPrivateFaults(t *testing.T) {
	for text, want := range map[string]string{
		": start; failover; return":      "b served yes yes",
		": start; freeze":                "a unserved no unknown down",
		"two-networks: start; loss-in@a": "a served yes yes",
	} {
		t.Run(text, func(t *testing.T) {
			if states := simulate(t, "card=private "+text, nil).States; states[len(states)-1].Summary() != want {
				t.Errorf("it ends with %q, want %q", states[len(states)-1].Summary(), want)
			}
		})
	}
}

// No packets come for a guest that hangs, but that must not keep it from being reset.
func TestRoutedGuestIsReset(t *testing.T) {
	if r := simulate(t, "card=routed automatic told: start; freeze", nil); r.Resets != 1 {
		t.Errorf("%d resets, want 1", r.Resets)
	}
}

// While the daemon of the primary's host is away, the packets of a routed guest may not reach it. The status must not blame the guest.
func TestStoppedDaemonIsBlamed(t *testing.T) {
	r := simulate(t, "card=routed told: start; halt@a network", nil)
	if list := r.Conditions; !list.Has(condition.CutOff) || list.Has(condition.GuestSilent, condition.CheckFailing) {
		t.Errorf("the conditions are %v", list)
	}
}

// A backup takes over on a server whose daemon is stopped. The guest answers, so the status does not call it down.
func TestFailoverWithoutDaemon(t *testing.T) {
	states := simulate(t, "card=private told: start; halt@b crash@a", nil).States
	if got := states[len(states)-1].Summary(); got != "b served yes no" {
		t.Errorf("it ends with %q", got)
	}
}
