// SPDX-License-Identifier: Apache-2.0

package bootfiles

import (
	"fmt"
	"strings"
	"testing"

	"tandem/internal/host/route"
)

// A VM that runs gets no card that a server could not carry. Its own addresses are not taken for those of a stranger, and
// a smaller MTU is accepted while a server has trouble.
func TestVetChange(t *testing.T) {
	survey := func(card route.Config) []Finding {
		f := Finding{host: "b"}
		switch {
		case card.MTU > 1300:
			f.Route.Trouble = "the uplink is smaller"
		case card.Addresses[len(card.Addresses)-1].Is6():
			f.Route.Trouble = "there is no IPv6"
		case card.Addresses[0].As4()[3] < 60:
			f.Route.Refusal = "a machine answers"
		}
		return []Finding{f}
	}
	before, _ := route.Parse("192.0.2.50")
	for text, says := range map[string]string{
		"192.0.2.50,192.0.2.60": "<nil>", "192.0.2.50,mtu=1400": "<nil>", "192.0.2.50,dns=192.0.2.53": "<nil>",
		"192.0.2.50,192.0.2.55": "a machine answers", "192.0.2.50,mtu=9000": "the uplink is smaller", "192.0.2.50,2001:db8::50": "no IPv6",
	} {
		now, _ := route.Parse(text)
		if got := fmt.Sprint(vetChange(before, now, survey)); !strings.Contains(got, says) {
			t.Errorf("%s: got %s, want %q", text, got, says)
		}
	}
}
