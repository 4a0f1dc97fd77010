// SPDX-License-Identifier: Apache-2.0

package node

import (
	"fmt"
	"io"
	"maps"
	"net/http"
	"net/http/httptest"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"tandem/client"
	"tandem/internal/cluster/api"
	"tandem/internal/cluster/node/recordstest"
)

// Every route and request field that the role operate can use has been judged for whether
// it reaches the inside of a guest. If this fails, judge the new one.
func TestGuestAccessIsClassified(t *testing.T) {
	for _, r := range unstarted(t).routes() {
		switch {
		case r.Role == client.Operate && r.Inside == nil:
			t.Errorf("%s does not say whether it reaches a guest", r.Pattern)
		case r.Role < client.Operate && !strings.HasPrefix(r.Pattern, "GET "):
			t.Errorf("%s changes something with less than the role operate", r.Pattern)
		}
	}
	for request, judged := range map[reflect.Type]string{
		reflect.TypeFor[client.AttachRequest]():   "bytes disk slot",
		reflect.TypeFor[client.DetachRequest]():   "slot",
		reflect.TypeFor[client.DiskMoveRequest](): "disk slot",
		reflect.TypeFor[client.LinkRequest]():     "card down",
		reflect.TypeFor[client.MemoryRequest]():   "bytes force",
		reflect.TypeFor[client.MoveRequest]():     "from role to",
		reflect.TypeFor[client.NodeChange]():      "accept_risk cordoned dead evacuation",
		reflect.TypeFor[client.ResizeRequest]():   "bytes slot",
		reflect.TypeFor[client.VMChange]():        "cpus force ft memory power service_port settings",
	} {
		all := map[string]bool{}
		fields(request, all)
		if has := strings.Join(slices.Sorted(maps.Keys(all)), " "); has != judged {
			t.Errorf("%v has the fields %q, but only %q were judged", request, has, judged)
		}
	}
}

// A token without console rights cannot reach a guest through a disk or the boot order, however
// it spells the request. Its other requests, and all requests of other operators, arrive unchanged.
func TestNoConsole(t *testing.T) {
	routes := append(unstarted(t).routes(), api.Route{Pattern: "POST /v1/vms/{name}/unjudged", Role: client.Operate})
	for i := range routes {
		routes[i].Serve, routes[i].Do = nil, func(r *http.Request) (any, error) {
			b, err := io.ReadAll(r.Body)
			return len(b), err
		}
	}
	fullText, full := api.NewToken("full", client.Operate, time.Now(), 0)
	outsideText, outside := api.NewToken("outside", client.Operate, time.Now(), 0)
	outside.NoConsole = true
	tokens := map[string]client.Token{full.ID: full, outside.ID: outside}
	server := api.New(routes, http.NotFoundHandler(), func(id string) (client.Token, bool) { t, ok := tokens[id]; return t, ok }, nil).Remote()
	for _, c := range []struct {
		method, route, body string
		allowed             bool
	}{
		{"POST", "/disk-move", `{"disk":"nbd://store/x"}`, false},
		{"POST", "/disk-move", `{"disk":"replicated","DISK":"nbd://store/x"}`, false},
		{"POST", "/disk-move", `{"disk":"replicated"}`, true},
		{"POST", "/attach", `{"disk":"nbd://store/x"}`, false},
		{"POST", "/attach", `{"disk":"nbd+unix:///x?socket=/x"}`, false},
		{"POST", "/attach", `{"disk":"replicated","bytes":512}`, true},
		{"POST", "/attach", `{"disk":"` + recordstest.Disk + `"}`, true},
		{"PATCH", "", `{"settings":{"checks":["http","tcp:6379, SEND=FLUSHALL"]}}`, false},
		{"PATCH", "", `{"settings":{"checks":["http/health"]}}`, true},
		{"PATCH", "", `{"settings":{"boot_order":"network"},"settings":{}}`, false},
		{"PATCH", "", `{"power":true,"settings":{"on_crash":"reset"}}`, true},
		{"POST", "/detach", `{"slot":1}`, true},
		{"POST", "/archive/put-back", `{"dry_run":true}`, false},
		{"POST", "/unjudged", "", false},
	} {
		for token, allowed := range map[string]bool{fullText: true, outsideText: c.allowed} {
			r, w := httptest.NewRequest(c.method, "/v1/vms/db"+c.route, strings.NewReader(c.body)), httptest.NewRecorder()
			r.Header.Set("Authorization", "Bearer "+token)
			server.ServeHTTP(w, r)
			if allowed && w.Body.String() != fmt.Sprintln(len(c.body)) || !allowed && w.Code != http.StatusForbidden {
				t.Errorf("%s %s %s, with consoles %v: %d %s", c.method, c.route, c.body, token == fullText, w.Code, w.Body)
			}
		}
	}
}
