// SPDX-License-Identifier: Apache-2.0

package vms

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"slices"
	"syscall"
	"time"

	"tandem/client"
	"tandem/internal/cluster/api"
	"tandem/internal/cluster/etcd"
	"tandem/internal/cluster/registry"
	"tandem/internal/host/snapshot"
)

func importRequestOf(v url.Values) (q client.ImportRequest, err error) {
	for key := range v {
		switch value := v.Get(key); {
		case !slices.Contains([]string{"name", "disk", "network", "ft", "start"}, key):
			return q, api.Refuse("an import has no parameter %.40q: /v1/openapi.yaml lists the valid ones", key)
		case (key == "ft" || key == "start") && value != "yes" && value != "no":
			return q, api.Refuse("%s=%.20q: choose yes or no", key, value)
		}
	}
	q = client.ImportRequest{Name: v.Get("name"), Start: v.Get("start") == "yes"}
	for _, disk := range v["disk"] {
		q.Disks = append(q.Disks, client.Disk(disk))
	}
	if v.Get("network") != "" {
		q.Networks = v["network"]
	}
	if ft := v.Get("ft") == "yes"; v.Has("ft") {
		q.FT = &ft
	}
	return q, nil
}

// forNewVM reports whether the request makes sense only if a VM is created.
func forNewVM(q client.ImportRequest) bool {
	return len(q.Disks) > 0 || len(q.Networks) > 0 || q.FT != nil || q.Start
}

// ServeImport stores the snapshot in a request's body, and creates its VM unless that exists.
func (cr *Creator) ServeImport(w http.ResponseWriter, r *http.Request) {
	done, err := cr.importSnapshot(r.Context(), r.URL.Query(), slowBody{r.Body, http.NewResponseController(w)})
	switch {
	case errors.Is(err, snapshot.ErrStream):
		api.Tell(w, api.Fail(http.StatusBadRequest, err))
	case errors.Is(err, syscall.ENOSPC) && !errors.As(err, new(client.Failure)):
		api.Tell(w, api.Failf(http.StatusInsufficientStorage, "the snapshot does not fit on %s: %w", cr.records.Self(), err))
	case err != nil:
		api.Tell(w, err)
	default:
		w.Header().Set("Content-Type", "application/json")
		_ = json.NewEncoder(w).Encode(done) // the client may be gone
	}
}

// slowBody reads a request's body of any length, and lets the sender pause for up to bodyPause.
type slowBody struct {
	io.Reader
	conn *http.ResponseController
}

// bodyPause is generous, because a backup program may fetch the stream from slow storage.
const bodyPause = 15 * time.Minute

func (b slowBody) Read(p []byte) (int, error) {
	_ = b.conn.SetReadDeadline(time.Now().Add(bodyPause))
	defer func() { _ = b.conn.SetReadDeadline(time.Time{}) }()
	return b.Reader.Read(p)
}

func (cr *Creator) importSnapshot(ctx context.Context, query url.Values, body io.Reader) (done client.Imported, err error) {
	q, err := importRequestOf(query)
	if err != nil {
		return done, err
	}
	c, s, err := cr.records.Load(ctx)
	if err != nil {
		return done, err
	}
	if cr.records.Settings().Witness {
		return done, api.Refuse("%s is a witness and stores no snapshots: import on a host that runs VMs", cr.records.Self())
	}
	in, err := snapshot.OpenImport(body)
	if err != nil {
		return done, err
	}
	done = client.Imported{VM: cmp.Or(q.Name, in.Header.VM), Snapshot: in.Header.Snapshot, Host: cr.records.Self()}
	if !etcd.ValidName(done.VM) {
		return done, api.Refuse("%.80q is not a valid name for a VM: give one with --name", done.VM)
	}
	d, err := cr.importedDefinition(in.Header, done.VM)
	if err != nil {
		return done, err
	}
	plan, err := cr.planImport(ctx, s, q, &done, d, in.Header) // before the data, to refuse early
	if err != nil {
		return done, err
	}
	if err := cr.checkImportRoom(ctx, in.Header, plan, done); err != nil {
		return done, err
	}
	if err := cr.transfer.StoreImport(ctx, in, d, &done); err != nil {
		return done, err
	}
	if err := cr.scheduler.Unschedule(ctx, done.VM, done.Snapshot); err != nil {
		return done, err
	}
	cr.records.RecordRequest(ctx, c, done.VM, 0, "import the snapshot %s", done.Snapshot)
	if plan == nil {
		return done, cr.catalog.Adopt(ctx, done.VM, done.Snapshot)
	}
	if err := cr.createImported(ctx, *plan, done); err != nil {
		return done, fmt.Errorf("the snapshot %s is stored, but %s was not created: %w", done.Snapshot, done.VM, err)
	}
	text := plan.vm.Spec.Text()
	done.Created, done.Network, done.MoreNetworks = true, text.Network, text.MoreNetworks
	return done, nil
}

// checkImportRoom fails if the snapshot and the replicated disks of a new VM would not fit.
func (cr *Creator) checkImportRoom(ctx context.Context, h snapshot.Header, plan *importPlan, done client.Imported) error {
	if _, err := cr.catalog.FindSnapshot(ctx, done.VM, done.Snapshot); err == nil {
		return nil // the host that has the snapshot checks before it fills the disks
	}
	need := registry.Need{Snapshots: h.Data()}
	for _, slot := range cmp.Or(plan, &importPlan{}).slots {
		if plan.vm.Spec.Disks[slot].IsReplicated() {
			need.Disks += h.DiskData(slot)
		}
	}
	_, err := cr.room.Check(ctx, "", need)
	return err
}
