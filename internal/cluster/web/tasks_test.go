// SPDX-License-Identifier: Apache-2.0

package web

import (
	"fmt"
	"net/http"
	"slices"
	"testing"
	"time"

	"tandem/client"
	"tandem/internal/cluster/api"
	"tandem/internal/cluster/condition"
)

func (f *fake) taskRoutes() []api.Route {
	failed := client.Task{ID: "k3vq7m2a", Text: "rewind <b>web</b>", Host: "host2", By: "token alice", Began: f.began, State: client.TaskFailed, Error: "host2 has almost no space left"}
	return []api.Route{
		{Pattern: "GET /v1/tasks", Role: client.View, Do: func(*http.Request) (any, error) { return []client.Task{failed}, nil }},
		{Pattern: "GET /v1/tasks/{id}", Role: client.View, Do: func(*http.Request) (any, error) { return failed, nil }},
		{Pattern: "POST /v1/tasks/{id}/cancel", Role: client.Operate, Do: f.note},
	}
}

// tasks shows a running task on both pages, cancels it until it has committed, and tells of its failure.
func tasks(t *testing.T, b *browser) {
	f := newFake(t)
	run := func(list ...client.Task) {
		f.publish("info", client.Info{Name: "host1", Cluster: "c", Voters: 3, Heard: 3, Tasks: list})
	}
	task := client.Task{ID: "k3vq7m2a", VM: "web", Text: "rewind <b>web</b>", By: "token alice", Role: client.Admin, State: client.TaskRunning,
		Doing: "reading the base", Progress: client.Progress{Done: 1, Total: 4}, Left: 300}
	b.logInAsAdmin(f)
	b.Shows(".link", "live")
	run(client.Task{ID: "idle", Text: "fetch files", Phase: client.PhaseOpen}, client.Task{ID: "another", Text: "evacuate host3"})
	b.Shows("#tasks", "^evacuate host3")
	b.Eval("window.kept = document.querySelector('#vm-web')")
	run(task)
	b.Shows("#tasks", "rewind <b>web</b>reading the base: 25 %, about 5 min left")
	b.Until("kept.isConnected")
	b.Shows("[data-vm=web] .address", "10.77.0.2")
	b.Shot("tasks-overview")
	b.Click("#tasks a")
	b.Click("#tab-tasks")
	b.Shows("#past-tasks", "failed.*by token alice, on host2")
	b.Click("#cancel-k3vq7m2a")
	b.Submit()
	b.Size(400, 860, "dark")
	b.Until("document.documentElement.scrollWidth <= 400")
	b.Shot("tasks-phone")
	task.Committed = true
	run(task)
	b.Until("document.querySelector('#cancel-k3vq7m2a').hidden")
	run()
	b.Shows("#toasts", "Could not rewind <b>web</b>: host2 has almost no space left")
	if want := []string{"POST /v1/tasks/k3vq7m2a/cancel "}; !slices.Equal(f.did(), want) {
		t.Errorf("asked for %q", f.did())
	}
}

// firstScreen says without scrolling whether a VM is all right and what to do, and leads to the tab for that.
func firstScreen(t *testing.T, b *browser) {
	f := newFake(t)
	b.logInAsAdmin(f)
	for _, c := range [][2]string{{"db", "a copy is starting"}, {"mail", "no backup: no host is suitable.*Bring back"}, {"batch", "fault tolerance is off"}, {"<b>old</b>", "not running"}, {"web", "All is well"}} {
		b.Eval(fmt.Sprintf("location.hash = '#/vm/' + encodeURIComponent(%q)", c[0]))
		b.Shows("#verdict", c[1])
	}
	f.publish("vm", answered(f.vms[0], time.Second))
	b.Shows("#verdict", "port 443 no longer answers.*tandem console web")
	b.Until("document.documentElement.scrollHeight <= innerHeight && !document.querySelector('#do-console').offsetParent")
	b.Shot("first-screen")
	b.Click("#remedy-0")
	b.Until("location.hash == '#/vm/web/console' && !!document.querySelector('#do-console').offsetParent")
	b.Eval("document.querySelector('#tab-console').focus()")
	b.Key("ArrowRight")
	b.Until("document.activeElement.id == 'tab-health' && !document.querySelector('#panel-health').hidden")
	moved := answered(f.vms[0], time.Second)
	moved["conditions"] = condition.List("web", []condition.Finding{{Kind: condition.AddressChanged, Summary: "the guest has another address"}})
	f.publish("vm", moved)
	b.Click("[id='accept-address-changed:web']")
	b.Submit()
	b.Click("#do-deletion")
	b.Choose("#ask-deletion", "on")
	b.Submit()
	if want := []string{"POST /v1/vms/web/accept ", `PATCH /v1/vms/web {"settings":{"deletion_protection":true}}`}; !slices.Equal(f.did(), want) {
		t.Errorf("asked for %q", f.did())
	}
}
