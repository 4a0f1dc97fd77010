// SPDX-License-Identifier: Apache-2.0

package node

import (
	"context"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"tandem/client"
	"tandem/internal/cluster/node/access"
	"tandem/internal/cluster/node/local"
	"tandem/internal/cluster/node/recordstest"
	"tandem/internal/cluster/vmspec"
)

// tenantBed is a cluster of one host with the VMs plant-1 and secret, and an admin's token for plant-*.
type tenantBed struct {
	storeBed
	server http.Handler
	token  string
	disks  map[string]string // the first one of each VM
}

func newTenantBed(t *testing.T) *tenantBed {
	t.Helper()
	dir, err := os.MkdirTemp("", "tdm")
	if err != nil {
		t.Fatal(err)
	}
	b := &tenantBed{storeBed: storeBed{t: t, Client: client.NewClient(filepath.Join(dir, "r"))}, disks: map[string]string{}}
	n, err := New(local.Options{State: filepath.Join(dir, "s"), Run: filepath.Join(dir, "r"), Images: dir, Memory: 1 << 30, Versions: []uint32{1}, Log: slog.New(slog.DiscardHandler)})
	b.must(err)
	done := make(chan error, 1)
	go func() { done <- n.Run(t.Context()) }()
	t.Cleanup(func() { b.must(<-done, os.RemoveAll(dir)) })
	recordstest.Eventually(t, "the daemon answers", func() bool { _, err := b.Info(t.Context()); return err == nil })
	_, err = b.Init(t.Context(), client.InitRequest{Name: "a", Address: "127.0.0.1", Port: ports(t, 3)})
	b.must(err, os.CopyFS(filepath.Join(dir, "debian"), os.DirFS(b.image("public"))), os.CopyFS(filepath.Join(dir, "secret"), os.DirFS(b.image("private"))))
	for _, vm := range []string{"plant-1", "secret"} {
		spec := client.Spec{Image: "debian", CPUs: 1, Memory: 64 << 20, Host: "a", Disks: []client.Disk{"replicated", client.EmptyDrive, client.EmptyDrive}}
		b.disks[vm] = string(b.createOnItsHost(vm, spec).Spec.Disks[0])
	}
	b.must(b.Create(t.Context(), client.CreateRequest{Name: "secret-2", Spec: client.Spec{Image: "debian", CPUs: 1, Memory: 64 << 20, Groups: []string{"theirs"},
		Network: "tap:theirs,bridge=nowhere0,mac=52:54:00:00:00:01"}}))
	made, err := b.CreateToken(t.Context(), client.TokenRequest{Role: client.Admin, Scope: client.Scope{VMs: []string{"plant-*"}, Images: []string{"debian"}}})
	b.must(err)
	b.token, b.server = made.Text, n.apiServer().Remote()
	return b
}

// ask makes a request with the limited token. A key makes it safe to repeat.
func (b *tenantBed) ask(ctx context.Context, request, body, key string) (status int, answer string) {
	method, path, _ := strings.Cut(request, " ")
	r, w := httptest.NewRequestWithContext(ctx, method, "/v1"+path, strings.NewReader(body)), httptest.NewRecorder()
	r.Header.Set("Authorization", "Bearer "+b.token)
	r.Header.Set(client.IdempotencyKey, key)
	if strings.Contains(path, "/trial?") {
		r.Header.Set("Upgrade", client.ConsoleProtocol)
	}
	b.server.ServeHTTP(w, r)
	return w.Code, w.Body.String()
}

// expect checks that the answer has a text, and that it names no other VM.
func (b *tenantBed) expect(request, body string, status int, text string) {
	b.t.Helper()
	code, answer := b.ask(b.t.Context(), request, body, "")
	if code != status || !strings.Contains(answer, text) || strings.Contains(answer, "secret") && !strings.Contains(request+body, "secret") {
		b.t.Errorf("%s %s: %d %s; want %d and %q", request, body, code, answer, status, text)
	}
}

func createBody(name, spec string) string {
	return fmt.Sprintf(`{"name": %q, "spec": {"cpus": 1, "memory": 67108864, "image": "debian", %s}}`, name, spec)
}

// A token for some VMs manages those, and neither sees nor reaches anything else.
func TestLimitedToken(t *testing.T) {
	t.Parallel()
	b := newTenantBed(t)
	t.Run("routes", func(*testing.T) { b.otherRoutesAreClosed() })
	t.Run("trials", func(*testing.T) {
		for _, other := range []string{"secret", "unknown"} {
			b.expect("GET /vms/plant-1/archive/trial?with="+other, "", http.StatusForbidden, "open "+other)
		}
	})
	t.Run("requests", func(*testing.T) { b.requestsStayInScope() })
	t.Run("lists", func(*testing.T) { b.listsAreNarrowed() })
	t.Run("mutes", func(*testing.T) { b.mutesStayInScope() })
	t.Run("stream", func(*testing.T) { b.streamIsNarrowed() })
	t.Run("leftovers", func(*testing.T) { b.leftoversKeepTheirOwners() })
}

func (b *tenantBed) otherRoutesAreClosed() {
	open := []string{"GET /info", "GET /nodes", "GET /vms", "GET /here/vms", "GET /disks", "GET /images", "GET /metrics", "GET /stream", "GET /tasks", "GET /mutes", "GET /report",
		"GET /incidents", "GET /deleted-vms", "GET /archives", "GET /archives/secret/vms"}
	for _, r := range unstarted(b.t).routes() {
		request := strings.NewReplacer("/v1", "", "{name}", "secret", "{disk}", b.disks["secret"]).Replace(r.Pattern)
		if strings.Contains(request, "/tasks/") {
			theirs, err := b.Tasks(b.t.Context(), "secret")
			b.must(err)
			b.expect(strings.Replace(request, "{id}", theirs[0].ID, 1), "", http.StatusNotFound, "no-such-task")
		} else if !slices.Contains(open, request) && !strings.Contains(request, "/mutes/") {
			b.expect(request, "", http.StatusForbidden, "out-of-scope")
		}
	}
	b.expect("GET /vms/plant-1%2F..%2Fsecret/events", "", http.StatusForbidden, "out-of-scope")
	b.expect("GET /report?vm=secret", "", http.StatusNotFound, "no-such-vm")
	b.expect("PUT /vms/plant-1/cdrom", `{"file": "/disc.iso"}`, http.StatusForbidden, "out-of-scope")
}

func (b *tenantBed) mutesStayInScope() {
	_, err := b.Mute(b.t.Context(), "not-running:secret", client.MuteRequest{Reason: "theirs", Seconds: 600})
	b.must(err)
	b.expect("PUT /mutes/not-running:plant-1", `{"reason": "ours", "seconds": 600}`, http.StatusOK, "ours")
	b.expect("GET /mutes", "", http.StatusOK, "not-running:plant-1")
	b.expect("PUT /mutes/not-running:secret", `{"reason": "ours", "seconds": 600}`, http.StatusNotFound, "no-such-condition")
	b.expect("DELETE /mutes/not-running:secret", "", http.StatusNotFound, "no-such-mute")
	b.expect("DELETE /mutes/not-running:plant-1", "", http.StatusOK, "")
}

func (b *tenantBed) requestsStayInScope() {
	theirs := fmt.Sprintf("%q", b.disks["secret"])
	for _, spec := range []string{
		`"kernel": "/boot/Image"`, `"initrd": "/boot/initrd"`, `"firmware": "/boot/firmware"`, `"firmware": "uefi", "cdrom": "/disc.iso"`,
		`"image": "secret"`, `"IMAGE": "/images/debian"`, `"image": ".."`, `"disks": [` + theirs + `]`, `"disks": ["block:/dev/null"]`,
		`"disks": ["nbd://127.0.0.1:1/x"]`, `"disks": ["replicated:../x"]`, `"groups": ["theirs"]`, `"network": "switch:/run/switch.sock"`,
		`"network": "route:192.0.2.50"`, `"network": "tap:mine"`, `"network": "none", "more_networks": ["tap:theirs,bridge=nowhere0"]`, `"network": "tap:mine,bridge=nowhere0,mac=52:54:00:00:00:01"`,
	} {
		b.expect("POST /vms", createBody("plant-2", spec), http.StatusForbidden, "out-of-scope")
	}
	for _, c := range [][2]string{
		{"POST /vms", createBody("other", `"disks": []`)},
		{"POST /vms/plant-1/clone", `{"name": "other"}`},
		{"POST /vms/plant-1/clone", `{"name": "plant-2", "disks": ["nbd://127.0.0.1:1/x"]}`},
		{"POST /vms/plant-1/rewind", `{"as": "other"}`},
		{"POST /vms/plant-1/rewind", `{"as": "plant-2", "disks": ["nbd://127.0.0.1:1/x"]}`},
		{"POST /vms/plant-1/rewind", `{"as": "plant-2", "networks": ["tap:theirs,bridge=nowhere0"]}`},
		{"POST /vms/plant-1/attach", `{"disk": ` + theirs + `}`},
		{"POST /vms/plant-1/attach", `{"disk": "replicated", "DISK": "nbd://127.0.0.1:1/x"}`},
		{"POST /vms/plant-1/disk-move", `{"disk": "nbd://127.0.0.1:1/x"}`},
		{"POST /vms/plant-1/pin", `{"image": "secret"}`},
		{"PATCH /vms/plant-1", `{"settings": {"groups": ["theirs"]}}`},
		{"PATCH /vms/plant-1", `{"settings": {"cdrom": "/disc.iso"}}`},
		{"PATCH /vms/plant-1", `{"settings": {"network": "tap:theirs,bridge=nowhere0"}}`},
		{"POST /vms/plant-1/clone", `{"name": "plant-9", "networks": ["tap:theirs,bridge=nowhere0"]}`},
	} {
		b.expect(c[0], c[1], http.StatusForbidden, "out-of-scope")
	}
	b.expect("POST /vms", createBody("plant-2", `"disks": ["replicated", "empty,bus=virtio"], "network": "tap:mine,bridge=nowhere0"`), http.StatusOK, "plant-2")
	b.expect("POST /vms/plant-1/clone", `{"name": "plant-3"}`, http.StatusOK, "plant-3")
	b.expect("GET /vms/plant-3/wait?for=filled", "", http.StatusOK, "plant-3")
	b.expect("PATCH /vms/plant-3", `{"settings": {"labels": ["ssd"]}}`, http.StatusOK, `"labels":["ssd","replicated disks"]`)
}

func (b *tenantBed) listsAreNarrowed() {
	b.expect("GET /tasks", "", http.StatusOK, "create plant-1")
	_, err := b.AddArchive(b.t.Context(), client.ArchiveRequest{Name: "offsite", Address: filepath.Join(b.t.TempDir(), "secret")})
	b.must(err)
	b.expect("GET /archives", "", http.StatusOK, `[{"name":"offsite","key_confirmed":false}]`)
	for route, text := range map[string]string{"vms": "plant-1", "disks": b.disks["plant-1"], "images": "debian", "nodes": `"name":"a"`, "info": `"name":"a"`,
		"metrics": `tandem_vm_wanted{vm="plant-1"}`, "session": `"vms":["plant-*"]`, "here/vms": "[]"} {
		b.expect("GET /"+route, "", http.StatusOK, text)
	}
}

func (b *tenantBed) streamIsNarrowed() {
	server := httptest.NewServer(b.server)
	defer server.Close()
	ctx, cancel := context.WithTimeout(b.t.Context(), time.Minute)
	defer cancel()
	daemon := client.NewClientOver(bearer{server.Listener.Addr().String(), b.token})
	missing := map[string]bool{"vm": true, "event": true, "gone": true, "tick": true}
	err := daemon.Stream(ctx, func(kind string, data []byte) error {
		if kind == "reset" {
			b.must(b.Delete(client.Confirmed(ctx), "secret-2"), b.ChangeVM(ctx, "secret", client.VMChange{FT: new(true)}),
				b.ChangeVM(ctx, "plant-1", client.VMChange{FT: new(true)}), b.Delete(client.Confirmed(ctx), "plant-3"))
		}
		if strings.Contains(string(data), "secret") {
			b.t.Errorf("the stream says %s %s", kind, data)
		}
		if delete(missing, kind); len(missing) == 0 {
			return io.EOF
		}
		return nil
	})
	if len(missing) > 0 {
		b.t.Errorf("the stream lacks %v: %v", missing, err)
	}
	tick := access.NarrowMessage(client.Scope{VMs: []string{"plant-*"}}, "tick", []byte(`{"samples": [{"vm": "secret"}, {"vm": "plant-1"}]}`))
	if !strings.Contains(string(tick), "plant-1") || strings.Contains(string(tick), "secret") {
		b.t.Errorf("a tick says %s", tick)
	}
}

type bearer struct{ host, token string }

func (b bearer) RoundTrip(r *http.Request) (*http.Response, error) {
	r.URL.Host = b.host
	r.Header.Set("Authorization", "Bearer "+b.token)
	return http.DefaultTransport.RoundTrip(r)
}

func (b *tenantBed) leftoversKeepTheirOwners() {
	for vm := range b.disks {
		b.must(b.Delete(client.Confirmed(b.t.Context()), vm))
		_, err := b.Wait(b.t.Context(), vm, client.UntilGone, time.Minute)
		b.must(err)
	}
	b.expect("DELETE /disks/"+b.disks["secret"], "", http.StatusForbidden, "out-of-scope")
	b.expect("POST /vms", createBody("plant-4", fmt.Sprintf(`"disks": [%q]`, b.disks["secret"])), http.StatusForbidden, "out-of-scope")
	for range 2 { // the retry names a disk that no longer exists
		if code, answer := b.ask(b.t.Context(), "POST /vms", createBody("plant-4", fmt.Sprintf(`"disks": [%q]`, b.disks["plant-1"])), "key"); code != http.StatusOK {
			b.t.Errorf("adopting its own disk: %d %s", code, answer)
		}
		b.filled("plant-4")
		recordstest.Eventually(b.t, "the host has renamed the disk", func() bool {
			_, list := b.ask(b.t.Context(), "GET /disks", "", "")
			return !strings.Contains(list, b.disks["plant-1"])
		})
	}
}

// A request with an idempotency key is carried out once, and a wait says why it has ended.
func TestRetriesAndWaits(t *testing.T) {
	t.Parallel()
	b := newTenantBed(t)
	for _, c := range [][2]string{
		{"POST /vms", createBody("plant-2", `"disks": ["empty"]`)},
		{"POST /vms/plant-2/clone", `{"name": "plant-3"}`},
		{"POST /vms/plant-1/attach", `{"disk": "replicated", "bytes": 1048576}`},
		{"POST /vms/plant-1/detach", `{"slot": 1}`},
	} {
		for range 2 {
			if code, answer := b.ask(t.Context(), c[0], c[1], "key"); code != http.StatusOK {
				t.Errorf("%s: %d %s", c[0], code, answer)
			}
		}
	}
	if v, err := b.VM(t.Context(), "plant-1"); err != nil || len(v.Detached) != 1 || v.Spec.Disks[2] != client.EmptyDrive {
		t.Errorf("after one attach and one detach the VM has %v and %v: %v", v.Spec.Disks, v.Detached, err)
	}
	if code, answer := b.ask(t.Context(), "POST /vms", createBody("plant-2", `"disks": []`), "key"); code != http.StatusConflict || !strings.Contains(answer, "vm-exists") {
		t.Errorf("another request with the same key: %d %s", code, answer)
	}
	b.filled("plant-3")
	b.expect("GET /vms/plant-1/wait?for=off", "", http.StatusOK, "plant-1")
	b.expect("GET /vms/plant-1/wait?for=protected&timeout=1ms", "", http.StatusConflict, "not-yet")
	b.expect("GET /vms/plant-9/wait?for=running", "", http.StatusNotFound, "no-such-vm")
	b.expect("GET /vms/plant-1/wait?for=ever", "", http.StatusBadRequest, "choose")
	b.expect("GET /vms/plant-1/wait?for=off&timeout=1h", "", http.StatusBadRequest, "give a duration")
}

// An older daemon refuses the record of a limited token, and so does this one if an older program has dropped the limits.
func TestLimitedTokenRecord(t *testing.T) {
	t.Parallel()
	d := newDisksTest(t)
	recordstest.Eventually(t, "etcd is followed", func() bool { _, err := d.VMs(t.Context()); return err == nil })
	_, err := d.CreateToken(t.Context(), client.TokenRequest{Role: client.View, Scope: client.Scope{VMs: []string{"a*"}}})
	d.must(err)
	backup, err := d.Backup(t.Context())
	d.must(err)
	record := backup.Tokens[0]
	if token, ok := access.TokenOf(record); !ok || token.Role != client.View || token.HasVM("b") {
		t.Errorf("the record gives %+v, %v", token, ok)
	}
	if _, err := client.ParseRole(record.Role); err == nil {
		t.Errorf("an older daemon knows the role %s", record.Role)
	}
	record.VMs = nil
	if _, ok := access.TokenOf(record); ok {
		t.Error("a limited token without its patterns is accepted")
	}
	for _, s := range []client.Scope{{VMs: []string{""}}, {VMs: []string{"a/*"}}, {VMs: []string{"[a"}}, {Images: []string{"a"}}} {
		if _, err := d.CreateToken(t.Context(), client.TokenRequest{Role: client.View, Scope: s}); err == nil {
			t.Errorf("%+v is accepted", s)
		}
	}
}

// Every field of a spec has been judged for whether it reaches a host or a guest.
func TestHostAccessIsClassified(t *testing.T) {
	all := map[string]bool{}
	fields(reflect.TypeFor[client.Spec](), all)
	for field := range all {
		if vmspec.ReachOf(field) == vmspec.Unjudged {
			t.Errorf("the field %s has no Reach", field)
		}
	}
}
