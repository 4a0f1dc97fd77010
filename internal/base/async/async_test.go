// SPDX-License-Identifier: Apache-2.0

package async

import (
	"context"
	"slices"
	"testing"
	"testing/synctest"
	"time"
)

// Map's calls run at once, and their results keep their order. A sleep that outlasts its context ends with it.
func TestMapOfSleeps(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithTimeout(t.Context(), 3*time.Second)
		defer cancel()
		began := time.Now()
		slept := Map([]time.Duration{2 * time.Second, time.Hour, 2 * time.Second}, func(d time.Duration) bool { return Sleep(ctx, d) })
		if took := time.Since(began); !slices.Equal(slept, []bool{true, false, true}) || took != 3*time.Second {
			t.Errorf("got %v after %v", slept, took)
		}
	})
}
