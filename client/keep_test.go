// SPDX-License-Identifier: Apache-2.0

package client

import (
	"reflect"
	"testing"
)

// A target that is changed keeps what was left out, as far as that suits its kind.
func TestTargetKeeps(t *testing.T) {
	mail := NotifyTarget{SMTP: "smtp://ops@mail", Password: "secret", To: []string{"ops@example.org"}, RemindSeconds: 3600, MonthlyReport: true}
	hook := NotifyTarget{Webhook: WithFormat("https://chat/a", WebhookSlack)}
	for name, c := range map[string]struct {
		old, given, want NotifyTarget
		kept             []string
	}{
		"no more reminders": {mail, NotifyTarget{}, NotifyTarget{SMTP: mail.SMTP, Password: "secret", To: mail.To, MonthlyReport: true},
			[]string{"smtp", "password", "to", "monthly_report"}},
		"another server": {mail, NotifyTarget{SMTP: "other"}, NotifyTarget{SMTP: "other", To: mail.To}, []string{"password", "to"}},
		"another kind": {mail, NotifyTarget{Webhook: "https://chat/b"}, NotifyTarget{Webhook: "https://chat/b", RemindSeconds: 3600},
			[]string{"smtp", "password", "to", "remind_seconds"}},
		"another URL":     {hook, NotifyTarget{Webhook: "https://chat/b"}, NotifyTarget{Webhook: WithFormat("https://chat/b", WebhookSlack)}, []string{"webhook_format"}},
		"nothing is kept": {mail, hook, hook, nil},
	} {
		if c.given.Keep(c.old, c.kept); !reflect.DeepEqual(c.given, c.want) {
			t.Errorf("%s: %+v", name, c.given)
		}
	}
}
