// SPDX-License-Identifier: Apache-2.0

package web

import (
	"maps"
	"slices"
	"testing"
	"time"

	"tandem/client"
	"tandem/internal/cluster/condition"
)

// answered returns a VM whose guest does not answer and whose failover would work, by evidence of some age.
func answered(vm object, age time.Duration) object {
	at := time.Now().Add(-age).UTC().Format(time.RFC3339Nano)
	passed := func(test, host string) object {
		return object{"test": test, "host": host, "result": "passed", "passed": at}
	}
	vm = maps.Clone(vm)
	vm["protected"], vm["status"] = false, "not protected: service down"
	vm["conditions"] = condition.List("web", []condition.Finding{{Kind: condition.CheckFailing, Subject: "service-port", Summary: "port 443 no longer answers"}})
	vm["guest_answers"] = object{"verdict": "no", "detail": "port 443 no longer answers", "evidence": []object{passed("address", "host3"),
		{"test": "port", "host": "host3", "result": "failed", "detail": "connection refused", "passed": at}, {"test": "ping", "host": "host3", "result": "ignored"}}}
	vm["failover_works"] = object{"verdict": "yes", "detail": "the backup on host3 passes its rehearsals", "checked": at,
		"evidence": []object{passed("frames", "host3"), passed("disk", "host3"), passed("arbiter", "host3"), passed("link", "host3")}}
	return vm
}

// answers shows both answers with their ages. Newer evidence changes the ages, and leaves a selection, the focus and a dialog alone.
func answers(t *testing.T, b *browser) {
	f := newFake(t)
	f.vms[0] = answered(f.vms[0], 5*time.Hour)
	b.logInAsAdmin(f)
	b.Shows("[data-vm=web] .answers", "Guest answers▲ no.*Failover works● yes 5 h ago")
	b.Shows(".link", "live")
	b.Eval("window.kept = document.querySelector('#vm-web'); kept.focus(); getSelection().selectAllChildren(kept)")
	f.publish("vm", answered(f.vms[0], 4*time.Hour))
	b.Shows("[data-vm=web] .answers", "4 h ago")
	b.Until("document.activeElement == kept && String(getSelection()) == 'web'")
	b.Shot("answers-overview")

	b.Eval("location.hash = '#/vm/web'")
	b.Shows("#guest_answers", "port 443 no longer answers.*service port from host3▲ failedlast passed 4 h ago: connection refused")
	b.Shot("answers-vm")
	b.Click("#do-size")
	b.Fill("cpus", "7")
	b.Eval("window.kept = document.querySelector('#do-size')")
	f.publish("vm", answered(f.vms[0], 3*time.Hour))
	b.Shows("#failover_works", "yes 3 h ago.*flushed write from host3● passed3 h ago")
	b.Until("kept.isConnected && document.activeElement.id == 'ask-cpus' && document.activeElement.value == '7'")
	b.Click("#ask-no")
	b.Size(400, 860, "dark")
	b.Until("document.documentElement.scrollWidth <= 400")
	b.Shot("answers-phone")
	f.publish("info", object{"name": "host1", "trouble": "etcd does not answer"})
	b.Shows(".head", "Its state is unknown")
	b.Until("!/yes|passed/.test(document.querySelector('main').innerText)")
}

// verifications shows what a verification has found, and starts, stops and schedules one.
func verifications(t *testing.T, b *browser) {
	f := newFake(t)
	completed := object{"ended": "2026-03-01T10:00:00Z", "total": 4 << 30, "copies": 2, "repaired_sectors": object{"host2": 8}, "unresolved_sectors": 2}
	f.vms[0]["verification"] = object{"every_seconds": 30 * 86400, "rate": 50 << 20, "next": "2026-03-31T10:00:00Z", "completed": completed}
	b.logInAsAdmin(f)
	b.Eval("location.hash = '#/vm/web'")
	b.Shows("#verification", "on host2: 8, all repaired.*2 sectors are damaged.*every 30 days, at up to 50 MiB/s")
	b.Click("#do-verify")
	b.Shows("#toasts", "being verified")
	web := maps.Clone(f.vms[0])
	web["verification"] = object{"every_seconds": 86400, "rate": 50 << 20, "completed": completed, "newest": object{"running": true, "done": 1 << 30, "total": 4 << 30}}
	f.publish("vm", web)
	b.Shows("#verification", "Stop verifying.*25 % of 4 GiB")
	b.Click("#do-verify")
	b.Shows("#toasts", "was stopped")
	b.Click("#verify-schedule")
	b.Fill("every", "7")
	b.Submit()
	b.Shot("verification")
	if want := []string{`POST /v1/vms/web/verify {}`, `DELETE /v1/vms/web/verify `, `PUT /v1/vms/web/verify-schedule {"every_seconds":604800,"rate":52428800}`}; !slices.Equal(f.did(), want) {
		t.Errorf("asked for %q", f.did())
	}
}

// crashes lists a VM's crashes and restarts, on the overview and on its page.
func crashes(t *testing.T, b *browser) {
	f := newFake(t)
	for n, e := range []client.Event{{Kind: "crash", Text: "the guest has crashed: kernel panic"}, {Kind: "asked", Cause: "reset", Text: "reset (by alice)"},
		{Kind: "restarted", Text: "the guest boots another kernel"}, {Kind: "action", Cause: "cold-restart", Epoch: 3, Text: "cold restart web epoch 3"}} {
		e.Node, e.Time = "host2", f.began.Add(time.Duration(n-9)*time.Minute)
		f.record("web", e)
	}
	b.logInAsAdmin(f)
	b.Shows(".outages", "Restarted from disk: web on host2.*Guest crashed: web on host2.*kernel panic")
	b.Shot("crashes-overview")
	b.Eval("location.hash = '#/vm/web'")
	b.Shows(".incidents", "Restarted from disk.*Guest rebooted.*Reset.*by alice.*Guest crashed.*kernel panic")
	b.Shot("crashes-vm")
}
