// SPDX-License-Identifier: Apache-2.0

package availability

import (
	"testing"
	"time"
	_ "time/tzdata"
)

// Each month has each of its dates once and all of its time, also where summer time begins or ends at midnight.
func TestCalendar(t *testing.T) {
	for _, name := range []string{"America/Santiago", "America/Asuncion", "America/Havana", "Asia/Beirut", "Australia/Lord_Howe", "Europe/Berlin"} {
		zone, err := time.LoadLocation(name)
		if err != nil {
			t.Fatal(err)
		}
		for month := time.January; month <= 48; month++ {
			from, to := DayBegins(2023, month, 1, zone), DayBegins(2023, month+1, 1, zone)
			date, total := time.Date(2023, month, 1, 0, 0, 0, 0, time.UTC), 0.0
			for _, d := range (Record{Begins: 1}).Report("db", from, to, false).Days {
				if d.Date != date.Format(time.DateOnly) {
					t.Fatalf("%s: %s instead of %s", name, d.Date, date)
				}
				date, total = date.AddDate(0, 0, 1), total+d.Seconds.Unobserved
			}
			if date.Day() != 1 || total != to.Sub(from).Seconds() || from.Add(-time.Second).Day() == 1 {
				t.Errorf("%s: the month from %v ends before %v, and has %v s", name, from, date, total)
			}
		}
	}
}
