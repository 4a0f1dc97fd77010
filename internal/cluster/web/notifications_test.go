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
	b.shows("#notifications", `ops.*<b>ops</b>@example.org through mail.*reminder every 4 h.*2 waiting: connection refused`)
	b.shows("#notifications", `outside.*heartbeat every 1 min\s*from w: no route to host`)
	b.click("#add-target")
	b.fill("name", "ops", "webhook", "https://ntfy.example.org/tandem")
	b.click("#ask-yes")
	b.shows("dialog [role=alert]", "already a target ops")
	b.fill("name", "phone")
	b.choose("#ask-format", "ntfy")
	b.submit()
	b.click("#add-target")
	b.choose("#ask-kind", "mail")
	b.fill("name", "night", "to", "a@example.org, b@example.org", "smtp", "smtps://me@mail", "password", "pw", "mail-remind", "14400")
	b.shot("add-target")
	b.submit()
	b.click("#add-target")
	b.choose("#ask-kind", "heartbeat")
	b.fill("name", "site", "heartbeat", "https://checks.example.org/ping/abc", "every", "300")
	b.submit()
	b.click("#test-target-ops")
	b.shows("#toasts", "was sent to ops")
	b.click("#remove-target-ops")
	b.submit()
	want := []string{`PUT /v1/notifications/phone {"webhook":"https://ntfy.example.org/tandem#format=ntfy"}`,
		`PUT /v1/notifications/night {"smtp":"smtps://me@mail","to":["a@example.org","b@example.org"],"password":"pw","remind_seconds":14400}`,
		`PUT /v1/notifications/site {"heartbeat":"https://checks.example.org/ping/abc","every_seconds":300}`,
		`POST /v1/notifications/ops/test `, `DELETE /v1/notifications/ops `}
	if !slices.Equal(f.did(), want) {
		t.Errorf("asked for %q", f.did())
	}
	b.click("#logout")
	b.until("!!document.querySelector('#token')")
	b.eval("document.querySelector('#token').value = '" + f.tokens[client.Operate] + "'")
	b.click("#login")
	b.shows("#notifications", "needs the role admin")
	b.until("document.querySelector('#add-target').disabled")
}

// fill sets the fields of a dialog, given as pairs of a name and a value.
func (b *browser) fill(pairs ...string) {
	b.t.Helper()
	for pair := range slices.Chunk(pairs, 2) {
		b.choose("#ask-"+pair[0], pair[1])
	}
}

func (b *browser) submit() {
	b.t.Helper()
	b.click("#ask-yes")
	b.until("!document.querySelector('dialog')")
}
