// SPDX-License-Identifier: Apache-2.0

package node

import (
	"context"
	"net/http"
	"net/url"
	"os"
	"path/filepath"
	"slices"

	"tandem/api"
	"tandem/etcd"
	"tandem/host/site"
	"tandem/host/snapshot"
	"tandem/registry"
)

// postFetchDisks copies idle disks from another host. Nothing writes to a VM's disks without a new
// epoch, so the copy is current if the VM's claim is still the same when the copy is complete.
func (n *Node) postFetchDisks(r *http.Request) (any, error) {
	ctx := r.Context()
	set, _, s, v, err := askedOf[diskSet](n, r)
	if err != nil {
		return nil, refuse("%v", err) // "not found" would stand for an older daemon
	}
	disks, hosts := set.idle(s, v)
	if slices.Contains(hosts, n.set.Name) {
		return struct{}{}, nil
	}
	if len(disks) == 0 {
		return nil, errDisksChanged
	}
	staging, err := os.MkdirTemp(filepath.Join(n.opt.State, disksDir), fillingPrefix)
	if err != nil {
		return nil, err
	}
	defer os.RemoveAll(staging)
	from, _ := s.Node(set.From)
	if err := n.receiveDisks(ctx, from, v.Name, disks, staging); err != nil {
		return nil, refuse("%v", err)
	}
	if err := n.installDisks(ctx, s, v, set, staging); err != nil {
		return nil, err
	}
	n.awaitReport(ctx, v.Name)
	return struct{}{}, nil
}

var errDisksChanged = refuse("the VM was started or changed meanwhile")

func (n *Node) receiveDisks(ctx context.Context, from registry.Node, vm string, disks []string, staging string) error {
	stream, err := n.openPeerStream(ctx, from, "vms/"+url.PathEscape(vm)+"/disks?"+url.Values{"disk": disks}.Encode())
	if err != nil {
		return err
	}
	defer stream.Close()
	in, err := snapshot.OpenImport(stream)
	if err == nil {
		err = in.Unpack(staging, snapshot.SmallReserve, func(snapshot.File) bool { return true })
	}
	for i := 0; i < len(disks) && err == nil; i++ {
		err = n.account.giveOne(snapshot.UnpackedDisk(staging, i))
	}
	return err
}

// installDisks makes the received files this host's current copies, unless the disks may have
// changed since the view before. No replica starts on this host meanwhile.
func (n *Node) installDisks(ctx context.Context, before *registry.Snapshot, was registry.VM, set diskSet, staging string) error {
	n.starting.Lock()
	defer n.starting.Unlock()
	c, s, err := n.look(ctx)
	if err != nil {
		return err
	}
	v, _ := s.VM(was.Name)
	disks, _ := set.idle(s, v)
	attached, dir := set.Detached == "", n.diskDir(was.Name)
	if len(disks) == 0 || !v.Made.Equal(was.Made) || v.Revision != was.Revision || attached && (s.Claims[v.Name] != before.Claims[v.Name] || n.hasReplica(v.Name)) {
		return errDisksChanged
	}
	err = n.makeDiskDir(v.Name)
	if err == nil && attached {
		err = dir.MarkIncomplete(v.Name)
	}
	for i := 0; i < len(disks) && err == nil; i++ {
		err = dir.Install(snapshot.UnpackedDisk(staging, i), disks[i])
	}
	switch {
	case err != nil:
		return err
	case attached:
		return n.markCurrent(v.Name, diskClaim(s.Claims[v.Name]))
	}
	d := &v.Detached[slices.IndexFunc(v.Detached, func(d registry.DetachedDisk) bool { return d.Disk == set.Detached })]
	if !slices.Contains(d.Hosts, n.set.Name) {
		d.Hosts = append(d.Hosts, n.set.Name)
	}
	return c.SaveVM(ctx, s, v)
}

func (n *Node) hasReplica(vm string) bool {
	n.mu.Lock()
	defer n.mu.Unlock()
	p := n.procs[vm]
	return p != nil && p.alive
}

// getDiskStream sends this host's copies of some replicated disks. It takes no lock on the files,
// so that the VM can start meanwhile; the receiver then drops what it has.
func (n *Node) getDiskStream(w http.ResponseWriter, r *http.Request) {
	vm, paths := r.PathValue("name"), r.URL.Query()["disk"]
	for i, disk := range paths {
		if !etcd.ValidName(vm) || !site.IsReplicated(disk) {
			api.Tell(w, refuse("%.64q is not a replicated disk of a VM", disk))
			return
		}
		paths[i] = n.diskDir(vm).Resolve(disk)
	}
	e, err := snapshot.ExportDisks(paths)
	if err != nil {
		api.Tell(w, err)
		return
	}
	defer e.Close()
	e.Header.VM = vm
	n.sendStream(w, e, func(snapshot.Progress) {})
}
