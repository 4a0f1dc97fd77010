// SPDX-License-Identifier: Apache-2.0

package truth

import (
	"slices"
	"strings"
	"testing"
	"time"

	"tandem/internal/base/tier"
	"tandem/internal/cluster/registry"
)

// Each of these scenarios needs two of the daemon's features to work together.
func TestFeaturesMeet(t *testing.T) {
	tier.Long(t)
	for name, text := range map[string]string{
		"last-server":  "told: start; off@b off@a off@w on@a dead@a return advice",
		"cut-off":      "told: start; crash@b cable@a; repair",
		"absent":       "told: start; stop; off@b start; poweroff; start return",
		"dead-network": "told firewall: start; network; repair",
		"link-down":    "told automatic: start; agent link-down; repair advice",
		"no-link":      "told firewall: start; link-down; off@w halt@b; return link-up",
		"stop-early":   "told: start twice@b twice@w full",
		"rollback":     "told: start; rollback",
		"no-quorum":    "told: start; off@w halt@b daemon@a",
		"lost-lease":   "told: start; halt@w twice@b",
		"old-news":     "told: start off@b; off@w; on@b",
		"busy":         "told fast: start; busy@b",
	} {
		t.Run(name, func(t *testing.T) { simulate(t, text, nil) })
	}
}

// Whichever server continues alone, the VM gets its newest data back when the other returns.
func TestLastServer(t *testing.T) {
	tier.Long(t)
	for _, before := range []string{"cable@b off@b off@a off@w", "off@a off@b off@w", "off@a stop start stop start; off@b off@w", "stop off@w off@a off@b"} {
		simulate(t, "told: start; "+before+" on@a dead@a; repair return advice", nil)
	}
}

// If each server has continued alone in turn, they become one cluster again, in whichever order they return.
// The one that has continued first gives way, and saves its records before that. No write is lost.
func TestBothContinueAlone(t *testing.T) {
	tier.Long(t)
	for name, steps := range map[string]string{
		"earlier-returns":   "dead@a; off@a on@b dead@b",
		"later-returns":     "dead@a; off@a on@b dead@b off@b on@a",
		"both-return":       "dead@a; off@a on@b dead@b power-cut",
		"boots-first":       "dead@a; off@a on@b dead@b split@a on@a repair",
		"with-witness":      "dead@a; on@w; off@w off@a on@b dead@b",
		"late-witness":      "dead@a; on@w; off@w off@a on@b dead@b on@a",
		"two-spares":        "dead@a; on@w; off@w off@a on@b dead@b no-ties on@a",
		"earlier-was-brief": "dead-off@a on@b dead@b",
		"later-was-brief":   "dead@a; off@a on@b dead-off@b on@a",
	} {
		t.Run(name, func(t *testing.T) {
			r := simulate(t, "told: start; off@w off@b "+steps+"; return advice", nil)
			if !slices.Equal(r.GaveWay, []string{"a"}) || !slices.Equal(r.Voters, names) {
				t.Errorf("the servers %q have saved their records, and %q vote; want a, and all machines", r.GaveWay, r.Voters)
			}
		})
	}
}

// A VM keeps a longer timeout for as long as its server is busy, and gets its own back afterwards, with the same backup.
func TestFalseAlarms(t *testing.T) {
	tier.Long(t)
	const calm = ";;;;;;;"
	r := simulate(t, "told: start quicken; busy@b"+calm+"; repair"+calm, nil)
	for step, want := range map[int]time.Duration{0: 30 * time.Millisecond, 1: 300 * time.Millisecond, 8: 300 * time.Millisecond, 16: 30 * time.Millisecond} {
		if r.Timeouts[step] != want {
			t.Errorf("after step %d the timeout is %v, want %v", step, r.Timeouts[step], want)
		}
	}
	if len(r.Report.Pauses) != 1+registry.ToleratedAlarms || !strings.Contains(r.Messages[0].Title, "false alarms") {
		t.Errorf("the pauses are %v, and the first message is %q", r.Report.Pauses, r.Messages[0].Title)
	}
}

// The report of a healthy cluster has no outage, and counts nearly all time as protected.
func TestHealthyReport(t *testing.T) {
	r := simulate(t, "told: start; move", nil).Report
	if s := r.Seconds; s.Served != s.Expected() || s.Served < 180 || s.Protected < s.Served-20 || s.Off != 0 || len(r.Pauses) != 1 {
		t.Errorf("%+v", r)
	}
}
