// SPDX-License-Identifier: Apache-2.0

package api

import (
	"context"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/gorilla/websocket"

	"tandem/client"
)

func TestAudit(t *testing.T) {
	f := newFixture(t, 10)
	admin, id := f.token(client.Admin, 0)
	view, _ := f.token(client.View, 0)
	for _, c := range []struct{ token, request, body, want string }{
		{view, "GET /v1/look", "", ""},
		{"", "GET /v1/session", "", ""},
		{view, "GET /v1/nothing", "", ""},
		{"", "GET /v1/look", "", "refusal by anonymous: GET /v1/look: 401"},
		{admin + "x", "GET /v1/session", "", "refusal by anonymous: GET /v1/session: 401"},
		{view, "POST /v1/make", `{"name":"db"}`, "refusal by token view: POST /v1/make: 403"},
		{admin, "POST /v1/change", `{"y":1234}`, "refusal by token admin: POST /v1/change y=*: 400"},
		{admin, "POST /v1/make", `{"force":true,"force":null}`, "change by token admin: POST /v1/make force=true: 200"},
		{admin, "POST /v1/make", `{"name":"decoy","NAME":"db"}`, "change by token admin: POST /v1/make name=db: 200"},
		{admin, "POST /v1/make", `{"settings":{"cdrom":"x"},"settings":{}}`, "change by token admin: POST /v1/make settings=cdrom: 200"},
		{admin, "POST /v1/make", `{"settings":{"cdrom":1e999},"settings":{"cdrom":"x"},"force":true}`, "change by token admin: POST /v1/make force=true settings=cdrom: 200"},
		{admin, "POST /v1/make", `{"from_ſtale":true,"spec":{"a":1,"A":2}} and more`, "change by token admin: POST /v1/make from_stale=true spec=*: 200"},
		{admin, "DELETE /v1/" + admin, "", "refusal by token admin: DELETE /v1/tandem-api." + id + ": 404"},
		{"", "POST /v1/session", `{"token":"` + view + `"}`, "login by token view: POST /v1/session: 200"},
		{"", "POST /v1/session", `{"token":"wrong"}`, "refusal by anonymous: POST /v1/session: 401"},
		{admin, "POST /v1/make?force=1&key=secret", `{"Name":"a\u001b\nb","power":false,"settings":{"checks":["secret"]},"spec":{"name":"secret"},"value":"secret"}`,
			`change by token admin: POST /v1/make force=1 key=* name="a\x1b\nb" power=false settings=checks spec=* value=*: 200`},
	} {
		method, path, _ := strings.Cut(c.request, " ")
		r := httptest.NewRequestWithContext(t.Context(), method, path, strings.NewReader(c.body))
		if f.notes = nil; c.token != "" {
			r.Header.Set("Authorization", "Bearer "+c.token)
		}
		synctest.Test(t, func(*testing.T) { f.srv.Remote().ServeHTTP(httptest.NewRecorder(), r) })
		if got := strings.Join(f.notes, "\n"); got != c.want {
			t.Errorf("%s: the trail has %q, want %q", c.request, got, c.want)
		}
	}
}

// A console is in the trail while it is still open, with the user at the socket.
func TestAuditOfConsole(t *testing.T) {
	f := newFixture(t, 10)
	ln, err := new(net.ListenConfig).Listen(t.Context(), "unix", filepath.Join(t.TempDir(), "s"))
	if err != nil {
		t.Fatal(err)
	}
	srv := &httptest.Server{Listener: ln, Config: &http.Server{Handler: f.srv.Local(), ConnContext: WithPeer, ReadHeaderTimeout: time.Minute}}
	srv.Start()
	defer srv.Close()
	d := websocket.Dialer{NetDialContext: func(ctx context.Context, _, _ string) (net.Conn, error) {
		return new(net.Dialer).DialContext(ctx, "unix", ln.Addr().String())
	}}
	console, resp, err := d.DialContext(t.Context(), "ws://localhost/v1/echo", nil)
	if err != nil {
		t.Fatal(err)
	}
	defer resp.Body.Close()
	defer console.Close()
	f.mu.Lock()
	defer f.mu.Unlock()
	if got := strings.Join(f.notes, "\n"); !strings.HasPrefix(got, "look by user ") || !strings.Contains(got, userName(uint64(os.Getuid()))+": GET /v1/echo: 101") {
		t.Errorf("the trail has %q", got)
	}
}

func TestAuditOfSlowRequest(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		notes := make(chan client.AuditEntry, 2)
		var first client.AuditEntry
		wait := func(*http.Request) (any, error) { first = <-notes; return struct{}{}, nil }
		s := New([]Route{{Pattern: "DELETE /v1/vms/{name}", Role: client.Admin, Do: wait}}, http.NotFoundHandler(), nil, func(e client.AuditEntry) { notes <- e })
		s.Local().ServeHTTP(httptest.NewRecorder(), httptest.NewRequestWithContext(t.Context(), http.MethodDelete, "http://localhost/v1/vms/db", nil))
		if last := <-notes; first.Status != 0 || first.VM != "db" || last.ID != first.ID || last.Status != http.StatusOK {
			t.Errorf("the entries are %+v and %+v", first, last)
		}
	})
}

func TestUserBehindSudo(t *testing.T) {
	for _, c := range []struct{ login, environment, want string }{
		{"4294967295", "", "user root"},
		{"0", "A=b\x00SUDO_USER=alice\x00", "user alice as root"},
		{"987654", "SUDO_USER=alice\x00", "user 987654 as root"},
		{"", "SUDO_USER=a\nb\x00", "user root"},
	} {
		if got := describeUser(0, c.login, c.environment); got != c.want {
			t.Errorf("%q: got %q", c, got)
		}
	}
}
