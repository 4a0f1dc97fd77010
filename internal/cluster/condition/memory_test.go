// SPDX-License-Identifier: Apache-2.0

package condition

import (
	"strings"
	"testing"

	"tandem/client"
)

// The removal of a host ends the mutes that name it, and no others.
func TestWithoutHost(t *testing.T) {
	for id, stays := range map[string]bool{"host-down:b": false, "uplink-down:uplink-b": false, "unrehearsed:db:b-br0": false, "address-immovable:db:192.0.2.1@b": false,
		"host-down:b-2": true, "host-down:ab": true, "host-down": true, "unprotected:b": true, "b": true} {
		mute := Mute{Mute: client.Mute{Condition: id}}
		if strings.Contains(id, ":db:") {
			mute.VM = "db"
		} else if id == "b" || id == "unprotected:b" {
			mute.VM = "b"
		}
		if left := (Memory{Mutes: []Mute{mute}}).WithoutHost("b", []string{"ab", "b-2"}); (len(left.Mutes) == 1) != stays {
			t.Errorf("%s: %v", id, left.Mutes)
		}
	}
}
