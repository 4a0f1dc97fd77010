// SPDX-License-Identifier: Apache-2.0

package node

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"time"

	"tandem/api"
	"tandem/etcd"
	"tandem/host/snapshot"
	"tandem/registry"
)

// ImportRequest says what to make of an exported snapshot. It is sent as the query of the URL.
type ImportRequest struct {
	Name     string          // of the VM; default: as in the stream
	Disks    []registry.Disk // to be made for a new VM, in order; default: replicated disks
	Networks []string        // of the cards of a new VM; default: as in the stream
	FT       *bool           // of a new VM; default: as in the stream
	Start    bool            // a new VM, once its disks are filled
}

func (q ImportRequest) query() url.Values {
	v := url.Values{"network": q.Networks}
	for _, disk := range q.Disks {
		v.Add("disk", string(disk))
	}
	if q.Name != "" {
		v.Set("name", q.Name)
	}
	if q.FT != nil {
		v.Set("ft", map[bool]string{true: "yes", false: "no"}[*q.FT])
	}
	if q.Start {
		v.Set("start", "yes")
	}
	return v
}

func importRequestOf(v url.Values) (q ImportRequest, err error) {
	for key := range v {
		switch value := v.Get(key); {
		case !slices.Contains([]string{"name", "disk", "network", "ft", "start"}, key):
			return q, refuse("an import has no parameter %.40q: /v1/openapi.yaml lists the valid ones", key)
		case (key == "ft" || key == "start") && value != "yes" && value != "no":
			return q, refuse("%s=%.20q: choose yes or no", key, value)
		}
	}
	q = ImportRequest{Name: v.Get("name"), Disks: registry.Disks(v["disk"]), Start: v.Get("start") == "yes"}
	if v.Get("network") != "" {
		q.Networks = v["network"]
	}
	if ft := v.Get("ft") == "yes"; v.Has("ft") {
		q.FT = &ft
	}
	return q, nil
}

// forNewVM reports whether the request makes sense only if a VM is created.
func (q ImportRequest) forNewVM() bool {
	return len(q.Disks) > 0 || len(q.Networks) > 0 || q.FT != nil || q.Start
}

// Imported is what came of an import.
type Imported struct {
	VM       string   `json:"vm"`
	Snapshot string   `json:"snapshot"`
	Host     string   `json:"host"`               // that has the snapshot
	Existed  bool     `json:"existed,omitempty"`  // the cluster had the snapshot already, and kept its own
	Created  bool     `json:"created,omitempty"`  // the VM; its disks are being filled
	Network  string   `json:"network,omitempty"`  // of the VM that was created
	Warnings []string `json:"warnings,omitempty"` // for people

	MoreNetworks []string `json:"more_networks,omitempty"` // of the created VM's cards after the first
}

// postImport stores the snapshot in a request's body, and creates its VM unless that exists.
func (n *Node) postImport(w http.ResponseWriter, r *http.Request) {
	done, err := n.importSnapshot(r, patientBody{r.Body, http.NewResponseController(w)})
	switch {
	case errors.Is(err, snapshot.ErrStream):
		api.Tell(w, api.Fail(http.StatusBadRequest, err))
	case errors.Is(err, syscall.ENOSPC):
		api.Tell(w, api.Failf(http.StatusInsufficientStorage, "the snapshot does not fit on %s: %w", n.set.Name, err))
	case err != nil:
		api.Tell(w, err)
	default:
		w.Header().Set("Content-Type", "application/json")
		_ = json.NewEncoder(w).Encode(done) // the client may be gone
	}
}

// patientBody is a request's body of any length, whose sender may pause for bodyPause.
type patientBody struct {
	io.Reader
	conn *http.ResponseController
}

// bodyPause is generous, because a backup program may fetch the stream from slow storage.
const bodyPause = 15 * time.Minute

func (b patientBody) Read(p []byte) (int, error) {
	_ = b.conn.SetReadDeadline(time.Now().Add(bodyPause))
	defer func() { _ = b.conn.SetReadDeadline(time.Time{}) }()
	return b.Reader.Read(p)
}

func (n *Node) importSnapshot(r *http.Request, body io.Reader) (done Imported, err error) {
	ctx := r.Context()
	q, err := importRequestOf(r.URL.Query())
	if err != nil {
		return done, err
	}
	c, s, err := n.look(ctx)
	if err != nil {
		return done, err
	}
	if n.set.Witness {
		return done, refuse("%s is a witness and stores no snapshots: import on a host that runs VMs", n.set.Name)
	}
	in, err := snapshot.OpenImport(body)
	if err != nil {
		return done, err
	}
	done = Imported{VM: cmp.Or(q.Name, in.Header.VM), Snapshot: in.Header.Snapshot, Host: n.set.Name}
	if !etcd.ValidName(done.VM) {
		return done, refuse("%.80q is not a valid name for a VM: give one with --name", done.VM)
	}
	d, err := n.importedDefinition(in.Header)
	if err != nil {
		return done, err
	}
	if d != nil && done.VM != in.Header.VM { // Under another name it is another machine.
		d.Spec.UUID = ""
	}
	plan, err := n.planImport(ctx, s, q, &done, d, in.Header.Disks()) // before the data, to refuse early
	if err != nil {
		return done, err
	}
	if err := n.checkImportRoom(ctx, in.Header, plan, done); err != nil {
		return done, err
	}
	if err := n.storeImport(ctx, in, d, &done); err != nil {
		return done, err
	}
	if err := n.unschedule(ctx, done.VM, done.Snapshot); err != nil {
		return done, err
	}
	n.asked(r, c, done.VM, 0, "import the snapshot %s", done.Snapshot)
	if plan == nil {
		return done, nil
	}
	if err := n.createImported(r, *plan, done); err != nil {
		return done, fmt.Errorf("the snapshot %s is stored, but %s was not created: %w", done.Snapshot, done.VM, err)
	}
	done.Created, done.Network, done.MoreNetworks = true, plan.vm.Spec.Network, plan.vm.Spec.MoreNetworks
	return done, nil
}

// checkImportRoom fails if the replicated disks of a new VM would not fit beside its snapshot.
func (n *Node) checkImportRoom(ctx context.Context, h snapshot.Header, plan *importPlan, done Imported) error {
	if _, err := n.findSnapshot(ctx, done.VM, done.Snapshot); plan == nil || err == nil {
		return nil // the host that has the snapshot checks before it fills the disks
	}
	var need uint64
	for _, slot := range plan.slots {
		if isReplicated(plan.vm.Spec.Disks[slot]) {
			need += h.DiskData(slot)
		}
	}
	if need == 0 {
		return nil
	}
	disks := filepath.Join(n.opt.State, disksDir)
	if snapshot.SameFileSystem(disks, filepath.Join(n.opt.State, snapshotsDir)) {
		need += h.Data()
	}
	return snapshot.CheckRoom(disks, need, snapshot.SmallReserve)
}

// storeImport reads the rest of a stream. It keeps the boot files, and the snapshot unless the
// cluster has that already.
func (n *Node) storeImport(ctx context.Context, in *snapshot.Import, d *definition, done *Imported) error {
	switch at, err := n.findSnapshot(ctx, done.VM, done.Snapshot); {
	case err == nil:
		done.Existed, done.Host = true, at.Host
	case !Missing(err):
		return err
	}
	staging, err := n.stage()
	if err != nil {
		return err
	}
	defer os.RemoveAll(staging)
	wanted := func(f snapshot.File) bool { return !done.Existed || strings.HasPrefix(f.Name, snapshot.BootPrefix) }
	if err := in.Unpack(staging, snapshot.SmallReserve, wanted); err != nil {
		return err
	}
	in.Header.Definition = nil // Only what was checked is stored.
	if d != nil {
		if err := n.importBootFiles(*d.Spec.Pins, staging); err != nil {
			return err
		}
		if in.Header.Definition, err = json.Marshal(d); err != nil {
			return err
		}
	}
	if done.Existed {
		return nil
	}
	c, err := n.connected()
	if err != nil {
		return err
	}
	n.snaps.installing.Lock()
	defer n.snaps.installing.Unlock()
	// The snapshot may have been deleted here earlier, and is wanted again.
	if err := c.DropSnapshotMark(ctx, registry.SnapshotMark{VM: done.VM, Snapshot: done.Snapshot}); err != nil {
		return err
	}
	return n.installSnapshot(in, staging, done.VM)
}

// importBootFiles copies the pinned files from an unpacked stream to the boot cache, which checks
// their hashes. Each must be in the stream: it may not borrow the files of other VMs.
func (n *Node) importBootFiles(pins registry.Pins, staging string) error {
	keep := func(sum string) error {
		f, err := os.Open(filepath.Join(staging, snapshot.BootPrefix+sum))
		if err != nil {
			return fmt.Errorf("the boot file %.12s is missing", sum)
		}
		defer f.Close()
		return n.cacheFile(sum, func(put func(io.Reader) error) error { return put(f) })
	}
	var err error
	if pins.Image != "" { // first, as it lists others
		err = keep(pins.Image)
	}
	var sums []string
	if err == nil {
		sums, err = n.pinnedFiles(pins)
	}
	for i := 0; err == nil && i < len(sums); i++ {
		err = keep(sums[i])
	}
	if err != nil {
		return fmt.Errorf("%w has no usable boot files: %w; export it again", snapshot.ErrStream, err)
	}
	return nil
}
