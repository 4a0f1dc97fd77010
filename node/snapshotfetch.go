// SPDX-License-Identifier: Apache-2.0

package node

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"time"

	"tandem/api"
	"tandem/host/snapshot"
	"tandem/registry"
)

// incomingDir holds what is being received, among the VMs' directories of snapshots so that it is
// on their file system. No VM can have this name, and replicas cannot write there.
const incomingDir = "@incoming"

// streamStallTime is how long a host waits for more of a stream.
const streamStallTime = 2 * time.Minute

// serveSnapshots adds what other daemons ask about copies of snapshots.
func (n *Node) serveSnapshots(mux *http.ServeMux) {
	const one = peerPath + "vms/{name}/snapshots/{snapshot}"
	mux.HandleFunc("GET "+peerPath+"snapshots", n.known(api.Answer(n.getInventory)))
	mux.HandleFunc("GET "+one+"/stream", n.known(n.getSnapshotStream))
	mux.HandleFunc("GET "+one+"/export", n.known(n.getExportHere))
	mux.HandleFunc("POST "+one+"/fetch", n.known(api.Answer(n.postFetch)))
}

// fetchSnapshot makes sure that this host has a whole snapshot, and fetches it from another host
// if it does not. It returns when the copy is verified and durable.
func (n *Node) fetchSnapshot(ctx context.Context, vm, name string) error {
	if err := n.fetchLeaving(ctx, snapshotID{vm, name}, snapshot.SmallReserve); err != nil {
		return fmt.Errorf("copy the snapshot %s to %s: %w", name, n.set.Name, err)
	}
	return nil
}

// restoreHost chooses the host that restores a snapshot. For a VM with replicated disks that is one
// with current copies, because disks that the snapshot lacks must be current too. It fetches the
// snapshot first if necessary.
func (n *Node) restoreHost(ctx context.Context, s *registry.Snapshot, v registry.VM, at SnapshotInfo) string {
	current := currentHosts(s, v)
	if i := slices.IndexFunc(current, func(host string) bool { return slices.Contains(at.Hosts, host) }); i >= 0 {
		return current[i]
	}
	if slices.Contains(current, n.set.Name) && n.fetchSnapshot(ctx, v.Name, at.Name) == nil {
		return n.set.Name
	}
	for _, peer := range n.peersUp(s) {
		if slices.Contains(current, peer.Name) && n.askToFetch(ctx, peer, snapshotID{v.Name, at.Name}) == nil {
			return peer.Name
		}
	}
	return at.Host
}

// askToFetch has another host fetch a snapshot, and waits for that however long it takes. The
// other host gives up if the transfer stalls.
func (n *Node) askToFetch(ctx context.Context, peer registry.Node, id snapshotID) error {
	by := n.peerClient(peer, 0)
	defer by.CloseIdleConnections()
	return n.askPeer(ctx, by, peer, "POST", snapshotPath(id.vm, id.name)+"/fetch", nil, nil)
}

// postFetch makes the second copy of another host's snapshot.
func (n *Node) postFetch(r *http.Request) (any, error) {
	vm, name, err := snapshotIn(r)
	if err != nil {
		return nil, err
	}
	return struct{}{}, n.fetchLeaving(r.Context(), snapshotID{vm, name}, snapshot.LargeReserve)
}

// fetchLeaving is fetchSnapshot with the space that must stay free.
func (n *Node) fetchLeaving(ctx context.Context, id snapshotID, reserve snapshot.Reserve) error {
	// The fetch is registered before the marks are read: a later deletion then cancels it.
	ctx, end, err := n.snaps.beginFetch(ctx, id)
	if err != nil {
		return err
	}
	defer end()
	at, err := n.findSnapshot(ctx, id.vm, id.name)
	if err != nil || at.Host == n.set.Name {
		return err
	}
	_, s, err := n.look(ctx)
	if err != nil {
		return err
	}
	for _, host := range at.Hosts {
		peer, _ := s.Node(host)
		if err = n.fetchFrom(ctx, peer, id, reserve); err == nil {
			return nil
		}
	}
	return cmp.Or(context.Cause(ctx), err)
}

func (n *Node) fetchFrom(ctx context.Context, peer registry.Node, id snapshotID, reserve snapshot.Reserve) error {
	stream, err := n.openPeerStream(ctx, peer, snapshotPath(id.vm, id.name)+"/stream")
	if err != nil {
		return err
	}
	defer stream.Close()
	in, err := snapshot.OpenImport(stream)
	if err != nil {
		return err
	}
	if in.Header.VM != id.vm || in.Header.Snapshot != id.name {
		return fmt.Errorf("%s sent the wrong snapshot", peer.Name)
	}
	staging, err := n.stage()
	if err != nil {
		return err
	}
	defer os.RemoveAll(staging)
	if err := in.Unpack(staging, reserve, func(snapshot.File) bool { return true }); err != nil {
		return err
	}
	n.snaps.installing.Lock()
	defer n.snaps.installing.Unlock()
	if err := context.Cause(ctx); err != nil {
		return err
	}
	return n.installSnapshot(in, staging, id.vm)
}

// stage makes a directory for a snapshot that is being received. The caller removes it.
func (n *Node) stage() (string, error) {
	dir := filepath.Join(n.opt.State, snapshotsDir, incomingDir)
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return "", err
	}
	return os.MkdirTemp(dir, "")
}

// clearStaging removes what an earlier daemon was receiving when it ended.
func (n *Node) clearStaging() {
	if err := os.RemoveAll(filepath.Join(n.opt.State, snapshotsDir, incomingDir)); err != nil {
		n.opt.Log.Warn("could not remove incomplete snapshots", "err", err)
	}
}

// installSnapshot makes what was unpacked a snapshot of a VM. n.snaps.installing is held.
func (n *Node) installSnapshot(in *snapshot.Import, staging, vm string) error {
	files, err := os.ReadDir(staging)
	for _, f := range files { // The directory stays ours, so that no replica can put links into it.
		err = errors.Join(err, n.account.give(filepath.Join(staging, f.Name())))
	}
	if len(in.Header.Definition) > 0 {
		err = errors.Join(err, n.saveDefinition(snapshotID{vm, in.Header.Snapshot}, in.Header.Definition))
	}
	if err = errors.Join(err, n.shelve(vm)); err != nil {
		return err
	}
	return in.Install(staging, n.snapshotsOf(vm))
}

// getSnapshotStream sends this host's copy to a host that makes its own.
func (n *Node) getSnapshotStream(w http.ResponseWriter, r *http.Request) {
	vm, name, err := snapshotIn(r)
	if err != nil {
		api.Tell(w, err)
		return
	}
	id := snapshotID{vm, name}
	e, err := n.openExport(r.Context(), id, snapshot.PackedMemory)
	if err != nil {
		api.Tell(w, err)
		return
	}
	defer e.Close()
	to, _ := n.admitted(r.TLS)
	defer n.snaps.setSending(id, sending{})
	n.sendStream(w, e, func(p snapshot.Progress) { n.snaps.setSending(id, sending{to.Name, p}) })
}

// openExport opens this host's copy of a snapshot, with the definition of its VM.
func (n *Node) openExport(ctx context.Context, id snapshotID, memory snapshot.Memory) (*snapshot.Export, error) {
	e, err := snapshot.OpenExport(ctx, n.snapshotsOf(id.vm), id.name, memory)
	if errors.Is(err, snapshot.ErrMissing) {
		return nil, missing("snapshot "+id.name+" of", id.vm)
	}
	if err != nil {
		return nil, err
	}
	n.recordDefinition(n.newest(), id)
	e.Header.VM = id.vm
	e.Header.Definition, _ = os.ReadFile(n.definitionPath(id.vm, id.name)) // there is none if the VM was deleted long ago
	return e, nil
}

// sendStream answers with a stream. A failure aborts the answer, so that it can't pass for complete.
func (n *Node) sendStream(w http.ResponseWriter, e *snapshot.Export, progress func(snapshot.Progress)) {
	w.Header().Set("Content-Type", streamType)
	if err := e.Write(w, progress); err != nil {
		n.opt.Log.Warn("a snapshot was not sent completely", "vm", e.Header.VM, "snapshot", e.Header.Snapshot, "err", err)
		panic(http.ErrAbortHandler)
	}
}

const streamType = "application/octet-stream"

// openPeerStream asks another daemon for a stream of any length.
func (n *Node) openPeerStream(ctx context.Context, peer registry.Node, path string) (io.ReadCloser, error) {
	req, err := http.NewRequestWithContext(ctx, "GET", "https://"+peer.Join+peerPath+path, nil)
	if err != nil {
		return nil, err
	}
	req.Close = true
	resp, err := n.peerClient(peer, 0).Do(req)
	if err != nil {
		return nil, err
	}
	if resp.StatusCode == http.StatusOK {
		return watched{resp.Body, peer.Name}, nil
	}
	defer resp.Body.Close()
	if resp.StatusCode == http.StatusNotFound && !slices.Contains(resp.Header["Content-Type"], "application/json") {
		return nil, refuse("%s has the snapshot, but its tandem is too old to send it: upgrade %s first", peer.Name, peer.Name)
	}
	return nil, api.Problem(resp)
}

// watched is a stream from another host that fails if the host sends nothing for streamStallTime.
type watched struct {
	io.ReadCloser
	host string
}

func (w watched) Read(b []byte) (int, error) {
	timer := time.AfterFunc(streamStallTime, func() { w.Close() })
	n, err := w.ReadCloser.Read(b)
	if !timer.Stop() {
		return n, fmt.Errorf("%s has sent nothing for %v", w.host, streamStallTime)
	}
	return n, err
}
