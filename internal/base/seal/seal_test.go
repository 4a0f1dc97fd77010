// SPDX-License-Identifier: Apache-2.0

package seal

import (
	"errors"
	"strings"
	"testing"
)

// A secret opens only with its key, and only if it is whole.
func TestSeal(t *testing.T) {
	ours, others := Keys{}, Keys{}
	public, err := ours.Generate()
	other, second := others.Generate()
	sealed, third := public.Seal("correct horse")
	if err := errors.Join(err, second, third); err != nil {
		t.Fatal(err)
	}
	if got, err := ours.Open(sealed); got != "correct horse" || strings.Contains(sealed, got) || !public.HasSealed(sealed) || other.HasSealed(sealed) {
		t.Errorf("%q opens as %q: %v", sealed, got, err)
	}
	if _, err := others.Open(sealed); !errors.Is(err, ErrNoKey) {
		t.Errorf("with another key: %v", err)
	}
	for n := len(prefix); n < len(sealed); n++ {
		if _, err := ours.Open(sealed[:n]); err == nil {
			t.Errorf("the first %d bytes open", n)
		}
	}
	if _, err := PublicKey("short").Seal("x"); err == nil {
		t.Error("an invalid key seals")
	}
}
