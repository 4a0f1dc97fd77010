// SPDX-License-Identifier: Apache-2.0

package client

import (
	"crypto/sha256"
	"fmt"
	"math"
	"strings"
	"testing"
)

const secretURL = "https://checks.example.org/ping/secret"

// A heartbeat has only a URL and a period, and reminders are only for messages.
func TestHeartbeatsAndRemindersAreChecked(t *testing.T) {
	for _, c := range []struct {
		target NotifyTarget
		valid  bool
	}{
		{NotifyTarget{Heartbeat: secretURL}, true},
		{NotifyTarget{Heartbeat: secretURL, EverySeconds: 10}, true},
		{NotifyTarget{Webhook: secretURL, RemindSeconds: 60}, true},
		{NotifyTarget{Heartbeat: secretURL, EverySeconds: 9}, false},
		{NotifyTarget{Heartbeat: secretURL, EverySeconds: math.MaxInt64}, false},
		{NotifyTarget{Heartbeat: secretURL, RemindSeconds: 60}, false},
		{NotifyTarget{Heartbeat: secretURL, Webhook: secretURL}, false},
		{NotifyTarget{Heartbeat: secretURL, SMTP: "mail", To: []string{"a@example.org"}}, false},
		{NotifyTarget{Heartbeat: "checks.example.org/secret"}, false},
		{NotifyTarget{Webhook: secretURL, EverySeconds: 60}, false},
		{NotifyTarget{Webhook: secretURL, RemindSeconds: -60}, false},
	} {
		if err := c.target.Check(); (err == nil) != c.valid || strings.Contains(fmt.Sprint(err, c.target), "secret") {
			t.Errorf("%#v: %v", c.target, err)
		}
	}
}

// The digest covers the new fields, and stays the released one for a target without them.
func TestDigest(t *testing.T) {
	plain := NotifyTarget{Name: "ops", Webhook: secretURL}
	if want := fmt.Sprintf("%x", sha256.Sum256([]byte(`["ops" "`+secretURL+`" "" "" ""]`))); plain.Digest() != want {
		t.Errorf("the digest is %s, not %s", plain.Digest(), want)
	}
	seen := map[string]bool{}
	for _, target := range []NotifyTarget{plain, {Name: "ops", Webhook: secretURL, RemindSeconds: 60}, {Name: "ops"},
		{Name: "ops", Heartbeat: secretURL}, {Name: "ops", Heartbeat: secretURL, EverySeconds: 10}} {
		if seen[target.Digest()] {
			t.Errorf("%#v has the digest of another target", target)
		}
		seen[target.Digest()] = true
	}
}
