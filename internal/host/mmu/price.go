// SPDX-License-Identifier: Apache-2.0

package mmu

import "time"

// price follows how long the host takes to map pages. That differs severalfold between hosts, and grows with the number of
// mappings that the process has, so it is measured on the guest's own mappings.
type price struct {
	measured bool
	mean     time.Duration
}

const (
	usualPrice = 5 * time.Microsecond
	leastPrice = time.Microsecond
	mostPrice  = 50 * time.Microsecond

	priceSamples = 256 // about so many make up the mean
	outlier      = 4   // a call that takes more times as long as the mean has probably lost its CPU
)

// MeasurePrice makes Price follow the host. Without it the price is fixed, so that a test can repeat a run exactly.
func (m *MMU) MeasurePrice() { m.price.measured = true }

// Price implements core.MMU.
func (m *MMU) Price() int64 { return m.price.mean.Nanoseconds() }

func (p *price) noteSince(began time.Time) { p.note(time.Since(began)) }

func (p *price) note(took time.Duration) {
	if p.measured {
		p.mean += (min(took, outlier*p.mean) - p.mean) / priceSamples
		p.mean = min(max(p.mean, leastPrice), mostPrice)
	}
}
