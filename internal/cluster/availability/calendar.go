// SPDX-License-Identifier: Apache-2.0

package availability

import "time"

// DayBegins returns the first moment of a date, which may be out of range as for time.Date. Where summer time begins or
// ends at midnight, that hour is missing or comes twice.
func DayBegins(year int, month time.Month, day int, zone *time.Location) time.Time {
	noon := time.Date(year, month, day, 12, 0, 0, 0, zone)
	const step = 15 * time.Minute // all zones are a multiple of this apart
	first := noon
	for first.Add(-step).Day() == noon.Day() {
		first = first.Add(-step)
	}
	return first
}
