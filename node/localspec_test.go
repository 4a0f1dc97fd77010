// SPDX-License-Identifier: Apache-2.0

package node

import (
	"testing"

	"tandem/registry"
)

// A VM that was created through the API without a network gets none, and not the replica's default.
func TestNoNetworkByDefault(t *testing.T) {
	if got := (&Node{}).localSpec(registry.Spec{}).Network; got != "none" {
		t.Errorf("the replica gets the network %q", got)
	}
}
