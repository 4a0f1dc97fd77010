// SPDX-License-Identifier: Apache-2.0

package web

import (
	"fmt"
	"maps"
	"net"
	"os/exec"
	"slices"
	"testing"
	"time"

	"tandem/client"
	"tandem/internal/cluster/availability"
	"tandem/internal/cluster/condition"
	"tandem/internal/cluster/web/webtest"
)

// browser can also log in to a fake.
type browser struct{ *webtest.Browser }

func newBrowser(t *testing.T) *browser { return &browser{webtest.New(t, exec.Command, net.Dial)} }

func (b *browser) logInAsAdmin(f *fake) {
	b.Size(1180, 900, "light")
	b.Ask("Page.navigate", object{"url": f.srv.URL + "/"}, nil)
	b.Until("document.readyState == 'complete' && !!document.querySelector('#token')")
	b.Eval(fmt.Sprintf("document.querySelector('#token').value = %q", f.tokens[client.Admin]))
	b.Click("#login")
	b.Until("document.querySelectorAll('.vm').length == 5")
}

// health shows an outage of a store and the witness on the overview and on the VM's page. The timeline is red
// only where the VM was down. A VM does not stay green while etcd is lost.
func health(t *testing.T, b *browser) {
	f := newFake(t)
	f.vms[0]["single_points"] = []object{{"machine": "<b>w1</b>", "roles": []string{"the store 10.0.0.9:10809"}}}
	f.spend(time.Hour, 0, availability.Span{State: client.StateServed, Protected: true})
	b.logInAsAdmin(f)
	b.Shows("[data-vm=web] .single", "one machine: <b>w1</b>")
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
	web["protected"], web["status"], web["health"], w1["standing"] = false, "not protected: store down", []object{store, witness}, "down"
	web["conditions"] = condition.List("web", []condition.Finding{{Kind: condition.StoreDown, Subject: "10.0.0.9:10809", Summary: "the store 10.0.0.9:10809 is down"}})
	f.publish("info", info)
	f.publish("vm", web)
	f.publish("node", w1)
	b.Shows(".server", "store 10.0.0.9:10809.*down.*on w1 · used by web")
	b.Shows(".hosts", "witness down")
	b.Shows("[data-vm=web] .pill.wait", "store down")

	b.Eval("location.hash = '#/vm/web'")
	b.Shows(".health", "store 10.0.0.9:10809 on w1.*down.*it does not answer")
	b.Until("document.querySelectorAll('rect.guarded').length == 1")
	down := availability.Span{State: client.StateDown, Weight: availability.Seen, Cause: client.CauseCopiesLost}
	f.spend(38*time.Minute, 36*time.Minute, down)
	f.spend(3*time.Minute, 0, down)
	event(40*time.Minute, "outage", "switch 10.0.0.9:7077", "switch 10.0.0.9:7077 is down: connection refused")
	event(36*time.Minute, "recovered", "switch 10.0.0.9:7077", "switch 10.0.0.9:7077 is up again after 4m0s")
	event(5*time.Minute, "outage", "store 10.0.0.9:10809", "store 10.0.0.9:10809 on w1 is down: it does not answer")
	event(5*time.Minute, "outage", "witness w1", "witness w1 is down: it does not answer")
	b.Until(`{ const boxes = (s) => [...document.querySelectorAll(s)].map((e) => e.getBBox()), red = boxes('rect.outage'), green = boxes('rect.guarded');
		red.length == 2 && green.length == 2 && !green.some((g) => red.some((r) => g.x + 0.1 < r.x + r.width && r.x + 0.1 < g.x + g.width)) }`)
	b.Shows(".incidents", "Outage: it lost all its copies, still ongoing.*Outage: it lost all its copies, for 2 min")
	b.Shot("outage-vm")
	b.Size(400, 860, "dark")
	b.Until("document.documentElement.scrollWidth <= 400")
	b.Size(1180, 900, "light")
	b.Key("g")
	b.Shows(".outages", "witness w1, still ongoing")
	b.Shot("outage-overview")

	f.publish("vm", well)
	b.Shows("[data-vm=web] .pill.good", "protected")
	db := maps.Clone(f.vms[1])
	db["status"] = "not protected: no arbiter"
	f.mu.Lock()
	f.here = []object{db}
	f.mu.Unlock()
	f.publish("info", client.Info{Name: "host1", Trouble: "etcd does not answer", Summary: &client.Summary{Severity: client.SeverityCritical, Text: "VM <b>web</b> is down"},
		Advice: &client.Advice{Text: "There is no answer from host2. Run", Command: "tandem cluster dead host2"}})
	b.Until("/no arbiter/.test(document.querySelector('[data-vm=db]').innerText) && !/protected/.test(document.querySelector('[data-vm=web]').innerText)")
	b.Until("/^▲ VM <b>web<.b> is down\\s+There is no answer from host2. Run: tandem cluster dead host2/.test(document.querySelector('h1 + div').innerText)")
	b.Shot("no-quorum")
	f.publish("info", client.Info{Name: "host1", Summary: &client.Summary{Text: "nothing needs attention"}})
	b.Shows("#summary.good", "nothing needs attention")
	b.Until("/● protected/.test(document.querySelector('[data-vm=web]').innerText)")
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
	b.Until("document.querySelector('[data-vm=db] .resync progress')?.value == 0.25")
	b.Shows(".hosts", "300 GiB of 500 GiB free")
	b.Click("#create")
	b.Eval("document.querySelector('#new-name').value = 'shop'; document.querySelector('#new-image').value = 'debian'")
	b.Shot("create-replicated")
	b.Submit()
	b.Until("location.hash == '#/vm/shop'")
	b.Eval("location.hash = '#/vm/db'")
	b.Shows(".health", "on host1.*current.*on host2.*synchronizing.*on host3.*stale.*its host is down; last written")
	b.Shot("resync")
	b.Click("#attach-1")
	b.Eval("document.querySelector('#ask-size').value = 0.1") // which is no whole number of sectors
	b.Submit()
	b.Shows("#toasts", "disk 1 of db is attached")
	b.Click("#move-2")
	b.Submit()
	b.Shows("#toasts", "disk 2 of db is being copied")
	for _, withDisks := range []bool{false, true} {
		b.Eval("location.hash = '#/vm/db'")
		b.Click("#do-delete")
		if withDisks {
			b.Click("#ask-disks")
			b.Shot("delete-replicated")
		}
		b.Submit()
		b.Until("location.hash == '#/' && !document.querySelector('#do-delete')")
	}
	want := []string{`POST /v1/vms {"name":"shop","ft":true,"start":true,"spec":{"image":"debian","cpus":1,"memory":1073741824,"disks":["replicated","empty","empty"],"network":"tap:vm-shop-1,bridge=lan"}}`,
		`POST /v1/vms/db/attach {"disk":"replicated","bytes":108003328,"slot":1}`, `POST /v1/vms/db/disk-move {"slot":2,"disk":"replicated"}`,
		`DELETE /v1/vms/db?force=yes `, `DELETE /v1/vms/db?disks=delete&force=yes `}
	if !slices.Equal(f.did(), want) {
		t.Errorf("asked for %q", f.did())
	}
}
