// SPDX-License-Identifier: Apache-2.0

package access

import (
	"context"
	"encoding/json"
	"net/http/httptest"
	"strings"
	"testing"

	"tandem/client"
	"tandem/internal/cluster/etcd"
	"tandem/internal/cluster/node/recordstest"
	"tandem/internal/cluster/node/tasks/taskstest"
	"tandem/internal/cluster/registry"
	"tandem/internal/cluster/vmspec"
)

var plant = client.Scope{VMs: []string{"plant-*"}, Images: []string{"debian"}}

// A token is found with its limits until it is revoked, and is void if an older daemon has dropped them.
func TestTokens(t *testing.T) {
	h := taskstest.New(t, func(*taskstest.Host) func(context.Context, *etcd.Client, *registry.Snapshot) { return nil })
	gate := NewGate(h.Local, h.Records, nil)
	for text, q := range map[string]client.TokenRequest{"needs a role": {}, "only to the role operate": {Role: client.Admin, NoConsole: true}, "a lifetime of": {Role: client.View, Seconds: -1}} {
		_, err := gate.CreateToken(h.Admin, q)
		h.Refused(err, text)
	}
	made, err := gate.CreateToken(h.Admin, client.TokenRequest{Role: client.Operate, NoConsole: true, Scope: plant})
	h.Must(err)
	recordstest.Eventually(t, "the token is found", func() bool {
		k, found := gate.FindToken(made.ID)
		return found && k.Role == client.Operate && k.NoConsole && k.HasVM("plant-1") && !k.HasVM("secret")
	})
	stripped := recordOf(made.Token)
	stripped.VMs = nil
	if _, valid := TokenOf(stripped); valid {
		t.Error("a token is valid without its limits")
	}
	_, err = gate.RevokeToken(h.Admin, made.ID)
	h.Must(err)
	recordstest.Eventually(t, "the token is gone", func() bool { _, found := gate.FindToken(made.ID); return !found })
}

// A limited token gives its VMs nothing that leads to a host's files or another VM, and keeps what an administrator gave them.
func TestTenantSpecs(t *testing.T) {
	other := registry.VM{Name: "secret", Spec: vmspec.Parse(client.Spec{Disks: []client.Disk{recordstest.Disk}, Groups: []string{"theirs"}, Network: "tap:theirs,bridge=br0"})}
	judge := tenant{Scope: plant, cluster: &registry.Snapshot{VMs: []registry.VM{other}}}
	for spec, allowed := range map[string]bool{
		`"image": "debian", "disks": ["replicated", "empty"], "network": "tap:mine,bridge=br0", "groups": ["mine"], "firmware": "uefi"`: true,
		`"image": "secret"`:                     false,
		`"kernel": "/boot/Image"`:               false,
		`"cdrom": "/disc.iso"`:                  false,
		`"disks": ["` + recordstest.Disk + `"]`: false,
		`"disks": ["nbd://127.0.0.1:1/x"]`:      false,
		`"allow": ["icmp,from=plant-2"]`:        true,
		`"allow": ["icmp,from=secret"]`:         false,
		`"groups": ["theirs"]`:                  false,
		`"network": "tap:theirs,bridge=br0"`:    false,
	} {
		v := registry.VM{Name: "plant-1"}
		if err := json.Unmarshal([]byte("{"+spec+"}"), &v.Spec); err != nil {
			t.Fatal(err)
		}
		if added, kept := judge.checkSpec(v, vmspec.Parse(client.Spec{})), judge.checkSpec(v, v.Spec); client.OutOfScope.Is(added) == allowed || kept != nil {
			t.Errorf("%s: added %v, kept %v", spec, added, kept)
		}
	}
}

// The event stream tells a limited token of its own VMs and tasks, and of nothing else.
func TestNarrowMessage(t *testing.T) {
	for _, c := range []struct{ kind, data string }{
		{"vm", `{"name": "plant-1"}`}, {"vm", `{"name": "secret"}`}, {"gone", `{"kind": "vm", "name": "secret"}`}, {"event", `{"text": "secret"}`}, {"future", `"secret"`},
		{"tick", `{"samples": [{"vm": "secret"}, {"vm": "plant-1"}]}`},
		{"info", `{"health": [{"name": "secret"}], "tasks": [{"vm": "plant-1"}, {"vm": "secret"}, {"vm": "plant-2", "of": "secret"}, {"text": "evacuate secret"}]}`},
	} {
		if got := string(NarrowMessage(plant, c.kind, []byte(c.data))); strings.Contains(got, "secret") || strings.Contains(got, "plant-1") != strings.Contains(c.data, "plant-1") {
			t.Errorf("%s %s becomes %s", c.kind, c.data, got)
		}
	}
}

// A token without console rights is refused exactly the requests that reach into a guest.
func TestGuestAccess(t *testing.T) {
	for _, c := range []struct {
		judge             guestAccess
		harmless, reaches string
	}{
		{ByAttachedDisk, `{"disk": "replicated"}`, `{"disk": "nbd://127.0.0.1:1/x"}`},
		{ByMovedDisk, `{"disk": "replicated"}`, `{"disk": "nbd://127.0.0.1:1/x"}`},
		{BySettings, `{"settings": {"on_crash": "reset"}}`, `{"settings": {"append": "init=/bin/sh"}}`},
	} {
		how := func(body string) string { return c.judge(httptest.NewRequest("POST", "/", strings.NewReader(body))) }
		if how(c.harmless) != "" || how(c.reaches) == "" {
			t.Errorf("%s: %q; %s: %q", c.harmless, how(c.harmless), c.reaches, how(c.reaches))
		}
	}
}
