// SPDX-License-Identifier: Apache-2.0

package web

import (
	"fmt"
	"maps"
	"slices"
	"testing"
	"time"

	"tandem/client"
	"tandem/internal/cluster/availability"
	"tandem/internal/cluster/condition"
)

// choose picks an option of a menu.
func (b *browser) choose(selector, value string) {
	b.t.Helper()
	b.until(fmt.Sprintf("!!document.querySelector(%q)", selector))
	b.eval(fmt.Sprintf("{ const e = document.querySelector(%q); e.value = %q; e.dispatchEvent(new Event('change')) }", selector, value))
}

// shows waits until the text of an element matches a regular expression.
func (b *browser) shows(selector, pattern string) {
	b.t.Helper()
	b.until(fmt.Sprintf("new RegExp(%q, 's').test(document.querySelector(%q)?.textContent)", pattern, selector))
}

func (b *browser) logInAsAdmin(f *fake) {
	b.size(1180, 900, "light")
	b.ask("Page.navigate", object{"url": f.srv.URL + "/"}, nil)
	b.until("document.readyState == 'complete' && !!document.querySelector('#token')")
	b.eval(fmt.Sprintf("document.querySelector('#token').value = %q", f.tokens[client.Admin]))
	b.click("#login")
	b.until("document.querySelectorAll('.vm').length == 5")
}

// health shows an outage of a store and the witness on the overview and on the VM's page. The timeline is red
// only where the VM was down. A VM does not stay green while etcd is lost.
func health(t *testing.T, b *browser) {
	f := newFake(t)
	f.vms[0]["single_points"] = []object{{"machine": "<b>w1</b>", "roles": []string{"the store 10.0.0.9:10809"}}}
	f.spend(time.Hour, 0, availability.Span{State: client.StateServed, Protected: true})
	b.logInAsAdmin(f)
	b.shows("[data-vm=web] .single", "one machine: <b>w1</b>")
	ago := func(d time.Duration) string { return f.began.Add(-d).UTC().Format(time.RFC3339Nano) }
	event := func(before time.Duration, kind, subject, text string) {
		for _, vm := range []string{"", "web"} {
			f.record(vm, client.Event{Time: f.began.Add(-before), Node: "host1", Kind: kind, Subject: subject, Text: text})
		}
	}
	store := object{"kind": "store", "name": "10.0.0.9:10809", "machine": "w1", "state": "down", "since": ago(5 * time.Minute), "detail": "it does not answer"}
	witness := object{"kind": "witness", "name": "w1", "state": "down", "since": ago(5 * time.Minute), "detail": "it does not answer"}
	info := object{"name": "host1", "etcd_voters": 3, "etcd_voters_heard": 2, "health": []object{store, witness}}
	well := f.vms[0]
	web, w1 := maps.Clone(f.vms[0]), maps.Clone(f.nodes[3])
	web["protected"], web["status"], web["health"], w1["health"] = false, "not protected: store down", []object{store, witness}, "down"
	web["conditions"] = condition.List("web", []condition.Finding{{Kind: condition.StoreDown, Subject: "10.0.0.9:10809", Summary: "the store 10.0.0.9:10809 is down"}})
	f.publish("info", info)
	f.publish("vm", web)
	f.publish("node", w1)
	b.shows(".server", "store 10.0.0.9:10809.*down.*on w1 · used by web")
	b.shows(".hosts", "witness down")
	b.shows("[data-vm=web] .pill.wait", "store down")

	b.eval("location.hash = '#/vm/web'")
	b.shows(".health", "store 10.0.0.9:10809 on w1.*down.*it does not answer")
	b.until("document.querySelectorAll('rect.guarded').length == 1")
	down := availability.Span{State: client.StateDown, Weight: availability.Seen, Cause: client.CauseCopiesLost}
	f.spend(38*time.Minute, 36*time.Minute, down)
	f.spend(3*time.Minute, 0, down)
	event(40*time.Minute, "outage", "switch 10.0.0.9:7077", "switch 10.0.0.9:7077 is down: connection refused")
	event(36*time.Minute, "recovered", "switch 10.0.0.9:7077", "switch 10.0.0.9:7077 is up again after 4m0s")
	event(5*time.Minute, "outage", "store 10.0.0.9:10809", "store 10.0.0.9:10809 on w1 is down: it does not answer")
	event(5*time.Minute, "outage", "witness w1", "witness w1 is down: it does not answer")
	b.until(`{ const boxes = (s) => [...document.querySelectorAll(s)].map((e) => e.getBBox()), red = boxes('rect.outage'), green = boxes('rect.guarded');
		red.length == 2 && green.length == 2 && !green.some((g) => red.some((r) => g.x + 0.1 < r.x + r.width && r.x + 0.1 < g.x + g.width)) }`)
	b.shows(".incidents", "Outage: it lost all its copies, still ongoing.*Outage: it lost all its copies, for 2 min")
	b.shot("outage-vm")
	b.size(400, 860, "dark")
	b.until("document.documentElement.scrollWidth <= 400")
	b.size(1180, 900, "light")
	b.key("g")
	b.shows(".outages", "witness w1, still ongoing")
	b.shot("outage-overview")

	f.publish("vm", well)
	b.shows("[data-vm=web] .pill.good", "protected")
	db := maps.Clone(f.vms[1])
	db["status"] = "not protected: no arbiter"
	f.mu.Lock()
	f.here = []object{db}
	f.mu.Unlock()
	f.publish("info", client.Info{Name: "host1", Trouble: "etcd does not answer", Summary: &client.Summary{Severity: client.SeverityCritical, Text: "VM <b>web</b> is down"},
		Advice: &client.Advice{Text: "There is no answer from host2. Run", Command: "tandem cluster dead host2"}})
	b.until("/no arbiter/.test(document.querySelector('[data-vm=db]').innerText) && !/protected/.test(document.querySelector('[data-vm=web]').innerText)")
	b.until("/^▲ VM <b>web<.b> is down\\s+There is no answer from host2. Run: tandem cluster dead host2/.test(document.querySelector('h1 + div').innerText)")
	b.shot("no-quorum")
	f.publish("info", client.Info{Name: "host1", Summary: &client.Summary{Text: "nothing needs attention"}})
	b.shows("#summary.good", "nothing needs attention")
	b.until("/● protected/.test(document.querySelector('[data-vm=web]').innerText)")
}

// replicated shows the progress of a resynchronization. The forms offer a replicated disk and a
// bridge first, and delete a VM's data only on request.
func replicated(t *testing.T, b *browser) {
	f := newFake(t)
	db := f.vms[1]
	db["spec"] = object{"cpus": 2, "memory": 1 << 30, "disks": []string{"replicated:0123456789abcdef", "empty", "nbd://10.0.0.9/old"}, "network": "tap:vm-shop-0,bridge=lan"}
	db["disk_copies"] = []object{{"host": "host1", "state": "current"}, {"host": "host2", "state": "synchronizing", "done": 25 << 20, "total": 100 << 20},
		{"host": "host3", "state": "stale", "host_down": true, "written": "2026-03-01T10:00:00Z"}}
	f.nodes[0]["disk_free"], f.nodes[0]["disk_size"] = 300<<30, 500<<30
	b.logInAsAdmin(f)
	b.until("document.querySelector('[data-vm=db] .resync progress')?.value == 0.25")
	b.shows(".hosts", "300 GiB of 500 GiB free")
	b.click("#create")
	b.eval("document.querySelector('#new-name').value = 'shop'; document.querySelector('#new-image').value = 'debian'")
	b.shot("create-replicated")
	b.submit()
	b.until("location.hash == '#/vm/shop'")
	b.eval("location.hash = '#/vm/db'")
	b.shows(".health", "on host1.*current.*on host2.*synchronizing.*on host3.*stale.*its host is down; last written")
	b.shot("resync")
	b.click("#attach-1")
	b.eval("document.querySelector('#ask-size').value = 0.1") // which is no whole number of sectors
	b.submit()
	b.shows("#toasts", "disk 1 of db is attached")
	b.click("#move-2")
	b.submit()
	b.shows("#toasts", "disk 2 of db is being copied")
	for _, withDisks := range []bool{false, true} {
		b.eval("location.hash = '#/vm/db'")
		b.click("#do-delete")
		if withDisks {
			b.click("#ask-disks")
			b.shot("delete-replicated")
		}
		b.submit()
		b.until("location.hash == '#/' && !document.querySelector('#do-delete')")
	}
	want := []string{`POST /v1/vms {"name":"shop","ft":true,"start":true,"spec":{"image":"debian","cpus":1,"memory":1073741824,"disks":["replicated","empty","empty"],"network":"tap:vm-shop-1,bridge=lan"}}`,
		`POST /v1/vms/db/attach {"disk":"replicated","bytes":108003328,"slot":1}`, `POST /v1/vms/db/disk-move {"slot":2,"disk":"replicated"}`,
		`DELETE /v1/vms/db?force=yes `, `DELETE /v1/vms/db?disks=delete&force=yes `}
	if !slices.Equal(f.did(), want) {
		t.Errorf("asked for %q", f.did())
	}
}
