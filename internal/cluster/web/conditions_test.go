// SPDX-License-Identifier: Apache-2.0

package web

import (
	"fmt"
	"maps"
	"slices"
	"testing"

	"tandem/client"
	"tandem/internal/cluster/condition"
)

// conditions shows every kind as the command line does, mutes one, and saves the checks.
func conditions(t *testing.T, b *browser) {
	f := newFake(t)
	b.logInAsAdmin(f)
	maintenance := condition.Finding{Kind: condition.MaintenanceEntering, Subject: "host2", Summary: "host host2 is being evacuated, and must stay on", Evidence: "it runs the primary of web"}
	b.Shows("[data-vm=mail]", "there is no backup")
	f.publish("info", client.Info{Name: "host1", Conditions: condition.List("", []condition.Finding{maintenance})})
	b.Shows("#cluster-verdict", "must stay on: it runs the primary of web.*tandem cluster restore host2")
	b.Shot("conditions-overview")

	b.Eval("location.hash = '#/vm/web'")
	show := func(list client.Conditions) {
		vm := maps.Clone(f.vms[0])
		vm["conditions"] = list
		f.publish("vm", vm)
	}
	var all []condition.Finding
	for _, m := range condition.Table {
		all = append(all, condition.Finding{Kind: m.Kind, Summary: "<i>" + m.Means})
	}
	list := condition.List("web", all)
	show(list)
	looks := map[client.Severity]string{client.SeverityInfo: "plain", client.SeverityWarning: "wait", client.SeverityCritical: "bad", client.SeverityUnknown: "wait"}
	for _, c := range list {
		b.Until(fmt.Sprintf(`document.querySelector('.%s[data-condition=%q]')?.textContent.includes(%q)`, looks[c.Severity], c.ID, c.Summary))
	}

	list = condition.List("web", []condition.Finding{
		{Kind: condition.CheckFailing, Subject: "redis", Summary: "the check redis fails", Evidence: "the port refuses connections"},
		{Kind: condition.DuplicateAddress, Subject: "10.77.0.9", Summary: "another machine, 02:00:00:00:09:99, also answers at 10.77.0.9"},
	})
	list[1].Muted = &client.Mute{Reason: "shared with <b>lb</b>", By: "alice"}
	show(list)
	b.Shows("#verdict", "Muted until it ends by alice: shared with <b>lb</b>")
	b.Shot("conditions")
	b.Click("[id='mute-check-failing:web:redis']")
	b.Eval("document.querySelector('#ask-reason').value = 'upgrade'")
	b.Choose("#ask-seconds", "3600")
	b.Submit()
	b.Click("[id='unmute-duplicate-address:web:10.77.0.9']")
	b.Shows("#toasts", "is reported again")

	b.Click("#do-service")
	b.Eval(`document.querySelector('#ask-checks').value = ' http/health \n\ndns,query=example.org'`)
	b.Choose("#ask-poweroff", "start")
	b.Shot("checks")
	b.Submit()
	want := []string{`PUT /v1/mutes/check-failing%3Aweb%3Aredis {"reason":"upgrade","seconds":3600}`, "DELETE /v1/mutes/duplicate-address%3Aweb%3A10.77.0.9 ",
		`PATCH /v1/vms/web {"service_port":443,"settings":{"checks":["http/health","dns,query=example.org"],"on_poweroff":"start"}}`}
	if !slices.Equal(f.did(), want) {
		t.Errorf("asked for %q", f.did())
	}
}
