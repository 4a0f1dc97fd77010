// SPDX-License-Identifier: Apache-2.0

package mmu

import (
	"testing"
	"time"
)

// The price follows the host within its limits, and a process that loses its CPU now and then does not distort it.
func TestPrice(t *testing.T) {
	for _, c := range []struct {
		measured          bool
		took, least, most time.Duration
	}{
		{false, 20 * time.Microsecond, usualPrice, usualPrice},
		{true, 20 * time.Microsecond, 19 * time.Microsecond, 22 * time.Microsecond},
		{true, 2 * time.Microsecond, 2 * time.Microsecond, 3 * time.Microsecond},
		{true, time.Millisecond, mostPrice, mostPrice},
	} {
		p := price{measured: c.measured, mean: usualPrice}
		for i := range 10 * priceSamples {
			if p.note(c.took); i%100 == 0 {
				p.note(time.Second)
			}
		}
		if p.mean < c.least || p.mean > c.most {
			t.Errorf("%+v: the price is %v", c, p.mean)
		}
	}
}
