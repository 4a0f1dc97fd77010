// SPDX-License-Identifier: Apache-2.0

package bisect

import (
	"testing"
	"time"

	"tandem/client"
)

func at(second int64) time.Time { return time.Unix(1_800_000_000+second, 0) }

// An hour with a gap and a reboot: wherever the damage is, the search comes as near as those allow.
func TestSearch(t *testing.T) {
	history := History{[]client.Stretch{{From: at(0), Until: at(1000)}, {From: at(1500), Until: at(3600)}},
		func(from, until time.Time) time.Time { return from.Add(until.Sub(from) / 2).Round(90 * time.Second) }}
	within := func(t time.Time, from, until int64) bool { return t.After(at(from)) && t.Before(at(until)) }
	for damage := int64(1); damage <= 3600; damage++ {
		r, err := Search(history, Query{Good: at(0), Bad: at(3600)}, func(now time.Time) (Step, error) {
			switch {
			case within(now, 1000, 1500):
				t.Fatalf("%v is in the gap", now)
			case within(now, 1780, 1830):
				return Step{Time: now, Verdict: Skipped}, nil
			case now.Before(at(damage)):
				return Step{Time: now, Verdict: Good}, nil
			}
			return Step{Time: now, Verdict: Bad}, nil
		})
		good, bad := damage-1, damage
		for _, blind := range [][2]int64{{1000, 1500}, {1780, 1830}} {
			if damage > blind[0] && damage <= blind[1] {
				good, bad = blind[0], blind[1]
			}
		}
		if err != nil || !r.Good.Equal(at(good)) || !r.Bad.Equal(at(bad)) || len(r.Steps) > 42 {
			t.Fatalf("damage at %d: from %v to %v in %d steps, %v", damage, r.Good.Sub(at(0)), r.Bad.Sub(at(0)), len(r.Steps), err)
		}
	}
}

func TestEndsAreConfirmed(t *testing.T) {
	for _, always := range []Verdict{Good, Bad, Skipped} {
		r, err := Search(History{}, Query{Good: at(0), Bad: at(9)}, func(now time.Time) (Step, error) { return Step{Time: now, Verdict: always}, nil })
		if err == nil || len(r.Steps) > 2 {
			t.Errorf("a check that always says %s: %+v", always, r)
		}
	}
}

func plainHistory(seconds int64) History {
	return History{[]client.Stretch{{From: at(0), Until: at(seconds)}}, func(_, _ time.Time) time.Time { return time.Time{} }}
}

// One wrong answer, such as after a connection that failed, does not move the result.
func TestOneWrongAnswer(t *testing.T) {
	for wrong := 3; wrong < 10; wrong++ {
		calls := 0
		r, err := Search(plainHistory(1000), Query{Good: at(0), Bad: at(1000)}, func(now time.Time) (Step, error) {
			if calls++; now.Before(at(700)) == (calls != wrong) {
				return Step{Time: now, Verdict: Good}, nil
			}
			return Step{Time: now, Verdict: Bad}, nil
		})
		if err != nil || !r.Good.Equal(at(699)) || !r.Bad.Equal(at(700)) {
			t.Errorf("with a wrong answer number %d: from %v to %v, %v", wrong, r.Good.Sub(at(0)), r.Bad.Sub(at(0)), err)
		}
	}
}

// The history of a VM that was stopped ends with moments at which nothing can be checked.
func TestStoppedGuest(t *testing.T) {
	r, err := Search(plainHistory(100), Query{Good: at(0), Bad: at(100), Latest: true}, func(now time.Time) (Step, error) {
		switch {
		case now.After(at(97)):
			return Step{Time: now, Verdict: Skipped}, nil
		case now.Before(at(70)):
			return Step{Time: now, Verdict: Good}, nil
		}
		return Step{Time: now, Verdict: Bad}, nil
	})
	if err != nil || !r.Good.Equal(at(69)) || !r.Bad.Equal(at(70)) {
		t.Errorf("from %v to %v, %v", r.Good.Sub(at(0)), r.Bad.Sub(at(0)), err)
	}
}

// The moments that the user has named are checked once.
func TestNamedEnds(t *testing.T) {
	r, err := Search(plainHistory(1), Query{Good: at(0), Bad: at(1)}, func(now time.Time) (Step, error) {
		if now.Equal(at(0)) {
			return Step{Time: now, Verdict: Good}, nil
		}
		return Step{Time: now, Verdict: Bad}, nil
	})
	if err != nil || len(r.Steps) != 2 {
		t.Errorf("%+v, %v", r, err)
	}
}
