// SPDX-License-Identifier: Apache-2.0

package truth

import "testing"

// The rules hold for a routed card too.
func TestRoutedSeeds(t *testing.T) {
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
		": start; freeze":                  "a unserved no unknown down",
		": start; duplicate":               "a unserved unknown unknown",
		": start; mac@a":                   "b served yes no",
		"two-networks: start; loss-in@a":   "b served yes no",
		"two-networks: start; loss-in@b":   "a served yes no",
		"two-networks jumbo: start; mtu@b": "a served yes unknown",
	} {
		t.Run(text, func(t *testing.T) {
			if states := simulate(t, "routed-card "+text, nil).States; states[len(states)-1].Summary() != want {
				t.Errorf("it ends with %q, want %q", states[len(states)-1].Summary(), want)
			}
		})
	}
}

// No packets come for a guest that hangs, but that must not keep it from being reset.
func TestRoutedGuestIsReset(t *testing.T) {
	if r := simulate(t, "routed-card automatic told: start; freeze", nil); r.Resets != 1 {
		t.Errorf("%d resets, want 1", r.Resets)
	}
}
