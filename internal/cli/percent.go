// SPDX-License-Identifier: Apache-2.0

package cli

import (
	"fmt"
	"io"
	"time"

	"tandem/client"
)

// percentLines reports the progress of long work in whole lines, which suit terminals and logs
// alike: at each tenth, and every five seconds while slow work advances.
type percentLines struct {
	w       io.Writer
	what    string
	percent int
	printed time.Time
}

// report notes the progress of the work that what names. Work that ends at once prints nothing.
func (l *percentLines) report(what string, p client.Progress) {
	if what != l.what {
		l.what, l.percent, l.printed = what, 0, time.Now()
	}
	if percent := p.Percent(); isDue(l.percent, percent, time.Since(l.printed)) {
		l.percent, l.printed = percent, time.Now()
		fmt.Fprintf(l.w, "%s: %s\n", what, share(p))
	}
}

// taskLines is percentLines for a task, which also has phases that cannot be measured, and an estimate.
type taskLines struct {
	w       io.Writer
	doing   string
	since   time.Time // of that phase, or of its last line
	percent int       // in that line; negative before the first
}

func (l *taskLines) report(t client.Task, now time.Time) {
	if t.Doing != l.doing {
		l.doing, l.since, l.percent = t.Doing, now, -10
	}
	urgent := t.Kind == client.TaskRewind && l.percent < 0 // there may be only seconds in which to cancel it
	if t.Doing != "" && (urgent || isDue(l.percent, t.Percent(), now.Sub(l.since))) {
		l.since, l.percent = now, t.Percent()
		fmt.Fprintln(l.w, progressOf(t))
	}
}

func isDue(printed, percent int, waited time.Duration) bool {
	return percent/10 != printed/10 && waited >= 200*time.Millisecond || percent != printed && waited >= 5*time.Second
}

func progressOf(t client.Task) string {
	text := t.Doing
	if t.Total > 0 {
		text += ": " + share(t.Progress)
	}
	if t.Left > 0 {
		text += fmt.Sprintf(", about %v left", time.Duration(t.Left)*time.Second)
	}
	return text
}

func share(p client.Progress) string {
	return fmt.Sprintf("%d %% of %d MiB", p.Percent(), p.Total>>20)
}
