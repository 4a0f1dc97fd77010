// SPDX-License-Identifier: Apache-2.0

package snapshots

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"

	"tandem/client"
	"tandem/internal/cluster/api"
	"tandem/internal/cluster/node/bootfiles"
	"tandem/internal/cluster/node/local"
	"tandem/internal/cluster/node/peers"
	"tandem/internal/cluster/node/records"
	"tandem/internal/cluster/node/tasks"
	"tandem/internal/cluster/registry"
	"tandem/internal/host/snapshot"
)

// Transfer moves snapshots between hosts, and into and out of the cluster.
type Transfer struct {
	local   *local.Host
	records *records.Records
	peers   *peers.Peers
	cache   *bootfiles.Cache
	finder  *bootfiles.Finder
	catalog *Catalog
	tasks   *tasks.Runner
}

// NewTransfer connects a Transfer to the parts that it uses.
func NewTransfer(lh *local.Host, rc *records.Records, ps *peers.Peers, cache *bootfiles.Cache, finder *bootfiles.Finder, catalog *Catalog, rn *tasks.Runner) *Transfer {
	tf := &Transfer{local: lh, records: rc, peers: ps, cache: cache, finder: finder, catalog: catalog, tasks: rn}
	rn.Register(client.TaskSnapshotCopy, tasks.Kind{Role: client.Operate, New: func() tasks.Work { return &copying{transfer: tf} }})
	return tf
}

// incomingDir holds snapshots that are being received. It is next to the VMs' snapshot directories, so that it is on the same
// file system. No VM can have this name, and replicas cannot write there.
const incomingDir = "@incoming"

// FetchSnapshot makes sure that this host has a whole snapshot, and fetches it from another host
// if it does not. It returns when the copy is verified and durable.
func (tf *Transfer) FetchSnapshot(ctx context.Context, vm, name string) error {
	if err := tf.fetchWithReserve(ctx, snapshotID{vm, name}, snapshot.SmallReserve); err != nil {
		return fmt.Errorf("copy the snapshot %s to %s: %w", name, tf.records.Self(), err)
	}
	return nil
}

// AskToFetch has another host fetch a snapshot, and waits for that however long it takes. The
// other host gives up if the transfer stalls.
func (tf *Transfer) AskToFetch(ctx context.Context, peer client.Node, vm, name string) error {
	return tf.peers.AskPeer(ctx, peer, 0, "POST", client.SnapshotPath(vm, name)+"/fetch", nil, nil)
}

// FetchForPeer makes the second copy of another host's snapshot.
func (tf *Transfer) FetchForPeer(ctx context.Context, vm, name string) (struct{}, error) {
	if err := checkNames(vm, name); err != nil {
		return struct{}{}, err
	}
	return struct{}{}, tf.fetchWithReserve(ctx, snapshotID{vm, name}, snapshot.LargeReserve)
}

// copying is the work of a task that gives its host a copy of a snapshot.
type copying struct {
	transfer *Transfer

	VM      string           `json:"vm"`
	Name    string           `json:"name"`
	Reserve snapshot.Reserve `json:"reserve"`
}

// fetchWithReserve is like FetchSnapshot, but leaves the given reserve of space free.
func (tf *Transfer) fetchWithReserve(ctx context.Context, id snapshotID, reserve snapshot.Reserve) error {
	self := tf.records.Self()
	at, err := tf.catalog.FindSnapshot(ctx, id.vm, id.name)
	if err != nil || at.Host == self {
		return err
	}
	if err := snapshot.CheckRoom(filepath.Join(tf.local.State, local.SnapshotsDir), uint64(at.Bytes), reserve); err != nil {
		return err
	}
	err = tf.tasks.Do(ctx, tasks.Request{Kind: client.TaskSnapshotCopy, VM: id.vm, Text: fmt.Sprintf("copy the snapshot %s of %s to %s", id.name, id.vm, self),
		Work: &copying{tf, id.vm, id.name, reserve},
		Accept: func(ctx context.Context, r *tasks.Run) error {
			return r.Reserve(ctx, registry.Need{Host: self, Snapshots: uint64(at.Bytes)})
		}})
	if err != nil {
		_, deleted := tf.catalog.FindSnapshot(ctx, id.vm, id.name)
		return cmp.Or(deleted, err)
	}
	return nil
}

func (w *copying) Phases() []tasks.Phase {
	return []tasks.Phase{{Name: "copy", Doing: "copying the snapshot", Do: w.fetch}}
}

// Undo has nothing to do, because an incomplete copy is in the task's directory.
func (w *copying) Undo(context.Context, *tasks.Run) error { return nil }

func (w *copying) fetch(ctx context.Context, r *tasks.Run) error {
	tf, id := w.transfer, snapshotID{w.VM, w.Name}
	// The fetch is registered before the marks are read: a later deletion then cancels it.
	ctx, end, err := tf.catalog.snaps.beginFetch(ctx, id)
	if err != nil {
		return err
	}
	defer end()
	at, err := tf.catalog.FindSnapshot(ctx, id.vm, id.name)
	if err != nil || at.Host == tf.records.Self() {
		return err
	}
	_, s, err := tf.records.Load(ctx)
	if err != nil {
		return err
	}
	for _, host := range at.Hosts {
		peer, _ := s.Node(host)
		var staging string
		if staging, err = r.EmptyDir(local.SnapshotsDir); err != nil {
			return err
		}
		open := func(stream io.Reader) (*snapshot.Import, error) { return OpenWithProgress(stream, r) }
		if err = tf.fetchFrom(ctx, peer, id, staging, w.Reserve, open); err == nil {
			return nil
		}
	}
	return cmp.Or(context.Cause(ctx), err)
}

// fetchFrom receives another host's copy in an empty directory, and makes it this host's.
func (tf *Transfer) fetchFrom(ctx context.Context, peer client.Node, id snapshotID, staging string, reserve snapshot.Reserve,
	open func(io.Reader) (*snapshot.Import, error)) error {
	stream, err := tf.peers.OpenPeerStream(ctx, peer, client.SnapshotPath(id.vm, id.name)+"/stream")
	if err != nil {
		return err
	}
	defer stream.Close()
	in, err := open(stream)
	if err != nil {
		return err
	}
	if in.Header.VM != id.vm || in.Header.Snapshot != id.name {
		return fmt.Errorf("%s sent the wrong snapshot", peer.Name)
	}
	if err := in.Unpack(staging, reserve, func(snapshot.File) bool { return true }); err != nil {
		return err
	}
	if snapshot.Contradicts(staging, tf.pathOf(id)) {
		return errors.New("its disks do not match this host's checksums either")
	}
	tf.catalog.snaps.installing.Lock()
	defer tf.catalog.snaps.installing.Unlock()
	if err := context.Cause(ctx); err != nil {
		return err
	}
	return tf.installSnapshot(in, staging, id.vm)
}

// Stage makes a directory for a snapshot that is being received. The caller removes it.
func (tf *Transfer) Stage() (string, error) {
	dir := filepath.Join(tf.local.State, local.SnapshotsDir, incomingDir)
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return "", err
	}
	return os.MkdirTemp(dir, "")
}

// ClearStaging removes what an earlier daemon was receiving when it ended.
func (tf *Transfer) ClearStaging() {
	if err := os.RemoveAll(filepath.Join(tf.local.State, local.SnapshotsDir, incomingDir)); err != nil {
		tf.local.Log.Warn("could not remove incomplete snapshots", "err", err)
	}
}

// installSnapshot turns the unpacked files into a snapshot of a VM. The caller holds snapshotState.installing.
func (tf *Transfer) installSnapshot(in *snapshot.Import, staging, vm string) error {
	files, err := os.ReadDir(staging)
	for _, f := range files { // The directory stays ours, so that no replica can put links into it.
		err = errors.Join(err, tf.local.Account.OwnerOf(tf.local.SnapshotsOf(vm)).Give(filepath.Join(staging, f.Name())))
	}
	if len(in.Header.Definition) > 0 {
		err = errors.Join(err, tf.catalog.saveDefinition(snapshotID{vm, in.Header.Snapshot}, in.Header.Definition))
	}
	if err = errors.Join(err, tf.local.MakeSnapshotDir(vm)); err != nil {
		return err
	}
	return in.Install(staging, tf.local.SnapshotsOf(vm))
}

// ServeSnapshotStream sends this host's copy to a host that makes its own.
func (tf *Transfer) ServeSnapshotStream(w http.ResponseWriter, r *http.Request) {
	vm, name := r.PathValue("name"), r.PathValue("snapshot")
	if err := checkNames(vm, name); err != nil {
		api.Tell(w, err)
		return
	}
	id := snapshotID{vm, name}
	if tf.catalog.snaps.trouble(id) != "" { // A stream that breaks off can't say why, so the next try looks for damage first.
		if err := snapshot.Verify(r.Context(), tf.pathOf(id), true); errors.Is(err, snapshot.ErrDamaged) {
			api.Tell(w, api.Refuse("on %s %w", tf.records.Self(), err))
			return
		}
	}
	e, err := tf.openExport(r.Context(), id, snapshot.PackedMemory)
	if err != nil {
		api.Tell(w, err)
		return
	}
	defer e.Close()
	tf.SendStream(w, e)
}

// openExport opens this host's copy of a snapshot, with the definition of its VM.
func (tf *Transfer) openExport(ctx context.Context, id snapshotID, memory snapshot.Memory) (*snapshot.Export, error) {
	e, err := snapshot.OpenExport(ctx, tf.local.SnapshotsOf(id.vm), id.name, memory)
	if errors.Is(err, snapshot.ErrMissing) {
		return nil, api.NotFound("snapshot", id.name+" of "+id.vm)
	}
	if err != nil {
		return nil, err
	}
	tf.catalog.recordDefinition(tf.records.Newest(), id)
	e.Header.VM = id.vm
	e.Header.Definition, _ = os.ReadFile(tf.catalog.definitionPath(id.vm, id.name)) // there is none if the VM was deleted long ago
	return e, nil
}

// SendStream answers with a stream. A failure aborts the answer, so that it can't pass for complete.
func (tf *Transfer) SendStream(w http.ResponseWriter, e *snapshot.Export) {
	w.Header().Set("Content-Type", streamType)
	if err := e.Write(w, func(client.Progress) {}); err != nil {
		tf.local.Log.Warn("a snapshot was not sent completely", "vm", e.Header.VM, "snapshot", e.Header.Snapshot, "err", err)
		panic(http.ErrAbortHandler)
	}
}

const streamType = "application/octet-stream"
