// SPDX-License-Identifier: Apache-2.0

package notify

import (
	"slices"
	"strings"
	"time"

	"tandem/client"
)

// longestReport keeps the outbox small. The table of all VMs comes first in a report, so only the details are cut off.
const longestReport = 24 << 10

// AwaitReport returns the targets that want monthly reports, and have not got the report for a month such as 2027-01.
func (l *Ledger) AwaitReport(month string) []client.NotifyTarget {
	return slices.DeleteFunc(slices.Clone(l.Targets), func(t client.NotifyTarget) bool { return !t.MonthlyReport || l.Reported[t.Name] >= month })
}

// Report writes a month's report to the targets that await it.
func (l *Ledger) Report(host, month, text string, now time.Time) {
	to := l.AwaitReport(month)
	if len(to) == 0 {
		return
	}
	if len(text) > longestReport {
		text = text[:strings.LastIndex(text[:longestReport], "\n")+1] + "…\n"
	}
	text += "\n'tandem report --month " + month + "' lists all outages and pauses.\n"
	l.postTo(to, Message{ID: messageID(host, now), Time: now, Host: host, Status: Report, Title: "tandem: availability in " + month, Text: text})
	if l.Reported == nil {
		l.Reported = map[string]string{}
	}
	for _, t := range to {
		l.Reported[t.Name] = month
	}
}
