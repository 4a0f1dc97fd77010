// SPDX-License-Identifier: Apache-2.0

package client

import (
	"context"
	"net/url"
	"slices"
	"strings"
)

// KeepHeader lists, with commas between them, the fields that a PUT leaves as they are. It is for records with secrets, which
// a client can't read and send back.
const KeepHeader = "Tandem-Keep"

type keepKey struct{}

// Keeping returns a context whose requests leave some fields of the record that they replace as they are.
func Keeping(ctx context.Context, fields ...string) context.Context {
	return context.WithValue(ctx, keepKey{}, strings.Join(fields, ","))
}

// Keep gives a target the values that the one it replaces had in some fields. It leaves out those that make no sense for a
// target of another kind, and never takes a password to another mail server.
func (t *NotifyTarget) Keep(old NotifyTarget, fields []string) {
	kept := func(field string) bool { return slices.Contains(fields, field) }
	isMail := t.namesMail()
	unnamed := !isMail && t.Webhook == "" && t.Heartbeat == ""
	keep(&t.Webhook, old.Webhook, unnamed && kept("webhook"))
	keep(&t.Heartbeat, old.Heartbeat, unnamed && kept("heartbeat"))
	if isMail || unnamed {
		keep(&t.SMTP, old.SMTP, kept("smtp"))
		keep(&t.From, old.From, kept("from"))
		keep(&t.To, old.To, kept("to"))
		keep(&t.Password, old.Password, kept("password") && t.SMTP == old.SMTP)
	}
	if u, err := url.Parse(old.Webhook); err == nil && kept("webhook_format") && t.Webhook != "" && !strings.Contains(t.Webhook, "#") {
		if format, chosen := chosenFormat(u); chosen {
			t.Webhook = WithFormat(t.Webhook, format)
		}
	}
	keep(&t.EverySeconds, old.EverySeconds, t.Heartbeat != "" && kept("every_seconds"))
	keep(&t.RemindSeconds, old.RemindSeconds, t.Heartbeat == "" && kept("remind_seconds"))
	keep(&t.MonthlyReport, old.MonthlyReport, t.Heartbeat == "" && kept("monthly_report"))
}

func keep[T any](field *T, old T, kept bool) {
	if kept {
		*field = old
	}
}
