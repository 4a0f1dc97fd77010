// SPDX-License-Identifier: Apache-2.0

package web

import (
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"math"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"tandem/client"
	"tandem/internal/cluster/api"
	"tandem/internal/cluster/availability"
	"tandem/internal/cluster/condition"
	"tandem/internal/cluster/node/incident"
	"tandem/internal/services/viewer/viewertest"
)

// fake is a cluster of three hosts that is told as a node would tell it, and that notes
// what it is asked to do.
type fake struct {
	srv    *httptest.Server
	hub    *api.Hub
	tokens map[client.Role]string
	began  time.Time

	mu        sync.Mutex
	known     map[string]client.Token
	asked     []string
	typed     string
	guest     *viewertest.Guest // behind the screen
	moving    bool              // disk 0 of web
	nodes     []map[string]any
	vms       []map[string]any
	events    map[string][]client.Event
	account   availability.Account // of every VM
	info      any
	here      []object // the VMs that have a copy on host1
	snapshots []object
	link      *link
}

type object = map[string]any

func newFake(t *testing.T) *fake {
	t.Helper()
	f := &fake{hub: api.NewHub(100, nil), tokens: map[client.Role]string{}, known: map[string]client.Token{}, began: time.Now(), link: &link{}}
	for r := client.View; r <= client.Admin; r++ {
		text, k := api.NewToken("alice-"+r.String(), r, time.Now(), time.Hour)
		f.tokens[r], f.known[k.ID] = text, k
	}
	f.state()
	s := api.New(openToLimited(slices.Concat(f.routes(), f.archiveRoutes(), f.taskRoutes(), f.auditRoutes())), Handler(), func(id string) (client.Token, bool) {
		f.mu.Lock()
		defer f.mu.Unlock()
		k, ok := f.known[id]
		return k, ok
	}, nil)
	f.srv = httptest.NewUnstartedServer(f.link.through(s.Remote()))
	f.srv.EnableHTTP2 = true
	f.srv.StartTLS()
	stop := make(chan struct{})
	var done sync.WaitGroup
	done.Go(func() {
		for n := 0; ; n++ {
			select {
			case <-stop:
				return
			case <-time.After(200 * time.Millisecond):
				f.hub.Tick(object{"samples": []object{f.sample(time.Now(), 3)}})
			}
		}
	})
	t.Cleanup(func() { close(stop); done.Wait(); f.link.restore(); f.srv.CloseClientConnections(); f.srv.Close() })
	return f
}

func (f *fake) state() {
	f.info, f.here = object{"name": "host1", "cluster": "c", "etcd_voters": 3, "etcd_voters_heard": 3}, []object{}
	f.snapshots = []object{{"name": "1", "taken": "2026-03-01T10:00:00Z", "bytes": 900 << 20, "host": "host3", "path": "/s/1", "state": "whole", "hosts": []string{"host2", "host3"}},
		{"name": "2", "taken": "2026-03-02T10:00:00Z", "bytes": 0, "host": "host3", "path": "", "state": "failed", "error": "the disk is full"}}
	spec := object{"cpus": 2, "memory": 1 << 30, "image": "/srv/images/web", "disks": []string{"nbd://10.0.0.9:10809/web", "empty"}, "disk_sizes": []int64{4 << 30, 0}, "network": "switch:10.0.0.9:7077"}
	vm := func(name string, power, ft, protected bool, status, detail string, epoch int, primary, backup any) object {
		return object{"name": name, "revision": 3, "power": power, "asked": 1, "ft": ft, "made": "2026-03-01T10:00:00Z", "spec": spec,
			"protected": protected, "status": status, "detail": detail, "epoch": epoch, "primary": primary, "backup": backup}
	}
	copyOf := func(node, state string) object { return object{"node": node, "state": state} }
	f.vms = []object{
		vm("web", true, true, true, "protected", "", 3, copyOf("host2", "running"), copyOf("host3", "protected")),
		vm("db", true, true, false, "not protected: starting", "", 1, copyOf("host1", "running"), copyOf("host2", "cloning")),
		vm("mail", true, true, false, "not protected: needs backup", "no host is suitable: host1 has too little memory", 5, copyOf("host3", "running"), nil),
		vm("batch", true, false, false, "not protected: disabled", "", 1, copyOf("host1", "running"), nil),
		vm("<b>old</b>", false, true, false, "not protected: not running", "", 2, nil, nil),
	}
	node := func(name, address, state, etcd string, left int64, primaries, backups int) object {
		return object{"name": name, "address": address, "joined": "2026-01-01T00:00:00Z", "state": state, "standing": state, "cpus": 16, "memory": int64(64 << 30), "memory_left": left,
			"primaries": primaries, "backups": backups, "etcd": etcd, "domain": "rack-" + name[len(name)-1:]}
	}
	for at, found := range [][]condition.Finding{
		nil,
		{{Kind: condition.CopyStarting, Summary: "a copy is starting"}},
		{{Kind: condition.NoBackup, Summary: "there is no backup", Evidence: "no host is suitable: host1 has too little memory"}},
		{{Kind: condition.FTOff, Summary: "fault tolerance is off"}},
		{{Kind: condition.Off, Summary: "the VM is not running"}},
	} {
		f.vms[at]["conditions"] = condition.List(f.vms[at]["name"].(string), found)
	}
	f.vms[4]["stopped"] = true
	f.vms[1]["more_backups"] = []object{copyOf("host3", "cloning")}
	f.vms[0]["guest_address"], f.vms[0]["backups_ready"] = "10.77.0.2", 1
	serving := maps.Clone(spec)
	serving["service_port"] = 443
	f.vms[0]["spec"] = serving
	f.nodes = []object{node("host1", "10.0.0.1", "up", "voter", 20<<30, 2, 0), node("host2", "10.0.0.2", "up", "voter", 41<<30, 1, 1), node("host3", "10.0.0.3", "up", "voter", 55<<30, 1, 1),
		{"name": "w1", "address": "10.0.0.4", "witness": true, "joined": "2026-01-01T00:00:00Z", "state": "witness", "standing": "up", "cpus": 0, "memory": 0, "memory_left": 0, "primaries": 0, "backups": 0, "etcd": "spare"}}
	f.nodes[0]["self"] = true
	const min, ms = time.Minute, time.Millisecond
	f.events = map[string][]client.Event{}
	f.change(50*min, "host1", 1, "Solo", "Syncing", "", 0)
	f.change(48*min, "host1", 1, "Syncing", "Protected", "", 0)
	f.change(30*min, "host2", 1, "Replaying", "Draining", "primary-lost", 0)
	f.change(30*min-18*ms, "host2", 2, "Fencing", "Live", "primary-lost", 18)
	f.change(29*min, "host2", 2, "Syncing", "Protected", "", 0)
	f.change(14*min, "host2", 2, "Protected", "Claiming", "backup-lost", 0)
	f.change(14*min-20*ms, "host2", 3, "Claiming", "Solo", "backup-lost", 320)
	f.change(13*min, "host2", 3, "Syncing", "Protected", "", 0)
}

// change adds a copy's change of state to the events of web.
func (f *fake) change(before time.Duration, node string, epoch uint64, from, to, cause string, pause int64) {
	f.events["web"] = append(f.events["web"], client.Event{Time: f.began.Add(-before), Node: node, Kind: "state", Epoch: epoch, From: from, To: to, Cause: cause,
		Text: from + " → " + to, PauseMillis: pause})
}

// record adds an event, and announces it.
func (f *fake) record(vm string, e client.Event) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.events[vm] = append(f.events[vm], e)
	f.hub.Publish("event", client.VMEvent{VM: vm, Event: e})
}

// publish changes the daemon's info, or a VM or a node by its name, and announces that.
func (f *fake) publish(kind string, v any) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if list := map[string][]object{"vm": f.vms, "node": f.nodes}[kind]; list == nil {
		f.info = v
	} else {
		list[slices.IndexFunc(list, func(old object) bool { return old["name"] == v.(object)["name"] })] = v.(object)
	}
	f.hub.Publish(kind, v)
}

// remove deletes a VM, and announces that.
func (f *fake) remove(vm string) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.vms = slices.DeleteFunc(f.vms, func(v object) bool { return v["name"] == vm })
	f.hub.Publish("gone", client.Gone{Kind: "vm", Name: vm})
}

// sample draws numbers like those of a database under load.
func (f *fake) sample(at time.Time, epoch int) object {
	x := at.Sub(f.began).Seconds()
	wave := math.Sin(x/9) + 0.4*math.Sin(x/2.3)
	return object{"time": at.UTC().Format(time.RFC3339Nano), "vm": "web", "node": "host2", "epoch": epoch, "state": "Protected",
		"execution_lag_seconds": 0.004 + 0.002*math.Abs(wave), "log_bytes_per_second": 140e3 + 60e3*wave, "output_delay_seconds": 0.0009 + 0.0002*wave,
		"outputs_per_second": 300, "cpu_share": math.Min(1, 0.97+0.05*wave),
		"guest_cpu": 0.4 + 0.2*wave, "guest_memory_bytes": 600e6 + 1e6*x, "guest_disk_read_bytes_per_second": 2e5, "guest_disk_written_bytes_per_second": 3e6 + 2e6*wave,
		"guest_network_received_bytes_per_second": 90e3, "guest_network_sent_bytes_per_second": 400e3 + 200e3*wave, "service_answers": true}
}

// past is a month of them, of which two days are missing.
func (f *fake) past(r *http.Request) (any, error) {
	since, err := time.Parse(time.RFC3339Nano, r.URL.Query().Get("since"))
	if err != nil {
		return nil, api.Fail(http.StatusBadRequest, err)
	}
	step := max(time.Minute, f.began.Sub(since)/300)
	points := []object{}
	for at := since; at.Before(f.began); at = at.Add(step) {
		if ago := f.began.Sub(at); ago > 10*24*time.Hour && ago < 12*24*time.Hour {
			continue
		}
		x := f.sample(f.began.Add(at.Sub(f.began)/time.Duration(step.Seconds())), 0)
		x["protected"], x["service_answers"], x["slowed"] = 0.999, 1, 0
		delete(x, "cpu_share")
		most := maps.Clone(x)
		most["guest_cpu"], most["execution_lag_seconds"] = 0.9, 0.03
		points = append(points, object{"time": at.UTC().Format(time.RFC3339Nano), "seconds": step.Seconds(), "mean": x, "most": most})
	}
	return object{"step_seconds": step.Seconds(), "points": points}, nil
}

func (f *fake) note(r *http.Request) (any, error) {
	b, _ := io.ReadAll(r.Body)
	f.mu.Lock()
	defer f.mu.Unlock()
	f.asked = append(f.asked, fmt.Sprintf("%s %s %s", r.Method, r.URL.RequestURI(), b))
	if strings.Contains(string(b), `"name":"web"`) {
		return nil, api.Failf(http.StatusConflict, "there is a VM web already")
	}
	if string(b) == `{"power":true}` && f.vms[0]["succession"] != nil {
		return nil, client.AskForConfirmation("web was restored elsewhere at 2026-03-01 10:00:00 UTC ('tandem archive restore offsite web --start' takes that back)")
	}
	if strings.HasSuffix(r.URL.Path, "/disk-move") {
		f.moving = r.Method == "POST"
	}
	var q struct{ Power, FT *bool }
	if json.Unmarshal(b, &q); r.PathValue("name") == "web" && q.FT != nil {
		f.vms[0]["ft"], f.vms[0]["protected"], f.vms[0]["backup"], f.vms[0]["status"] = false, false, nil, "not protected: disabled"
		f.hub.Publish("vm", f.vms[0])
	}
	return struct{}{}, nil
}

func (f *fake) routes() []api.Route {
	list := func(v func() any) func(*http.Request) (any, error) {
		return func(*http.Request) (any, error) {
			f.mu.Lock()
			defer f.mu.Unlock()
			b, err := json.Marshal(v())
			return json.RawMessage(b), err
		}
	}
	return []api.Route{
		{Pattern: "GET /v1/info", Role: client.View, Do: list(func() any { return f.info })},
		{Pattern: "GET /v1/here/vms", Role: client.View, Do: list(func() any { return f.here })},
		{Pattern: "GET /v1/incidents", Role: client.View, Do: list(func() any { return incident.OfCluster(f.events[""], f.events, time.Now()) })},
		{Pattern: "GET /v1/deleted-vms", Role: client.View, Do: list(func() any { return []string{"web"} })},
		{Pattern: "GET /v1/images", Role: client.View, Do: list(func() any {
			return []client.ImageInfo{{Name: "debian", Host: "host1"}, {Name: "debian", Host: "host2"}, {Name: "small", Host: "host2"}, {Name: "torn", Problem: "it is incomplete"}}
		})},
		{Pattern: "GET /v1/nodes", Role: client.View, Do: list(func() any { return f.nodes })},
		{Pattern: "GET /v1/vms", Role: client.View, Do: list(func() any { return f.vms })},
		{Pattern: "GET /v1/disks", Role: client.View, Do: list(func() any { return []object{} })},
		{Pattern: "GET /v1/vms/{name}/moves", Role: client.View, Do: list(func() any {
			return []client.MoveRequest{{Role: "primary", To: "host1"}, {Role: "primary", To: "host3"}, {Role: "backup", To: "host3"}}
		})},
		{Pattern: "GET /v1/vms/{name}/move-gaps", Role: client.View, Do: list(func() any { return []object{{"vm": "web", "reason": "no other host can take one more copy"}} })},
		{Pattern: "GET /v1/nodes/{name}/evacuation-gaps", Role: client.View, Do: list(func() any { return []object{} })},
		{Pattern: "GET /v1/stream", Role: client.View, Serve: f.hub.Serve},
		{Pattern: "GET /v1/vms/{name}/events", Role: client.View, Do: list(func() any { return f.events["web"] })},
		{Pattern: "GET /v1/vms/{name}/incidents", Role: client.View, Do: func(r *http.Request) (any, error) {
			return list(func() any {
				return incident.Of(f.events[r.PathValue("name")], availability.RecordOf(availability.Day{}, nil, f.account), f.began)
			})(r)
		}},
		{Pattern: "GET /v1/vms/{name}/samples", Role: client.View, Do: func(r *http.Request) (any, error) {
			samples := []object{}
			for i := 299; i >= 0 && r.PathValue("name") == "web"; i-- {
				switch epoch := 3; {
				case i > 150 && i < 154: // nobody runs
				case i >= 154:
					epoch = 2
					fallthrough
				default:
					samples = append(samples, f.sample(f.began.Add(-time.Duration(i)*time.Second), epoch))
				}
			}
			return samples, nil
		}},
		{Pattern: "GET /v1/vms/{name}/history", Role: client.View, Do: f.past},
		{Pattern: "GET /v1/report", Role: client.View, Do: f.report},
		{Pattern: "GET /v1/vms/{name}/snapshots", Role: client.View, Do: list(func() any { return f.snapshots })},
		{Pattern: "POST /v1/vms/{name}/snapshots/{snapshot}/restore", Role: client.Admin, Do: f.note},
		{Pattern: "PUT /v1/vms/{name}/schedule", Role: client.Admin, Do: f.note},
		{Pattern: "DELETE /v1/vms/{name}/snapshots/{snapshot}", Role: client.Admin, Do: f.note},
		{Pattern: "DELETE /v1/vms/{name}/verify", Role: client.Operate, Do: f.note},
		{Pattern: "PUT /v1/vms/{name}/verify-schedule", Role: client.Admin, Do: f.note},
		{Pattern: "GET /v1/notifications", Role: client.Admin, Do: list(func() any {
			return []object{{"name": "ops", "address": "<b>ops</b>@example.org through mail", "waiting": 2, "trouble": "connection refused", "remind_seconds": 14400},
				{"name": "outside", "address": "https://checks.example.org/…", "waiting": 0, "trouble": "from w: no route to host", "every_seconds": 60}}
		})},
		{Pattern: "PUT /v1/notifications/{name}", Role: client.Admin, Do: f.note},
		{Pattern: "DELETE /v1/notifications/{name}", Role: client.Admin, Do: f.note},
		{Pattern: "POST /v1/notifications/{name}/test", Role: client.Admin, Do: f.note},
		{Pattern: "POST /v1/vms", Role: client.Admin, Do: f.note},
		{Pattern: "DELETE /v1/vms/{name}", Role: client.Admin, Do: f.note},
		{Pattern: "PUT /v1/vms/{name}/cdrom", Role: client.Admin, Do: f.note},
		{Pattern: "DELETE /v1/vms/{name}/cdrom", Role: client.Operate, Do: f.note},
		{Pattern: "DELETE /v1/nodes/{name}", Role: client.Admin, Do: f.note},
		{Pattern: "GET /v1/vms/{name}/console", Role: client.Operate, Serve: f.console},
		{Pattern: "GET /v1/vms/{name}/screen", Role: client.Operate, Serve: f.screen},
		{Pattern: "GET /v1/vms/{name}/disk-move", Role: client.View, Do: list(func() any {
			m := object{"slot": 0, "to": "nbd://10.0.0.8:10809/web", "copied_bytes": 1800 << 20, "size_bytes": 4 << 30, "error": "it was told to stay"}
			if f.moving {
				m["phase"], m["error"] = "copying", ""
			}
			return m
		})},
		{Pattern: "DELETE /v1/vms/{name}/disk-move", Role: client.Operate, Do: f.note},
		{Pattern: "PATCH /v1/vms/{name}", Role: client.Operate, Do: f.note},
		{Pattern: "PUT /v1/mutes/{id}", Role: client.Operate, Do: f.note},
		{Pattern: "DELETE /v1/mutes/{id}", Role: client.Operate, Do: f.note},
		{Pattern: "PATCH /v1/nodes/{name}", Role: client.Operate, Do: f.note},
		{Pattern: "POST /v1/vms/{name}/{command}", Role: client.Operate, Do: f.note},
	}
}

// console greets, and is typed at.
func (f *fake) console(w http.ResponseWriter, r *http.Request) {
	s, err := api.Socket(w, r)
	if err != nil {
		return
	}
	defer s.Close()
	fmt.Fprint(s, "Debian GNU/Linux 13 web ttyS0\r\n\r\nweb login: root\r\n\x1b[1;32mroot@web\x1b[0m:\x1b[1;34m~\x1b[0m# uname -srm\r\nLinux 6.12.107+deb13-riscv64 riscv64\r\n"+
		"\x1b[1;32mroot@web\x1b[0m:\x1b[1;34m~\x1b[0m# ")
	b := make([]byte, 256)
	for {
		n, err := s.Read(b)
		if err != nil {
			return
		}
		s.Write(b[:n])
		f.mu.Lock()
		f.typed += string(b[:n])
		f.mu.Unlock()
	}
}

// spend adds to the record of outages how the VMs have spent the time between two moments before the fake began.
func (f *fake) spend(from, to time.Duration, s availability.Span) {
	f.mu.Lock()
	defer f.mu.Unlock()
	s.From, s.To = availability.MillisOf(f.began.Add(-from)), availability.MillisOf(f.began.Add(-to))
	f.account = f.account.With(availability.Account{Spans: availability.Timeline{s}})
}
