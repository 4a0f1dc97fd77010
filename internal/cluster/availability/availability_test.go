// SPDX-License-Identifier: Apache-2.0

package availability

import (
	"encoding/csv"
	"encoding/json"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"tandem/client"
)

var (
	newYear = time.Date(2027, 1, 1, 0, 0, 0, 0, time.UTC)
	start   = MillisOf(newYear)
)

func span(from, to Millis, state client.ServiceState, w Weight) Span {
	return Span{From: start + from*Second, To: start + to*Second, State: state, Weight: w}
}

// Merging gives each moment its strongest evidence, in any order and any number of times.
func TestMergingInAnyOrder(t *testing.T) {
	for seed := range uint64(300) {
		random := rand.New(rand.NewPCG(seed, 0))
		spans := make([]Span, 12)
		for i := range spans {
			from := Millis(random.IntN(60))
			spans[i] = span(from, from+Millis(random.IntN(20)), []client.ServiceState{client.StateServed, client.StateDown, client.StateOff}[random.IntN(3)], Weight(random.IntN(3)))
			spans[i].Protected = spans[i].State == client.StateServed && random.IntN(2) == 0
		}
		first := Timeline{}.Merge(spans...)
		random.Shuffle(len(spans), func(i, j int) { spans[i], spans[j] = spans[j], spans[i] })
		if second := (Timeline{}).Merge(spans...).Merge(spans[:5]...); !slices.Equal(first, second) {
			t.Fatalf("seed %d: %v differs from %v", seed, first, second)
		}
		for at := start; at < start+80*Second; at += Second {
			got, all := first.Within(at, at+1), Timeline(nil)
			for _, s := range spans {
				all = append(all, Timeline{s}.Within(at, at+1)...)
			}
			if len(got) != min(1, len(all)) || len(got) > 0 && (!slices.Contains(all, got[0]) || slices.ContainsFunc(all, func(s Span) bool { return s.beats(got[0]) })) {
				t.Fatalf("seed %d: of %v, the timeline has %v", seed, all, got)
			}
		}
	}
}

// A day of a service that fails every minute keeps its exact totals and its long outage, and fits into a bounded record.
func TestFlappingDayIsBounded(t *testing.T) {
	var day Account
	var want client.Seconds
	for minute := Millis(0); minute < 1440; minute++ {
		down := Millis(7)
		if minute >= 600 && minute < 660 {
			down = 60
		}
		outage, served := span(60*minute, 60*minute+down, client.StateDown, Seen), span(60*minute+down, 60*minute+60, client.StateServed, Seen)
		outage.Cause, served.Protected = "check-failing", true
		pause := Pause{At: outage.To - 1, Kind: client.PauseBackupLost, Host: strings.Repeat("h", 63), Epoch: uint64(minute), Length: 1 + minute/2}
		day = day.With(Account{Spans: Timeline{outage, served}, Pauses: []Pause{pause}}).Bounded()
		want.Down, want.Served = want.Down+float64(down), want.Served+float64(60-down)
	}
	want.Protected = want.Served
	a := RecordOf(Day{}, []Day{{start, day}}).Report("db", newYear, newYear.AddDate(0, 0, 1), false)
	if a.Seconds != want || len(a.Pauses)+a.UnlistedPauses != 1440 {
		t.Errorf("the day has %+v and %d+%d pauses, and should have %+v and 1440", a.Seconds, len(a.Pauses), a.UnlistedPauses, want)
	}
	if !slices.ContainsFunc(day.Spans, func(s Span) bool { return s.State == client.StateDown && s.To-s.From >= 3600*Second }) {
		t.Error("the long outage has lost its times")
	}
	if text, _ := json.Marshal(day); len(text) > 48<<10 || day.Check() != nil {
		t.Errorf("the day takes %d bytes: %v", len(text), day.Check())
	}
}

// A report has the days of its own time zone, counts nothing before the record began, and counts a long pause as an outage.
func TestReport(t *testing.T) {
	const hour = 3600
	crash, boot := span(30*hour, 30*hour+10, client.StateDown, Seen), span(30*hour+10, 30*hour+60, client.StateDown, Inferred)
	crash.Cause, boot.Cause = "guest-crashed", "guest-starting"
	all := Account{Spans: Timeline{}.Merge(crash, boot, span(12*hour, 30*hour, client.StateServed, Seen), span(30*hour+60, 40*hour, client.StateServed, Seen), span(41*hour, 45*hour, client.StateOff, Seen)),
		Pauses: []Pause{{start + 13*hour*Second, client.PauseFailover, "b", 2, 340, false}, {start + 14*hour*Second, client.PauseFailover, "a", 3, 17 * Second, false},
			{start + 15*hour*Second, client.PauseMove, "b", 4, 12, false}}}
	from := time.Date(2027, 1, 1, 0, 0, 0, 0, time.FixedZone("", 2*hour))
	to, days := from.AddDate(0, 0, 2), all.Days()
	r := client.Report{From: from, To: to, VMs: []client.Availability{RecordOf(days[0], days).Report("db", from, to, true)}}
	const want = `From 2027-01-01 00:00:00 to 2027-01-03 00:00:00 +02:00

VM  SERVED   PROTECTED  DOWN   UNOBSERVED  OFF     OUTAGES  FAILURES SPARED
db  93.262%  0%         1m17s  2h0m0s      4h0m0s  2        1

The record of db begins at 2027-01-01 14:00:00.

db was down or unobserved:
  2027-01-01 15:59:43  17s     down: failover
  2027-01-02 08:00:00  1m0s    down: guest-crashed, then guest-starting
  2027-01-02 18:00:00  1h0m0s  unobserved: no server could test it
  2027-01-02 23:00:00  1h0m0s  unobserved: no server could test it (ongoing)

db paused, and kept its connections:
  2027-01-01 15:00:00  340ms    it lost its primary, and failed over to b
  2027-01-01 16:00:00  17000ms  it lost its primary, and failed over to a
  2027-01-01 17:00:00  12ms     it moved to b
`
	if got := Text(r, 10); got != want {
		t.Errorf("the report is\n%s", got)
	}
	if d := r.VMs[0].Days; len(d) != 2 || d[0].Seconds != (client.Seconds{Served: 10*hour - 17, Down: 17}) {
		t.Errorf("the days are %+v", d)
	}
	var table strings.Builder
	r.VMs[0].Pauses[0].Host = "=1+1"
	if err := WriteCSV(&table, r); err != nil {
		t.Fatal(err)
	}
	rows, err := csv.NewReader(strings.NewReader(table.String())).ReadAll()
	failover := []string{"db", "pause", "", "2027-01-01T14:59:59.660+02:00", "2027-01-01T15:00:00.000+02:00", "0.340", "failover", "1+1"}
	if err != nil || len(rows) != 1+5+4+3 || !slices.Equal(rows[10], failover) {
		t.Errorf("%v:\n%s", err, &table)
	}
}

// Days from a file are refused, or are safe to merge and to report.
func FuzzDays(f *testing.F) {
	valid, _ := json.Marshal(Account{Spans: Timeline{span(0, 9, client.StateServed, Seen)}, Pauses: []Pause{{At: start + 5, Length: 2000}}}.Days())
	f.Add(valid)
	f.Add([]byte(`[{"begins":0,"spans":[{"from":0,"to":9000000000000000,"state":"served"}]}]`))
	f.Add([]byte(`[{"begins":0,"spans":[{"from":0,"to":9,"sum":{"served":9,"down":9}}]}]`))
	f.Fuzz(func(t *testing.T, text []byte) {
		var days []Day
		if json.Unmarshal(text, &days) != nil || CheckDays(days) != nil || len(days) == 0 {
			return
		}
		from := days[0].Begins.In(time.UTC)
		s := RecordOf(days[0], days).Report("db", from, from.AddDate(0, 0, 1), false).Seconds
		if s.Expected()+s.Off > 24*3600+0.001 || s.Protected > s.Served {
			t.Errorf("a day has %+v", s)
		}
	})
}

// A test of the failover is listed as planned, and is no failure that clients were spared, also if another server's account lacks the mark.
func TestPlannedPause(t *testing.T) {
	test := Pause{At: start + 60*Second, Kind: client.PauseFailover, Host: "b", Epoch: 2, Length: 20, Test: true}
	unmarked, loss := test, Pause{At: start + 90*Second, Kind: client.PauseBackupLost, Host: "b", Epoch: 3, Length: 2 * Second}
	unmarked.Test = false
	record := RecordOf(Day{}, nil, Account{Spans: Timeline{span(0, 100, client.StateServed, Seen)}, Pauses: []Pause{unmarked, loss}}, Account{Pauses: []Pause{test}})
	a := record.Report("db", Midnight(start).In(time.UTC), (start + 100*Second).In(time.UTC), true)
	if p := a.Pauses[0]; len(a.Pauses) != 2 || !p.Planned || p.Text != "it failed over to b in a planned test" || a.Spared != 0 {
		t.Errorf("%d were spared, of %+v", a.Spared, a.Pauses)
	}
	if a.TimesDown != 1 || a.Outages[0].Text != "down: it paused after it lost a backup" {
		t.Errorf("%d outages: %+v", a.TimesDown, a.Outages)
	}
}
