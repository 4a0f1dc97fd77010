// SPDX-License-Identifier: Apache-2.0

package vmspec

import (
	"testing"

	"tandem/client"
)

// Guests remember their UUID, so no release may derive another one. The expected value was computed with Python's hashlib.
func TestDerivedUUID(t *testing.T) {
	if got := UUID(client.PlainSettings{}, "web").String(); got != "7a9dab1d-8e16-8ec2-9a7f-d244dd5f51d5" {
		t.Errorf("got %s", got)
	}
}
