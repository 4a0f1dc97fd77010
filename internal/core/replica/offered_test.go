// SPDX-License-Identifier: Apache-2.0

package replica_test

import (
	"bytes"
	"slices"
	"testing"

	"tandem/internal/core/replica"
)

// Sectors that every copy has lost are listed, and an offer repairs them only if it matches their checksums.
func TestVerifyTakesOffers(t *testing.T) {
	eachSeed(t, managedDisks(t), func(p *pair) {
		want := p.withData()
		p.protected()
		p.verify(p.a, "")
		p.w.Run(10 * ms)
		for _, c := range p.copies {
			c.site.Own.Rot(farAway)
			c.site.Own.Rot(farAway + 512)
		}
		at := replica.Place{Offset: farAway}
		if v := p.verify(p.a, ""); !slices.Equal(v.Lost, []replica.Lost{{Place: at, Length: 1024}}) {
			p.t.Fatalf("%+v", v)
		}
		right := want[farAway-nearGuest:][:1024]
		for i, offer := range [][]byte{slices.Concat(right[:512], bytes.Repeat([]byte("stale..."), 64)), right} {
			p.ask(p.a, func() error { return p.a.OfferSectors(at, offer) })
			if v := p.verify(p.a, ""); v.Repaired["a"] != 1 || v.Repaired["b"] != 1 || v.Unresolved != uint64(1-i) {
				p.t.Errorf("offer %d: %+v", i, v)
			}
		}
		p.holds(want, p.a, p.b)
	}, managed)
}
