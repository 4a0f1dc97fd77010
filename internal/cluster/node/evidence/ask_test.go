// SPDX-License-Identifier: Apache-2.0

package evidence

import (
	"net/netip"
	"testing"
)

// A guest can't lead the daemon to what only this host may ask.
func TestMayBeGuest(t *testing.T) {
	for text, want := range map[string]bool{"10.0.2.15": true, "192.0.2.7": true, "127.0.0.1": false, "0.0.0.0": false, "169.254.169.254": false, "224.0.0.1": false, "::1": false} {
		if mayBeGuest(netip.MustParseAddr(text)) != want {
			t.Errorf("%s: %v", text, !want)
		}
	}
}
