// SPDX-License-Identifier: Apache-2.0

package notify

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"tandem/client"
)

// attempt sends the oldest message to the target ops, after some time.
func (s *site) attempt(after time.Duration, trouble string) {
	s.now = s.now.Add(after)
	m, _ := s.Take(anyTarget, s.now)
	s.Sent(m.ID, map[string]Attempt{"ops": {Trouble: trouble}}, s.now)
}

// A target is failing once a retry has failed too, and stays so until it takes a message, even if none waits any more.
func TestFailureEndsOnlyWithADelivery(t *testing.T) {
	s := newSite()
	s.post(TestMessage("a", s.now))
	s.attempt(0, "no route to host")
	s.attempt(2*time.Second, "connection refused")
	if len(s.Failing()) > 0 {
		t.Errorf("failing before a retry: %v", s.Failing())
	}
	s.attempt(RetryEvery, "connection refused")
	s.now = s.now.Add(2 * retryTime)
	s.expire(s.now)
	if len(s.Outbox) > 0 || s.Failing()["ops"].Trouble != "connection refused" {
		t.Errorf("after two days, %d messages wait, and these fail: %v", len(s.Outbox), s.Failing())
	}
	s.post(TestMessage("a", s.now))
	if s.attempt(0, ""); len(s.Failures) > 0 {
		t.Errorf("failing after a delivery: %v", s.Failures)
	}
}

// A target that was removed does not fail, whether this release or an older one has removed it.
func TestRemovedTargetDoesNotFail(t *testing.T) {
	s := newSite()
	s.Targets = append(s.Targets, client.NotifyTarget{Name: "pager"})
	s.Failures = map[string]Failure{"ops": {Lasting: true}, "gone": {Lasting: true}}
	s.Remove("ops")
	s.attempt(0, "connection refused")
	if _, kept := s.Failures["ops"]; kept || len(s.Failing()) > 0 {
		t.Errorf("these fail: %v", s.Failures)
	}
}

// A heartbeat fails only while no machine that is up gets through, and the same outcomes again leave the ledger as it is.
func TestFailingHeartbeat(t *testing.T) {
	var l Ledger
	l.Put(client.NotifyTarget{Name: "outside", Heartbeat: "https://example.org"})
	now := time.Unix(1e9, 0)
	for _, step := range []struct {
		machine, trouble, up string
		fails                bool
		want                 string
	}{
		{"a", "", "a b w", false, ""},
		{"w", "no route", "a b w", false, "from w: no route"},
		{"a", "", "a b w", false, "from w: no route"},
		{"b", "refused", "a b w", false, "from b, w: no route"},
		{"b", "refused", "b w", true, "from b, w: refused"},
		{"a", "", "a b w", false, "from b, w: refused"},
		{"b", "", "a b", false, ""},
	} {
		l.NoteHeartbeat("outside", step.machine, step.trouble, strings.Fields(step.up), now)
		first := fmt.Sprint(l.Failures)
		now = now.Add(time.Minute)
		l.NoteHeartbeat("outside", step.machine, step.trouble, strings.Fields(step.up), now)
		if len(l.Failing()) > 0 != step.fails || l.Failures["outside"].Text() != step.want || fmt.Sprint(l.Failures) != first {
			t.Errorf("after %+v: first %s, then %v", step, first, l.Failures)
		}
	}
}

// A heartbeat is no target of messages, and outlasts the last of those.
func TestHeartbeatGetsNoMessages(t *testing.T) {
	s := newSite()
	s.Put(client.NotifyTarget{Name: "chat"})
	s.post(TestMessage("a", s.now))
	s.Put(client.NotifyTarget{Name: "chat", Heartbeat: "https://example.org"})
	s.post(TestMessage("b", s.now))
	if s.waitsFor("chat") || len(s.Targets) != 1 {
		t.Errorf("the targets are %v, and the outbox is %v", s.Targets, s.Outbox)
	}
	if s.Remove("ops"); len(s.AllTargets()) != 1 {
		t.Errorf("the targets are %v", s.AllTargets())
	}
}
