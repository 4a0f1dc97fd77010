// SPDX-License-Identifier: Apache-2.0

package samples

import (
	"slices"
	"time"

	"tandem/client"
	"tandem/internal/cluster/availability"
)

// withShares takes the shares of served and protected time from the record of outages. Samples exist only while a primary runs,
// so they miss the worst outages. The points from before the record began stay as they are.
func withShares(h client.History, r availability.Record, from, to time.Time) client.History {
	step := time.Duration(h.Step * float64(time.Second))
	for begin := from.Truncate(step); begin.Before(to); begin = begin.Add(step) {
		s := r.Seconds(slices.MaxFunc([]time.Time{begin, from}, time.Time.Compare), slices.MinFunc([]time.Time{begin.Add(step), to}, time.Time.Compare))
		if s.Served+s.Down == 0 {
			continue
		}
		at, found := slices.BinarySearchFunc(h.Points, begin, func(p client.Past, t time.Time) int { return p.Time.Compare(t) })
		if !found {
			h.Points = slices.Insert(h.Points, at, client.Past{Time: begin, Covered: s.Expected(), Mean: map[string]float64{}, Most: map[string]float64{}})
		}
		for name, seconds := range map[string]float64{"service_answers": s.Served, "protected": s.Protected} {
			h.Points[at].Mean[name], h.Points[at].Most[name] = seconds/s.Expected(), 0
			if seconds > 0 {
				h.Points[at].Most[name] = 1
			}
		}
	}
	return h
}
