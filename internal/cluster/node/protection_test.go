// SPDX-License-Identifier: Apache-2.0

package node

import (
	"errors"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"tandem/client"
	"tandem/internal/cluster/node/stores"
	"tandem/internal/cluster/registry"
	"tandem/internal/host/volume"
)

// sparedRoutes can lose something of a VM although it has deletion protection. The manual names each of them.
var sparedRoutes = []string{
	"POST /v1/vms/{name}/start-stale", "POST /v1/cluster/continue", "POST /v1/cluster/dead", "POST /v1/vms/{name}/verify", "POST /v1/vms/{name}/reset",
	"DELETE /v1/vms/{name}/snapshots/{snapshot}", "PUT /v1/vms/{name}/schedule", "PATCH /v1/vms/{name}",
	"DELETE /v1/nodes/{name}", "PATCH /v1/nodes/{name}", "POST /v1/cluster/leave", "POST /v1/here/accept-drive",
}

// harmlessRoutes change something, but write to no disk that exists, and delete none.
var harmlessRoutes = regexp.MustCompile(`^\w+ /v1/(session|tokens|fence-devices|mutes|notifications|certificates|archives|tasks|here/prepare-reboot|rewinds/plan|` +
	`cluster/(init|join|options|token|confirm|shutdown|start|restore|succeed)|` +
	`vms/{name}/(move|resize|memory|detach|link|cdrom|verify-schedule|snapshots$|archive/|pin|template|address-agent|secrets|accept|outages|test-failover|shutdown))|` +
	`^DELETE /v1/vms/{name}/(disk-move|verify|schedule)$`)

// Every route that can destroy a VM's disks refuses while the VM has deletion protection. A new route has to be added to one of the lists.
func TestDeletionProtection(t *testing.T) {
	t.Parallel()
	d, ctx := newDisksTest(t), t.Context()
	stored := client.Disk(d.at + "data")
	d.replicatedVM("db", "root", "replicated", string(stored))
	d.replicatedVM("web", "other")
	taken := d.snapshot("db", "a")
	protect := func(on string) error {
		return d.ChangeVM(ctx, "db", client.VMChange{Settings: client.Changes{"deletion_protection": []byte(on)}})
	}
	d.must(d.RestoreSnapshot(client.Confirmed(ctx), "db", taken, client.RestoreSnapshotRequest{})) // so that the store knows whose disk it is
	d.filled("db")
	d.must(protect("true"), d.Clone(ctx, "db", client.CloneRequest{Name: "shop", Disks: []client.Disk{"replicated", "replicated", client.Disk(d.at + "copy")}}))
	d.filled("shop")
	d.must(d.Detach(ctx, "db", client.DetachRequest{Slot: 1}), d.Detach(ctx, "db", client.DetachRequest{Slot: 2}))
	d.must(os.WriteFile(filepath.Join(d.dir, "data.raw"), whole("precious", 2<<20), 0o600))
	detached := d.filled("db").Detached[0].Disk
	exported, err := d.ExportSnapshot(ctx, "web", d.snapshot("web", "a"), false)
	d.must(err)
	defer exported.Close()
	createWith := func(disk client.Disk) error {
		spec := client.Spec{Image: d.image("new"), CPUs: 1, Memory: 64 << 20, Disks: []client.Disk{disk}}
		return d.Create(ctx, client.CreateRequest{Name: "new", Spec: spec})
	}
	_, imported := d.ImportSnapshot(ctx, exported, client.ImportRequest{Name: "new", Disks: []client.Disk{stored}})
	_, rewound := d.Rewind(ctx, "db", client.RewindRequest{Yes: true})
	_, together := d.RewindGroup(ctx, client.GroupRequest{VMs: []client.GroupMember{{Name: "db"}}, Yes: true})
	answers := map[string][]error{
		"POST /v1/rewinds":                                 {together},
		"DELETE /v1/vms/{name}":                            {d.Delete(client.Confirmed(ctx), "db"), d.DeleteWithDisks(client.Confirmed(ctx), "db")},
		"DELETE /v1/disks/{disk}":                          {d.DeleteDisk(client.Confirmed(ctx), detached)},
		"POST /v1/vms":                                     {createWith(stored), createWith(client.Disk(detached))},
		"POST /v1/vms/{name}/attach":                       {d.Attach(ctx, "web", client.AttachRequest{Disk: stored})},
		"POST /v1/vms/{name}/clone":                        {d.Clone(ctx, "web", client.CloneRequest{Name: "new", Disks: []client.Disk{stored}})},
		"POST /v1/vms/{name}/disk-move":                    {stores.Acquire(ctx, d.records(), "web", volume.Parse(stored))}, // the route itself needs a running guest
		"POST /v1/vms/{name}/rewind":                       {rewound},
		"POST /v1/vms/{name}/snapshots/{snapshot}/restore": {d.RestoreSnapshot(client.Confirmed(ctx), "db", taken, client.RestoreSnapshotRequest{})},
		"POST /v1/snapshots/import":                        {imported},
	}
	for route, errs := range answers {
		for _, err := range errs {
			if _, refused := errors.AsType[client.Failure](err); !refused {
				t.Errorf("%s: got %v, want a refusal", route, err)
			}
		}
	}
	d.fileHolds(filepath.Join(d.dir, "data.raw"), "precious")
	d.fileHolds(diskFile(d.state, "db", detached), "")
	d.fileHolds(diskFile(d.state, "db", string(d.filled("db").Spec.Disks[0])), "root")
	for _, route := range changingRoutes(t) {
		if answers[route] == nil && !slices.Contains(sparedRoutes, route) && !harmlessRoutes.MatchString(route) {
			t.Errorf("%s is in no list: say what it does to a VM with deletion protection", route)
		}
	}
	d.must(d.Delete(client.Confirmed(ctx), "shop"), protect("false"), d.Attach(ctx, "web", client.AttachRequest{Disk: stored}), d.Delete(client.Confirmed(ctx), "db"))
}

func (d *storeBed) records() *registry.Snapshot {
	s, err := connect(d.t, d.state).Load(d.t.Context())
	d.must(err)
	return s
}

// changingRoutes lists the routes of the API that do more than read.
func changingRoutes(t *testing.T) (list []string) {
	for _, r := range unstarted(t).apiServer().Routes() {
		if !strings.HasPrefix(r.Pattern, "GET ") {
			list = append(list, r.Pattern)
		}
	}
	return list
}
