// SPDX-License-Identifier: Apache-2.0

package notify

import (
	"encoding/json"
	"strings"
	"testing"
	"time"

	"tandem/client"
)

const hour = 3600

// A target is reminded of what still lasts, after a period without any message.
func TestReminders(t *testing.T) {
	const down, again, over = "host a is down", "reminder: host a is down", "all clear: the outage of host a is over"
	muted := hostDown
	muted.Withdrawn = "it was muted"
	doubt := Item{Kind: Unknown, Subject: "db", Title: "db is in doubt", Doubt: client.DoubtPort}
	for name, c := range map[string]struct {
		play func(*site)
		want []string
	}{
		"a problem lasts":      {func(s *site) { s.pass(2*hour+60, hostDown); s.pass(2 * hour) }, []string{down, again, again, over}},
		"it ends in time":      {func(s *site) { s.pass(hour, hostDown); s.pass(2 * hour) }, []string{down, over}},
		"it is muted":          {func(s *site) { s.pass(hour, hostDown); s.pass(2*hour, muted) }, []string{down, "it was muted"}},
		"it was never told":    {func(s *site) { s.pass(2*hour, suppressed(hostDown, Announced)) }, nil},
		"a doubt lasts":        {func(s *site) { s.pass(hour+60, doubt) }, []string{"db is in doubt", "reminder: db is in doubt"}},
		"nobody has asked":     {func(s *site) { s.Targets[0].RemindSeconds = 0; s.pass(2*hour, hostDown) }, []string{down}},
		"another message came": {func(s *site) { s.pass(hour, hostDown); s.pass(hour, hostDown, bareDB) }, []string{down, "db is not protected"}},
		"the daemons restart": {func(s *site) {
			s.pass(hour/2, hostDown)
			stored, _ := json.Marshal(s.Ledger)
			s.Ledger, s.writers = Ledger{}, [2]Writer{{Host: "a"}, {Host: "b"}}
			_ = json.Unmarshal(stored, &s.Ledger)
			s.pass(hour, hostDown)
		}, []string{down, again}},
	} {
		s := newSite()
		s.Targets[0].RemindSeconds = hour
		c.play(s)
		s.expect(t, name, c.want...)
	}
}

// A reminder goes only to the targets that want it and have taken their messages, and says since when the problem lasts.
func TestWhoIsReminded(t *testing.T) {
	began := time.Unix(1e9, 0)
	told := hostDown
	told.Time = began
	l := Ledger{Targets: []client.NotifyTarget{{Name: "ops", RemindSeconds: hour}, {Name: "dead", RemindSeconds: hour}, {Name: "chat"}}, Open: []Item{told}}
	l.post(TestMessage("a", began))
	l.Sent(l.Outbox[0].Message.ID, map[string]Attempt{"ops": {}, "chat": {}}, began)
	l.Remind("a", []Item{hostDown}, began.Add(time.Hour))
	if len(l.Outbox) != 2 {
		t.Fatalf("%d messages wait", len(l.Outbox))
	}
	d := l.Outbox[1]
	if _, forOps := d.Troubles["ops"]; !forOps || len(d.Troubles) != 1 || d.Message.Status != Reminder || !strings.Contains(d.Message.Text, "since 2001-09-09 01:46:40") {
		t.Errorf("the reminder is %+v", d)
	}
}
