// SPDX-License-Identifier: Apache-2.0

package etcd

import (
	"encoding/json"
	"testing"

	"tandem/internal/cluster/registry"
)

// A release that knows no reservations reads one as a claim that the primary has won.
func TestStoredReservation(t *testing.T) {
	reserved := registry.Claim{Epoch: 4, Owner: "p", Node: "a", Reserved: true}
	stored := []byte(encode(toStored(reserved)))
	var older struct {
		Epoch uint64
		Owner string
	}
	if err := json.Unmarshal(stored, &older); err != nil || older.Epoch != 5 || older.Owner != "p" {
		t.Errorf("an older release reads %+v, %v", older, err)
	}
	if got, err := decodeClaim(stored); got != reserved {
		t.Errorf("this release reads %+v, %v", got, err)
	}
}
