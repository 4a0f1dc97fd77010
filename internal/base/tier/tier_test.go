// SPDX-License-Identifier: Apache-2.0

package tier

import "testing"

// A tier runs its own tests and those of the tiers below it.
func TestTiers(t *testing.T) {
	for name, want := range map[string][2]bool{"": {}, "short": {}, "long": {true, false}, "trial": {true, true}} {
		t.Setenv(Variable, name)
		if got := [2]bool{!IsShort(), IsTrial()}; got != want {
			t.Errorf("%s=%s: long tests and trials run: %v, want %v", Variable, name, got, want)
		}
	}
}

// A mistyped tier does not silently skip tests.
func TestUnknownTier(t *testing.T) {
	t.Setenv(Variable, "lnog")
	defer func() {
		if recover() == nil {
			t.Error("the tier was accepted")
		}
	}()
	IsShort()
}
