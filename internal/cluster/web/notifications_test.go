// SPDX-License-Identifier: Apache-2.0

package web

import (
	"slices"
	"testing"

	"tandem/client"
)

// notifications lists, adds, tests and removes targets. Only an administrator is offered that.
func notifications(t *testing.T, b *browser) {
	f := newFake(t)
	b.logInAsAdmin(f)
	b.Shows("#notifications", `ops.*<b>ops</b>@example.org through mail.*reminder every 4 h.*2 waiting: connection refused`)
	b.Shows("#notifications", `outside.*heartbeat every 1 min\s*from w: no route to host`)
	b.Click("#add-target")
	b.Fill("name", "ops", "webhook", "https://ntfy.example.org/tandem")
	b.Click("#ask-yes")
	b.Shows("dialog [role=alert]", "already a target ops")
	b.Fill("name", "phone")
	b.Choose("#ask-format", "ntfy")
	b.Submit()
	b.Click("#add-target")
	b.Choose("#ask-kind", "mail")
	b.Fill("name", "night", "to", "a@example.org, b@example.org", "smtp", "smtps://me@mail", "password", "pw", "mail-remind", "14400")
	b.Shot("add-target")
	b.Submit()
	b.Click("#add-target")
	b.Choose("#ask-kind", "heartbeat")
	b.Fill("name", "site", "heartbeat", "https://checks.example.org/ping/abc", "every", "300")
	b.Submit()
	b.Click("#test-target-ops")
	b.Shows("#toasts", "was sent to ops")
	b.Click("#remove-target-ops")
	b.Submit()
	want := []string{`PUT /v1/notifications/phone {"webhook":"https://ntfy.example.org/tandem#format=ntfy"}`,
		`PUT /v1/notifications/night {"smtp":"smtps://me@mail","to":["a@example.org","b@example.org"],"password":"pw","remind_seconds":14400}`,
		`PUT /v1/notifications/site {"heartbeat":"https://checks.example.org/ping/abc","every_seconds":300}`,
		`POST /v1/notifications/ops/test `, `DELETE /v1/notifications/ops `}
	if !slices.Equal(f.did(), want) {
		t.Errorf("asked for %q", f.did())
	}
	b.Click("#logout")
	b.Until("!!document.querySelector('#token')")
	b.Eval("document.querySelector('#token').value = '" + f.tokens[client.Operate] + "'")
	b.Click("#login")
	b.Shows("#notifications", "needs the role admin")
	b.Until("document.querySelector('#add-target').disabled")
}
