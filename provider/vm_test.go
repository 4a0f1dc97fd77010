// SPDX-License-Identifier: Apache-2.0

package main

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"

	"github.com/hashicorp/terraform-plugin-framework/attr"
	"github.com/hashicorp/terraform-plugin-framework/providerserver"
	"github.com/hashicorp/terraform-plugin-framework/resource/schema"
	"github.com/hashicorp/terraform-plugin-framework/types"
	"github.com/hashicorp/terraform-plugin-go/tfprotov6"

	"tandem/client"
	"tandem/internal/cluster/api"
	"tandem/internal/cluster/vmspec"
)

const (
	baseConfig = `{"name": "db", "image": "db", "ft": true, "memory": "1G", "disks": {"0": {}, "1": {"size": "2G"}}}`
	baseState  = `{"name": "db", "image": "db", "ft": true, "power": true, "cpus": 2, "memory": "1G", "delete_disks": false, "allow_restart": false,
		"force": false, "spare_drives": 2, "wait_timeout": "30m", "shutdown_timeout": "2m", "disks": {
		"0": {"source": "replicated", "size": "8G", "address": "replicated:aaaaaaaaaaaa"}, "1": {"source": "replicated", "size": "2G", "address": "replicated:bbbbbbbbbbbb"}}}`
)

// object returns a JSON object with the attributes of both, as the protocol carries it.
func object(t *testing.T, base, more string) *tfprotov6.DynamicValue {
	t.Helper()
	var all, changed map[string]json.RawMessage
	if err := errors.Join(json.Unmarshal([]byte(base), &all), json.Unmarshal([]byte("{"+more+"}"), &changed)); err != nil {
		t.Fatal(err)
	}
	maps.Copy(all, changed)
	b, _ := json.Marshal(all)
	return &tfprotov6.DynamicValue{JSON: b}
}

var absent = &tfprotov6.DynamicValue{JSON: []byte("null")}

func said(diags []*tfprotov6.Diagnostic) (text string) {
	for _, d := range diags {
		text += fmt.Sprintf("%v: %s: %s\n", d.Severity, d.Summary, d.Detail)
	}
	return text
}

func plan(t *testing.T, server tfprotov6.ProviderServer, state, config *tfprotov6.DynamicValue) *tfprotov6.PlanResourceChangeResponse {
	t.Helper()
	resp, err := server.PlanResourceChange(t.Context(), &tfprotov6.PlanResourceChangeRequest{TypeName: "tandem_vm", PriorState: state, Config: config, ProposedNewState: config})
	if err != nil {
		t.Fatal(err)
	}
	return resp
}

// A plan changes nothing, changes the VM in place, replaces it or fails, and says what the guest will lose.
func TestPlan(t *testing.T) {
	server, kind := providerserver.NewProtocol6(newProvider())(), schema.Schema{Attributes: vmAttributes()}.Type().TerraformType(t.Context())
	const sata = `"disks": {"0": {"source": "replicated,flush=one,bus=sata", "size": "8G", "address": "replicated:aaaaaaaaaaaa"}}`
	for _, c := range []struct{ state, config, outcome, says string }{
		{``, ``, "nothing", ""},
		{``, `"memory": "1024M"`, "nothing", ""},
		{``, `"memory": null, "disks": {"0": {"size": "8192M"}, "1": {}}`, "nothing", ""},
		{``, `"spread": "prefer", "terminal": "uart", "labels": ["ssd"], "hang_timeout": "1m"`, "update", ""},
		{``, `"cpus": 4`, "update", "keeps running as it is"},
		{``, `"cpus": 4, "allow_restart": true`, "update", "will be shut down and started again"},
		{``, `"networks": ["tap:db0,bridge=br0"]`, "error", "networks only while the VM is off"},
		{``, `"engine": "kvm"`, "error", "engine only while the VM is off"},
		{``, `"timeout": "1s", "power": false`, "update", ""},
		{`"cdrom": "empty"`, `"cdrom": "/disc.iso", "memory_target": "512M"`, "update", ""},
		{``, `"image": "other"`, "replace", "its disks will be kept"},
		{`"delete_disks": true`, `"name": "other"`, "replace", "will be DELETED"},
		{``, `"disks": {"1": {}}`, "update", "Disk 0 of db will be detached"},
		{``, `"disks": {"0": {"source": "replicated:aaaaaaaaaaaa"}, "1": {"size": "3G"}, "2": {"size": "1G"}}`, "update", ""},
		{``, `"disks": {"0": {}, "1": {"source": "nbd://store/x"}}`, "update", "contents are overwritten"},
		{``, `"disks": {"0": {}, "1": {"source": "replicated:cccccccccccc"}}`, "error", "cannot move to replicated:cccccccccccc"},
		{``, `"disks": {"0": {}, "1": {"source": "replicated,flush=one"}}`, "error", "options cannot be changed"},
		{sata, `"disks": {"0": {"source": "nbd://store/x,bus=sata"}}`, "update", "will be moved"},
		{sata, `"disks": {"0": {"source": "nbd://store/x"}}`, "error", `write source = "nbd://store/x,bus=sata"`},
		{``, `"disks": {"0": {"size": "1G"}, "1": {}}`, "error", "cannot shrink"},
		{``, `"disks": {"root": {}}`, "error", "give the number of a drive"},
		{``, `"memory": "much"`, "error", `memory = "much": give a number of bytes`},
		{``, `"snapshots": {"every": "daily", "keep": 1}`, "error", "give a duration"},
	} {
		state := object(t, baseState, c.state)
		resp := plan(t, server, state, object(t, baseConfig, c.config))
		text, outcome := said(resp.Diagnostics), "update"
		was, _ := state.Unmarshal(kind)
		switch {
		case strings.Contains(text, "ERROR"):
			outcome = "error"
		case len(resp.RequiresReplace) > 0:
			outcome = "replace"
		default:
			if planned, _ := resp.PlannedState.Unmarshal(kind); planned.Equal(was) {
				outcome = "nothing"
			}
		}
		if outcome != c.outcome || !strings.Contains(text, c.says) || c.says == "" && text != "" {
			t.Errorf("%s: %s, and %q; want %s, and %q", c.config, outcome, text, c.outcome, c.says)
		}
	}
	if text := said(plan(t, server, object(t, baseState, ""), absent).Diagnostics); !strings.Contains(text, "destroyed, and its disks will be kept") {
		t.Errorf("the plan to destroy says %q", text)
	}
}

// sample returns a value of a setting that is not its default.
func sample(s setting) attr.Value {
	switch s.null.(type) {
	case types.List:
		return listValue([]string{"one", "two"})
	case types.Bool:
		return types.BoolValue(s.Default != "true")
	case types.Int64:
		return types.Int64Value(3)
	}
	return types.StringValue(map[vmspec.Unit]string{0: "text", vmspec.Bytes: "3M", vmspec.Duration: "3s"}[s.Unit])
}

// Each setting gets from its attribute into a spec and back, and leaves the others alone.
func TestSettingsRoundTrip(t *testing.T) {
	for _, s := range settings {
		a := values{}
		for _, other := range settings {
			a[other.name] = other.null
		}
		a[s.name] = sample(s)
		spec, err := specOf(a)
		if back := s.value(spec); err != nil || !back.Equal(a[s.name]) {
			t.Errorf("%s = %v comes back as %v: %v", s.name, a[s.name], back, err)
		}
		for _, other := range settings {
			if other.differs(spec, defaultSpec()) != (other.name == s.name) {
				t.Errorf("with only %s set, the provider is wrong about whether %s has changed", s.name, other.name)
			}
		}
	}
}

// The address that the cluster has given to a private card is no change, unless the configuration names another.
func TestPrivateAddressIsNoDrift(t *testing.T) {
	network := settings[slices.IndexFunc(settings, func(s setting) bool { return s.JSON == "network" })]
	stored := client.Spec{Network: "route:private,10.237.3.4"}
	for configured, want := range map[string]bool{"route:private": false, "route:private,10.237.3.4": false,
		"route:private,10.237.3.5": true, "route:private,mtu=1400": true, "route:10.237.3.4": true} {
		if got := network.differs(client.Spec{Network: configured}, stored); got != want {
			t.Errorf("%s differs: %v", configured, got)
		}
	}
}

// daemon stands in for a cluster, and lists the requests that could change something.
type daemon struct {
	answer  func(request string) (any, error)
	changes []string

	destroys bool // each change needs a confirmation
}

func (d *daemon) RoundTrip(r *http.Request) (*http.Response, error) {
	body, _ := io.ReadAll(cmp.Or[io.Reader](r.Body, http.NoBody))
	request, w := strings.TrimSpace(r.Method+" "+r.URL.Path+" "+string(body)), httptest.NewRecorder()
	if r.Method != http.MethodGet {
		d.changes = append(d.changes, request)
	}
	api.Answer(func(*http.Request) (any, error) {
		if d.destroys && r.Method != http.MethodGet && r.URL.Query().Get("force") != "yes" {
			return nil, client.AskForConfirmation("data would be lost")
		}
		return d.answer(request)
	})(w, httptest.NewRequest(r.Method, "/", nil))
	return w.Result(), nil
}

// apply plans and applies a configuration, and returns the diagnostics of applying.
func (d *daemon) apply(t *testing.T, state, config *tfprotov6.DynamicValue) string {
	t.Helper()
	server := providerserver.NewProtocol6(tandemProvider{client: client.NewClientOver(d)})()
	resp, err := server.ApplyResourceChange(t.Context(), &tfprotov6.ApplyResourceChangeRequest{TypeName: "tandem_vm", PriorState: state, Config: config,
		PlannedState: plan(t, server, state, config).PlannedState})
	if err != nil {
		t.Fatal(err)
	}
	return said(resp.Diagnostics)
}

// A VM that was shut down for a change is started again if the daemon refuses the change.
func TestRefusedChangeLeavesVMRunning(t *testing.T) {
	d := &daemon{answer: func(request string) (any, error) {
		if strings.Contains(request, "settings") {
			return nil, client.AskForConfirmation("the guest may starve")
		}
		return client.VMInfo{VM: client.VM{Power: true}, Primary: &client.CopyInfo{State: "running"}}, nil
	}}
	text := d.apply(t, object(t, baseState, ""), object(t, baseConfig, `"memory": "32M", "allow_restart": true`))
	want := []string{"POST /v1/vms/db/shutdown", `PATCH /v1/vms/db {"power":false}`, `PATCH /v1/vms/db {"settings":{"memory":33554432}}`, `PATCH /v1/vms/db {"power":true}`}
	if !slices.Equal(d.changes, want) || !strings.Contains(text, "with force = true") {
		t.Errorf("the requests are %q, and the provider says %q", d.changes, text)
	}
}

// A disk leaves a guest only after its shutdown, if it is not mounted, or by force.
func TestDetach(t *testing.T) {
	const detach, off = `POST /v1/vms/db/detach {"slot":1}`, `PATCH /v1/vms/db {"power":false}`
	for _, c := range []struct {
		config string
		use    client.Use // empty if the daemon can't tell
		want   []string
		says   string
	}{
		{`"power": false`, client.Mounted, []string{"POST /v1/vms/db/shutdown", off, detach}, ""},
		{`"cpus": 4, "allow_restart": true`, client.Mounted,
			[]string{"POST /v1/vms/db/shutdown", off, detach, `PATCH /v1/vms/db {"settings":{"cpus":4}}`, `PATCH /v1/vms/db {"power":true}`}, ""},
		{`"force": false`, client.Mounted, nil, "disk 1 is mounted in the guest"},
		{`"force": true`, client.Mounted, []string{detach}, ""},
		{`"force": false`, client.Unused, []string{detach}, ""},
		{`"force": false`, "", nil, "find out whether disk 1 is mounted"},
	} {
		d := &daemon{answer: func(request string) (any, error) {
			switch {
			case !strings.HasSuffix(request, "/disk-use"):
				return client.VMInfo{VM: client.VM{Power: true}, Primary: &client.CopyInfo{State: "running"}}, nil
			case c.use == "":
				return nil, api.NotFound("route", request)
			}
			return client.DiskUse{Use: c.use}, nil
		}}
		text := d.apply(t, object(t, baseState, ""), object(t, baseConfig, `"disks": {"0": {}}, `+c.config))
		if !slices.Equal(d.changes, c.want) || !strings.Contains(text, c.says) || c.says == "" && text != "" {
			t.Errorf("%s, use %q: the requests are %q, and the provider says %q", c.config, c.use, d.changes, text)
		}
	}
}

// The plan for a tainted VM, which comes without a state, warns that its disks are deleted. That for a new VM does not.
func TestTaintedVM(t *testing.T) {
	for _, exists := range []bool{true, false} {
		d := &daemon{answer: func(string) (any, error) {
			if !exists {
				return nil, api.NotFound("VM", "db")
			}
			return client.VM{Spec: client.Spec{Disks: []client.Disk{"replicated:aaaaaaaaaaaa"}}}, nil
		}}
		server := providerserver.NewProtocol6(tandemProvider{client: client.NewClientOver(d)})()
		text := said(plan(t, server, absent, object(t, baseConfig, `"delete_disks": true`)).Diagnostics)
		if warns := strings.Contains(text, "will be DELETED") && strings.Contains(text, "replicated:aaaaaaaaaaaa"); warns != exists {
			t.Errorf("the VM exists: %v; the plan says %q", exists, text)
		}
	}
}

// The discs and links of a running VM are changed through their own routes, without a restart.
func TestDiscsAndLinksChangeWhileRunning(t *testing.T) {
	d := &daemon{answer: func(string) (any, error) { return client.VMInfo{}, nil }}
	text := d.apply(t, object(t, baseState, `"cdrom": "empty", "second_cdrom": "/old.iso", "networks": ["tap:a,vlan=7"]`),
		object(t, baseConfig, `"cdrom": "/disc.iso", "second_cdrom": "empty", "networks": ["tap:a,link=down,vlan=7"]`))
	want := []string{`PUT /v1/vms/db/cdrom {"file":"/disc.iso"}`, "DELETE /v1/vms/db/cdrom", `PUT /v1/vms/db/link {"down":true}`}
	if !slices.Equal(d.changes, want) || text != "" {
		t.Errorf("the requests are %q, and the provider says %q", d.changes, text)
	}
}

// No VM is made from an imported machine that has more disks or cards than the configuration.
func TestImportedMachineMustBeDescribed(t *testing.T) {
	for says, spec := range map[string]client.Spec{
		"has 3 disks":                                 {Disks: []client.Disk{"replicated:aaaaaaaaaaaa", "replicated:bbbbbbbbbbbb", "replicated:cccccccccccc"}},
		`source = "replicated,bus=sata"`:              {Disks: []client.Disk{"replicated:aaaaaaaaaaaa,bus=sata"}},
		`networks = ["route:10.0.0.50,2001:db8::50"]`: {Network: "route:10.0.0.50,2001:db8::50"},
		`networks = ["none,mac=52:54:00:00:00:01"]`:   {Network: "none,mac=52:54:00:00:00:01"},
	} {
		spec.Image, spec.OnCrash = "db", vmspec.OnCrashReset
		d := &daemon{answer: func(string) (any, error) { return client.VM{Spec: spec}, nil }}
		if text := d.apply(t, absent, object(t, baseConfig, "")); !strings.Contains(text, says) || len(d.changes) != 1 || !strings.Contains(d.changes[0], `"dry_run":true`) {
			t.Errorf("the requests are %q, and the provider says %q", d.changes, text)
		}
	}
}

// The check that a Compose guest has from its image stays beside the configured ones, and goes only after it was configured itself.
func TestImageCheckStays(t *testing.T) {
	const containers = "check-containers,name=containers"
	spec := client.Spec{Image: "db", OnCrash: vmspec.OnCrashReset, CheckCommands: []string{"old", containers}}
	for state, want := range map[string]string{`["old"]`: `["new","` + containers + `"]`, `["old", "` + containers + `"]`: `["new"]`} {
		d := &daemon{answer: func(string) (any, error) { return client.VM{Spec: spec}, nil }}
		text := d.apply(t, object(t, baseState, `"check_commands": `+state), object(t, baseConfig, `"check_commands": ["new"]`))
		if !slices.Equal(d.changes, []string{`PATCH /v1/vms/db {"settings":{"check_commands":` + want + `}}`}) {
			t.Errorf("from %s, the requests are %q, and the provider says %q", state, d.changes, text)
		}
	}
	v := vm{spec: client.Spec{Image: "db", CheckCommands: []string{"old"}}}
	if got := v.managed(spec).CheckCommands; !slices.Equal(got, v.spec.CheckCommands) {
		t.Errorf("a refresh finds the checks %q", got)
	}
	d := &daemon{answer: func(string) (any, error) { return nil, errors.New("no room") }}
	d.apply(t, absent, object(t, baseConfig, `"check_commands": ["old"]`))
	if !strings.Contains(d.changes[len(d.changes)-1], `"from_image":["cpus","check_commands"]`) {
		t.Errorf("a new VM is requested with %q", d.changes)
	}
}

// Only force = true confirms that fewer snapshots or less history are kept.
func TestKeepingLess(t *testing.T) {
	const state = `"snapshots": {"every": "1h", "keep": 8}, "archive": "nas", "archive_keep": "48h"`
	for _, less := range []string{strings.Replace(state, "8}", "3}", 1), strings.Replace(state, "48h", "24h", 1)} {
		for _, force := range []bool{false, true} {
			d := &daemon{destroys: true, answer: func(string) (any, error) { return client.VMInfo{}, nil }}
			text := d.apply(t, object(t, baseState, state), object(t, baseConfig, fmt.Sprintf(`%s, "force": %t`, less, force)))
			if len(d.changes) != 1 || force && text != "" || !force && !strings.Contains(text, "with force = true") {
				t.Errorf("%s, force = %t: the requests are %q, and the provider says %q", less, force, d.changes, text)
			}
		}
	}
}
