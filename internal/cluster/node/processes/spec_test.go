// SPDX-License-Identifier: Apache-2.0

package processes

import (
	"encoding/json"
	"maps"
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
	"tandem/internal/cluster/api"
	"tandem/internal/cluster/node/bootfiles"
	"tandem/internal/cluster/node/local"
	"tandem/internal/cluster/node/recordstest"
	"tandem/internal/cluster/observe"
	"tandem/internal/cluster/registry"
	"tandem/internal/cluster/specs"
	"tandem/internal/cluster/vmspec"
)

// FuzzCreate shows that a body is refused, or describes a VM whose name can be that of a
// folder and whose settings a replica accepts.
func FuzzCreate(f *testing.F) {
	f.Add(`{"name": "web", "ft": true, "start": true, "spec": {"cpus": 2, "memory": 1073741824, "image": "/srv/web", "disks": ["nbd://10.0.0.9/web"], "network": "switch:10.0.0.9:7077"}}`)
	f.Add(`{"name": "..", "spec": {"cpus": -1}}`)
	lh := &local.Host{Options: local.Options{Run: "/run/tandem", State: "/var/lib/tandem"}}
	tb := &Table{local: lh, cache: bootfiles.NewCache(lh, nil, nil, nil)}
	f.Fuzz(func(t *testing.T, body string) {
		q, err := api.Read[client.CreateRequest](httptest.NewRequest(http.MethodPost, "/v1/vms", strings.NewReader(body)))
		if err != nil || specs.CheckNew(q.Name, vmspec.Parse(q.Spec)) != nil {
			return
		}
		if dir := lh.Folder(q.Name); filepath.Dir(dir) != "/run/tandem/vms" || filepath.Base(dir) != q.Name {
			t.Errorf("%q has the folder %s", q.Name, dir)
		}
		if err := vmspec.Check(vmspec.WithDefaults(tb.localSpec(vmspec.Parse(q.Spec)).Text()), vmspec.Replica); err != nil {
			t.Errorf("a replica would refuse it: %v", err)
		}
	})
}

// A replica gets all settings of its VM. One that was created through the API without a network gets none, and not the replica's default.
func TestReplicaGetsWholeSpec(t *testing.T) {
	lh, rc := recordstest.Host(t, "a")
	want := client.Spec{CPUs: 1, Memory: 64 << 20, Kernel: "/boot/Image", MMU: "sv39", CloneRate: 1 << 20, HostMMU: new(bool), OnCrash: vmspec.OnCrashReset}
	cmd, err := NewTable(lh, rc, bootfiles.NewCache(lh, rc, nil, nil), nil).replicaCommand(&process{VM: "web", Role: observe.RolePrimary, dir: t.TempDir()}, vmspec.Parse(want), nil)
	if err != nil {
		t.Fatal(err)
	}
	b, err := os.ReadFile(cmd.Args[slices.Index(cmd.Args, "--spec")+1])
	want.Network = "none"
	var got client.Spec
	if err != nil || json.Unmarshal(b, &got) != nil || !reflect.DeepEqual(got, want) {
		t.Errorf("the replica gets %s, %v; want %+v", b, err, want)
	}
}

// Only a copy of an earlier VM of the same name has outlived its VM. Each VM with a process has a count of mismatches.
func TestProcessesOfAName(t *testing.T) {
	made := time.Now()
	s := &registry.Snapshot{VMs: []registry.VM{{Name: "web", Made: made}}}
	old, own := &process{VM: "web", Made: made.Add(-time.Hour)}, &process{VM: "web", Made: made}
	if !old.outlived(s) || own.outlived(s) {
		t.Errorf("outlived: the old copy %v, the VM's own %v", old.outlived(s), own.outlived(s))
	}
	tb := &Table{procs: map[string]*process{"web": own, "db": {}}, counts: map[string]Counts{"web": {Mismatches: 2}, "gone": {Mismatches: 1}}}
	if got := tb.Counts(); !maps.Equal(got, map[string]Counts{"web": {Mismatches: 2}, "db": {}}) {
		t.Errorf("mismatches: %v", got)
	}
}
