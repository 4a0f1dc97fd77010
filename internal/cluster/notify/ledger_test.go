// SPDX-License-Identifier: Apache-2.0

package notify

import (
	"slices"
	"strings"
	"testing"
	"time"

	"tandem/client"
)

// site is two hosts that share a ledger, and the titles that a target has received.
type site struct {
	Ledger
	writers [2]Writer
	now     time.Time
	titles  []string
	last    Message
}

func newSite() *site {
	return &site{Ledger: Ledger{Targets: []client.NotifyTarget{{Name: "ops"}}}, writers: [2]Writer{{Host: "a"}, {Host: "b"}}, now: time.Unix(1e9, 0)}
}

func anyTarget(string) bool { return true }

func (s *site) pass(seconds int, troubles ...Item) {
	for range seconds {
		s.now = s.now.Add(time.Second)
		for i := range s.writers {
			s.writers[i].Step(&s.Ledger, troubles, s.now)
			s.Remind(s.writers[i].Host, troubles, s.now)
			if m, to := s.Take(anyTarget, s.now); to != nil {
				s.titles, s.last = append(s.titles, m.Title), m
				s.Sent(m.ID, map[string]Attempt{"ops": {}}, s.now)
			}
		}
	}
}

var (
	hostDown = Item{Kind: Outage, Subject: "host a"}
	bareDB   = Item{Kind: Unprotected, Subject: "db"}
	bareWeb  = Item{Kind: Unprotected, Subject: "web"}
	failover = Item{Kind: Failover, Subject: "db"}
)

func TestMessages(t *testing.T) {
	for name, c := range map[string]struct {
		play func(*site)
		want []string
	}{
		"a power cut gives one message and one all-clear": {func(s *site) {
			s.AddNews([]Item{failover})
			s.pass(8, bareDB, bareWeb)
			s.pass(600, hostDown, bareDB, bareWeb)
			s.pass(120, bareDB, bareWeb)
			s.pass(120, bareWeb)
		}, []string{"db failed over, host a is down, db is not protected, and 1 more", "all clear: the outage of host a is over, db no longer lacks protection, web no longer lacks protection"}},
		"a short gap in the protection gives none": {func(s *site) { s.pass(10, bareDB) }, nil},
		"a host that comes and goes gives one": {func(s *site) {
			for range 20 {
				s.pass(20, hostDown)
				s.pass(10)
			}
		}, []string{"host a is down", "all clear: the outage of host a is over"}},
		"protection on a third host is told while the host is down": {func(s *site) {
			s.pass(60, hostDown, bareDB)
			s.pass(60, hostDown)
		}, []string{"host a is down, db is not protected", "db no longer lacks protection", "all clear: the outage of host a is over"}},
		"good news does not wait for ever": {func(s *site) {
			s.pass(60, hostDown, bareDB)
			s.pass(3600, bareDB)
		}, []string{"host a is down, db is not protected", "the outage of host a is over", "all clear: db no longer lacks protection"}},
		"what a host told without a quorum is not told again": {func(s *site) {
			s.AddOpen([]Item{hostDown})
			s.pass(8)
			s.pass(60, hostDown)
		}, []string{"all clear: the outage of host a is over"}},
		"a snapshot that keeps failing is told once an hour, and each failover is told": {func(s *site) {
			for minute := range 90 {
				if s.AddNews([]Item{{Kind: SnapshotFailed, Subject: "db"}}); minute == 1 || minute == 2 {
					s.AddNews([]Item{failover})
				}
				s.pass(60)
			}
		}, []string{"a snapshot of db failed", "db failed over", "db failed over", "a snapshot of db failed"}},
	} {
		s := newSite()
		c.play(s)
		s.pass(60)
		for i := range s.titles {
			s.titles[i] = strings.TrimPrefix(s.titles[i], "tandem: ")
		}
		if !slices.Equal(s.titles, c.want) {
			t.Errorf("%s:\n%q, want\n%q", name, s.titles, c.want)
		}
	}
}

func TestDeliveryIsRetriedInOrder(t *testing.T) {
	now := time.Unix(1e9, 0)
	l := Ledger{Targets: []client.NotifyTarget{{Name: "chat"}, {Name: "mail"}}}
	l.post(Message{ID: "1"})
	l.post(Message{ID: "2"})
	take := func(wanted func(string) bool, want string) {
		t.Helper()
		m, to := l.Take(wanted, now)
		for _, target := range to {
			m.ID += " " + target.Name
		}
		if m.ID != want {
			t.Fatalf("took %q, want %q", m.ID, want)
		}
	}
	take(anyTarget, "1 chat mail")
	take(anyTarget, "") // another host is sending it
	l.Sent("1", map[string]Attempt{"chat": {}, "mail": {Trouble: "refused"}}, now)
	take(func(name string) bool { return name != "mail" }, "2 chat")
	l.Sent("2", map[string]Attempt{"chat": {}}, now)
	take(anyTarget, "1 mail")
	now = now.Add(2 * takeTime) // that host has died
	take(anyTarget, "1 mail")
	l.Sent("1", map[string]Attempt{"mail": {}}, now)
	take(anyTarget, "2 mail")
}

func TestTargets(t *testing.T) {
	ops := []string{"Ops <ops@example.org>"}
	for _, good := range []client.NotifyTarget{{Webhook: "https://example.org/secret"}, {SMTP: "localhost", To: ops}, {SMTP: "smtps://me@example.org@[::1]:465", Password: "secret", To: ops}} {
		if err := good.Check(); err != nil || strings.Contains(good.String(), "secret") {
			t.Errorf("%s: %v", good, err)
		}
	}
	for _, bad := range []client.NotifyTarget{{}, {Webhook: "file:///secret"}, {Webhook: "https://example.org", To: ops}, {SMTP: "localhost"}, {To: ops}, {SMTP: "smtp://me:secret@host", To: ops},
		{SMTP: "host", Password: "secret", To: ops}, {SMTP: "host", To: []string{"ops@example.org\r\nBcc: x@example.org"}}, {SMTP: "host", To: ops, From: "nobody"},
		{Webhook: "https://example.org/" + strings.Repeat("x", 2000)}} {
		if err := bad.Check(); err == nil || strings.Contains(err.Error(), "secret") {
			t.Errorf("%#v: %v", bad, err)
		}
	}
}
