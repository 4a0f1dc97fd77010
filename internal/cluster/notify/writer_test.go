// SPDX-License-Identifier: Apache-2.0

package notify

import (
	"strings"
	"testing"
	"time"

	"tandem/client"
)

func suppressed(i Item, e Suppression) Item {
	i.Suppression = e
	return i
}

// flap has a trouble come and go.
func (s *site) flap(times, down, up int, i Item) {
	for range times {
		i.Time = s.now
		s.pass(down, i)
		s.pass(up)
	}
}

func (s *site) expect(t *testing.T, name string, want ...string) {
	t.Helper()
	if got := strings.ReplaceAll(strings.Join(s.titles, "\n"), "tandem: ", ""); got != strings.Join(want, "\n") {
		t.Errorf("%s:\n%s\nwant\n%s", name, got, strings.Join(want, "\n"))
	}
}

// Troubles that are each too short for a message give one if there are enough of them, and one all-clear.
func TestShortTroublesAddUp(t *testing.T) {
	told := []string{"host a keeps failing", "all clear: host a is stable again"}
	for name, c := range map[string]struct {
		play func(*site)
		want []string
	}{
		"a loose cable":          {func(s *site) { s.flap(100, 11, 5, hostDown) }, told},
		"every ten minutes":      {func(s *site) { s.flap(10, 8, 600, hostDown) }, told},
		"five very short ones":   {func(s *site) { s.flap(5, 1, 30, hostDown) }, told},
		"four very short ones":   {func(s *site) { s.flap(4, 1, 30, hostDown) }, nil},
		"two":                    {func(s *site) { s.flap(2, 11, 5, hostDown) }, nil},
		"once an hour":           {func(s *site) { s.flap(10, 11, 3600, hostDown) }, nil},
		"quick, planned reboots": {func(s *site) { s.flap(6, 11, 30, suppressed(hostDown, Announced)) }, nil},
		"a backup that keeps being dropped": {func(s *site) { s.flap(3, 6, 60, bareDB) },
			[]string{"db keeps losing its protection", "all clear: db is stable again"}},
		"a host whose daemon has restarted agrees": {func(s *site) {
			s.flap(4, 11, 30, hostDown)
			s.writers[1] = Writer{Host: "b"}
			s.flap(4, 11, 300, hostDown)
		}, told},
		"outages that only the log has count once each": {func(s *site) {
			s.pass(1)
			var log []Item
			for n := range 4 {
				s.expect(t, "before the third outage", told[:n/3]...)
				log = append(log, Item{Kind: Outage, Subject: "host a", Time: s.now.Add(time.Second)})
				for range 30 {
					s.pass(2)
					for _, i := range log {
						s.writers[0].Recall(&s.Ledger, i, i.Time.Add(6*time.Second), s.now)
					}
				}
			}
		}, told},
	} {
		s := newSite()
		c.play(s)
		s.pass(1000)
		s.expect(t, name, c.want...)
	}
}

// An suppression keeps a trouble quiet for a limited time, and hides nothing else.
func TestSuppressions(t *testing.T) {
	told := []string{"db is not protected", "all clear: db no longer lacks protection"}
	for name, c := range map[string]struct {
		play func(*site)
		want []string
	}{
		"a planned reboot": {func(s *site) {
			s.pass(600, suppressed(hostDown, Announced), suppressed(bareDB, Announced))
			s.pass(5, hostDown, bareDB)
			s.pass(120, suppressed(bareDB, Lingering))
		}, nil},
		"an evacuation that is forgotten": {func(s *site) { s.pass(1000, suppressed(bareDB, Expected)) }, told},
		"no plan before":                  {func(s *site) { s.pass(20, suppressed(bareDB, Lingering)) }, told},
		"a trouble that was told stays open": {func(s *site) {
			s.pass(20, bareDB)
			s.pass(600, suppressed(bareDB, Announced))
			s.expect(t, "during the reboot", told[0])
		}, told},
		"another trouble meanwhile": {func(s *site) { s.pass(60, suppressed(hostDown, Announced), bareDB) }, told},
	} {
		s := newSite()
		c.play(s)
		s.pass(60)
		s.expect(t, name, c.want...)
	}
}

// Programs get every item, and people read each fact once. Losing the backup of a VM that is down is news.
func TestNothingIsSaidTwice(t *testing.T) {
	about := client.Conditions{{ID: "tap-down:db:db0-on-a", Summary: "tap db0 on a is down", Evidence: "frames are lost"}}
	tap := Item{Kind: Outage, Subject: "tap db0 on a", Text: about[0].Text(), About: about}
	down := Item{Kind: Down, Subject: "db", Text: "db is down: " + tap.Text, About: about}
	troubles := []Item{tap, {Kind: Outage, Subject: "service db", Repeats: true}, {Kind: Unprotected, Subject: "db", Text: tap.Text, Repeats: true}, down}
	s := newSite()
	s.pass(20, troubles...)
	if m := s.last; len(m.New) != 4 || len(m.Open) != 4 || strings.Count(m.Text, "frames are lost") != 1 || strings.Count(m.Text, "\n- ") != 2 {
		t.Errorf("%d new and %d open items, and the text\n%s", len(m.New), len(m.Open), m.Text)
	}
	troubles[2].Repeats, troubles[2].Title = false, "db cannot fail over"
	s.pass(20, troubles...)
	s.pass(20, troubles[2])
	s.expect(t, "titles", "db is down, tap db0 on a is down", "db cannot fail over", "the outage of db is over")
}

// A target that reads a message and never answers gets it a few times, and then the next one.
func TestSlowTarget(t *testing.T) {
	l := Ledger{Targets: []client.NotifyTarget{{Name: "slow"}}}
	l.post(Message{ID: "1"})
	l.post(Message{ID: "2"})
	got := ""
	for range 10 {
		m, _ := l.Take(anyTarget, time.Unix(1e9, 0))
		got += m.ID
		l.Sent(m.ID, map[string]Attempt{"slow": {Trouble: "no answer", Unconfirmed: true}}, time.Unix(1e9, 0))
	}
	if got != "111222" {
		t.Errorf("it got the messages %s", got)
	}
}

// A message names the runbook of each kind of condition once.
func TestMessageNamesRunbooks(t *testing.T) {
	down := func(host string) Item {
		about := client.Conditions{{ID: "host-down:" + host, Kind: "host-down", Summary: "host " + host + " is down"}}
		return Item{Kind: Outage, Subject: "host " + host, Text: about[0].Text(), About: about}
	}
	s := newSite()
	s.pass(20, down("b"), down("c"))
	if text := s.last.Text; strings.Count(text, "Runbook: ") != 1 || !strings.Contains(text, "\nRunbook: tandem explain host-down\n") {
		t.Errorf("the message is\n%s", text)
	}
}

// A further condition gives no message if it is brief, even if it comes right after the message about the first.
func TestBriefConditionAfterMessage(t *testing.T) {
	var w Writer
	l, now, item := &Ledger{Targets: []client.NotifyTarget{{Name: "ops"}}}, time.Unix(1e9, 0), bareDB
	step := func(after time.Duration, messages int, conditions ...string) {
		t.Helper()
		now, item.Conditions = now.Add(after), conditions
		if w.Step(l, []Item{item}, now); len(l.Outbox) != messages {
			t.Fatalf("%d messages, want %d", len(l.Outbox), messages)
		}
	}
	step(0, 0, "no-backup")
	step(Settle, 1, "no-backup")
	step(time.Second, 1, "no-backup", "no-arbiter")
	step(Settle, 2, "no-backup", "no-arbiter")
}
