// SPDX-License-Identifier: Apache-2.0

package notify

import (
	"strings"
	"testing"
	"time"

	"tandem/client"
)

// Each month's report goes once to the targets that want it, whichever machine writes it, and a long one is cut at a line.
func TestMonthlyReport(t *testing.T) {
	var l Ledger
	l.Put(client.NotifyTarget{Name: "boss", Webhook: "http://127.0.0.1/", MonthlyReport: true})
	l.Put(client.NotifyTarget{Name: "pager", Webhook: "http://127.0.0.1/"})
	for _, month := range []string{"2026-12", "2026-12", "2027-01", "2026-12"} {
		l.Report("a", month, strings.Repeat("db  100%\n", 9999), time.Now())
	}
	if len(l.Outbox) != 2 {
		t.Fatalf("there are %d reports", len(l.Outbox))
	}
	d := l.Outbox[1]
	if _, waits := d.Troubles["boss"]; !waits || len(d.Troubles) != 1 || d.Message.Title != "tandem: availability in 2027-01" {
		t.Errorf("%q goes to %v", d.Message.Title, d.Troubles)
	}
	if text := d.Message.Text; len(text) > longestReport+100 || !strings.Contains(text, "db  100%\n…\n") {
		t.Errorf("the text has %d bytes, and ends with %q", len(text), text[len(text)-80:])
	}
}
