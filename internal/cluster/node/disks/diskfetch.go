// SPDX-License-Identifier: Apache-2.0

package disks

import (
	"cmp"
	"context"
	"fmt"
	"net/http"
	"net/url"
	"slices"

	"tandem/client"
	"tandem/internal/cluster/api"
	"tandem/internal/cluster/etcd"
	"tandem/internal/cluster/node/local"
	"tandem/internal/cluster/node/snapshots"
	"tandem/internal/cluster/node/tasks"
	"tandem/internal/cluster/registry"
	"tandem/internal/host/snapshot"
	"tandem/internal/host/volume"
	"tandem/internal/services/filedisk"
)

// FetchDisks copies idle disks from another host, and returns when the task for that has ended.
func (sg *Storage) FetchDisks(ctx context.Context, name string, set diskSet) (struct{}, error) {
	_, s, v, err := sg.records.LoadVM(ctx, name)
	if err != nil {
		return struct{}{}, err
	}
	disks, _ := set.idle(s, v)
	need := registry.Need{Host: sg.records.Self(), Disks: s.Storage[set.From].VMs[name].Used(disks)}
	return struct{}{}, sg.tasks.Do(ctx, tasks.Request{Kind: client.TaskDiskCopy, VM: name, Made: v.Made, Work: &diskCopying{sg, name, set},
		Text:   fmt.Sprintf("copy %s of %s from %s to %s", cmp.Or(set.Detached, "the disks"), name, set.From, need.Host),
		Accept: func(ctx context.Context, r *tasks.Run) error { return r.Reserve(ctx, need) }})
}

// diskCopying is the work of the task that FetchDisks starts.
//
// The rule: a fetched copy is installed only if the VM's claim and revision are the same as before the transfer. That is enough
// because nothing writes to a VM's attached disks without claiming a new epoch, and a detached disk can be written only after
// an attachment, which changes the revision. If another host claims an epoch after the check, the mark that we write names the
// old claim, so our copy is stale.
type diskCopying struct {
	storage *Storage

	VM  string  `json:"vm"`
	Set diskSet `json:"set"`
}

func (w *diskCopying) Phases() []tasks.Phase {
	return []tasks.Phase{{Name: "copy", Doing: "copying the disks", Do: w.fetch}}
}

// Undo has nothing to do, because an incomplete copy is in the task's directory.
func (w *diskCopying) Undo(context.Context, *tasks.Run) error { return nil }

func (w *diskCopying) fetch(ctx context.Context, r *tasks.Run) error {
	sg := w.storage
	_, s, v, err := sg.records.LoadVM(ctx, w.VM)
	if err != nil {
		return err
	}
	disks, hosts := w.Set.idle(s, v)
	if slices.Contains(hosts, sg.records.Self()) {
		return nil
	}
	if len(disks) == 0 {
		return errDisksChanged
	}
	staging, err := r.EmptyDir(local.DisksDir)
	if err != nil {
		return err
	}
	from, _ := s.Node(w.Set.From)
	if err := sg.receiveDisks(ctx, r, from, v.Name, disks, staging); err != nil {
		return err
	}
	sg.table.Exclusively(func() { err = sg.installDisks(ctx, s, v, w.Set, staging) })
	if err == nil {
		sg.awaitReport(ctx, v.Name)
	}
	return err
}

var errDisksChanged = api.Refuse("the VM was started or changed meanwhile")

func (sg *Storage) receiveDisks(ctx context.Context, r *tasks.Run, from client.Node, vm string, disks []string, staging string) error {
	stream, err := sg.peers.OpenPeerStream(ctx, from, "vms/"+url.PathEscape(vm)+"/disks?"+url.Values{"disk": disks}.Encode())
	if err != nil {
		return err
	}
	defer stream.Close()
	in, err := snapshots.OpenWithProgress(stream, r)
	if err == nil {
		err = in.Unpack(staging, snapshot.SmallReserve, func(snapshot.File) bool { return true })
	}
	for i := 0; i < len(disks) && err == nil; i++ {
		file := snapshot.UnpackedDisk(staging, i)
		err = cmp.Or(filedisk.AddSums(file), sg.local.Account.GiveOne(file))
	}
	return err
}

// installDisks makes the received files this host's current copies, unless the disks may have changed since the transfer began.
// before and was are the records and the VM at that time. The caller keeps replicas from starting meanwhile.
func (sg *Storage) installDisks(ctx context.Context, before *registry.Snapshot, was registry.VM, set diskSet, staging string) error {
	c, s, err := sg.records.Load(ctx)
	if err != nil {
		return err
	}
	v, _ := s.VM(was.Name)
	disks, _ := set.idle(s, v)
	attached, dir := set.Detached == "", sg.local.DiskDir(was.Name)
	vmChanged := !v.Is(was) || v.Revision != was.Revision
	mayBeWritten := attached && (s.Claims[v.Name] != before.Claims[v.Name] || sg.table.HasReplica(v.Name))
	if len(disks) == 0 || vmChanged || mayBeWritten {
		return errDisksChanged
	}
	if attached && s.MayBeNewer(v, sg.records.Self()) {
		return api.Refuse("the copy on %s may be newer, and has not been set aside yet", sg.records.Self())
	}
	err = sg.local.MakeDiskDir(v.Name)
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
		return sg.markCurrent(v.Name, diskClaim(s.Claims[v.Name]))
	}
	d := &v.Detached[slices.IndexFunc(v.Detached, func(d client.DetachedDisk) bool { return d.Disk == set.Detached })]
	if !slices.Contains(d.Hosts, sg.records.Self()) {
		d.Hosts = append(d.Hosts, sg.records.Self())
	}
	return c.SaveVM(ctx, s, v)
}

// ServeDiskStream sends this host's copies of some replicated disks. It takes no lock on the files, so the VM can start
// during the transfer. The receiver then discards what it has received.
func (sg *Storage) ServeDiskStream(w http.ResponseWriter, r *http.Request) {
	vm, paths := r.PathValue("name"), r.URL.Query()["disk"]
	for i, disk := range paths {
		if _, valid := volume.ReplicatedAt(disk); !etcd.ValidName(vm) || !valid {
			api.Tell(w, api.Refuse("%.64q is not a replicated disk of a VM", disk))
			return
		}
		paths[i] = sg.local.DiskDir(vm).Resolve(disk)
	}
	e, err := snapshot.ExportDisks(paths)
	if err != nil {
		api.Tell(w, err)
		return
	}
	defer e.Close()
	e.Header.VM = vm
	sg.transfer.SendStream(w, e)
}
