// SPDX-License-Identifier: Apache-2.0

// Package snapshots takes, lists, copies, exports and deletes the snapshots of a cluster's VMs.
//
// # Why are deleted snapshots recorded in etcd, but not existing ones?
//
// The files on the hosts say which snapshots exist. So files from older releases or copied in by hand need no record,
// and losing etcd loses no snapshot. Only a deletion leaves no trace in the files, and a host that was down would copy
// the snapshot back. The deletion's record stays until every host has confirmed it. Each host also publishes a list of
// its snapshots, but only so that cluster remove can say what a host that is down would take with it.
//
// # Who makes a snapshot's second copy?
//
// The host that has the snapshot asks another to fetch it. Because one host decides, two hosts never both make the
// copy. Because the receiver pulls, it can refuse for lack of space before any data moves. A silent host's copy still
// counts for five minutes, or every reboot would create third copies. Extra copies are never trimmed, because that
// could delete the last one.
package snapshots

import (
	"cmp"
	"context"
	"errors"
	"net/url"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"tandem/client"
	"tandem/internal/cluster/api"
	"tandem/internal/cluster/etcd"
	"tandem/internal/cluster/node/local"
	"tandem/internal/cluster/node/peers"
	"tandem/internal/cluster/node/processes"
	"tandem/internal/cluster/node/records"
	"tandem/internal/cluster/node/relay"
	"tandem/internal/cluster/registry"
	"tandem/internal/host/snapshot"
)

// A snapshot is usually taken on the host of the VM's backup, and is then copied to a second host (copy.go). Snapshots stay when
// the VM is deleted.

// Catalog lists, takes and deletes snapshots.
type Catalog struct {
	local   *local.Host
	records *records.Records
	peers   *peers.Peers
	table   *processes.Table
	relay   *relay.Relay

	snaps snapshotState
}

// NewCatalog connects a Catalog to the parts that it uses.
func NewCatalog(lh *local.Host, rc *records.Records, ps *peers.Peers, table *processes.Table, rl *relay.Relay) *Catalog {
	return &Catalog{local: lh, records: rc, peers: ps, table: table, relay: rl}
}

func (ct *Catalog) allSnapshots(ctx context.Context, vm string) ([]client.SnapshotInfo, error) {
	list, _, err := ct.snapshotsOfAll(ctx, vm)
	return list, err
}

// snapshotsOfAll is like List, but also returns the hosts that did not answer, which may have more snapshots.
func (ct *Catalog) snapshotsOfAll(ctx context.Context, vm string) (list []client.SnapshotInfo, silent []client.Node, err error) {
	if !etcd.ValidName(vm) {
		return nil, nil, api.NotFound("VM", vm)
	}
	marks, err := ct.ReadMarks(ctx, vm)
	if err != nil {
		return nil, nil, err
	}
	all, err := ct.snapshotsHere(ctx, vm)
	if err != nil {
		return nil, nil, err
	}
	for _, a := range peers.AskEach[[]client.SnapshotInfo](ctx, ct.peers, marks.View, "vms/"+url.PathEscape(vm)+"/snapshots") {
		all = append(all, a.Value...)
		if a.Err != nil {
			silent = append(silent, a.Peer)
		}
	}
	list = []client.SnapshotInfo{}
	for _, s := range mergeCopies(all) {
		deleted, temporary := marks.Of(vm, s.Name)
		s.Temporary = temporary
		if !deleted {
			list = append(list, s)
		}
	}
	return list, silent, nil
}

// mergeCopies merges the hosts' reports into one entry for each snapshot, oldest first. The entry's Host is that of the first
// complete copy.
func mergeCopies(all []client.SnapshotInfo) (list []client.SnapshotInfo) {
	slices.SortStableFunc(all, func(a, b client.SnapshotInfo) int { return strings.Compare(a.Name, b.Name) })
	for _, s := range all {
		if len(list) == 0 || list[len(list)-1].Name != s.Name {
			list = append(list, s)
		}
		entry := &list[len(list)-1]
		if s.State != client.SnapshotWhole {
			continue
		}
		if entry.State != client.SnapshotWhole {
			*entry = s
		}
		entry.Hosts = append(entry.Hosts, s.Host)
		slices.Sort(entry.Hosts)
		if len(entry.Hosts) > 1 {
			entry.Progress, entry.CopyingTo, entry.CopyError = client.Progress{}, "", ""
		}
	}
	return list
}

// ListHere answers another host's List.
func (ct *Catalog) ListHere(ctx context.Context, name string) ([]client.SnapshotInfo, error) {
	return ct.snapshotsHere(ctx, name)
}

func (ct *Catalog) snapshotsHere(ctx context.Context, vm string) ([]client.SnapshotInfo, error) {
	if !etcd.ValidName(vm) {
		return nil, api.NotFound("VM", vm)
	}
	now := ct.snapshotUnderWay(vm) // This comes before listing the files, so that a snapshot that completes meanwhile is not missed.
	if _, runs := ct.table.ReplicaOf(vm); !runs {
		now = cmp.Or(ct.takenByTask(ctx, vm), now)
	}
	whole, err := snapshot.List(ct.local.SnapshotsOf(vm))
	if err != nil {
		return nil, err
	}
	if len(whole) > 0 {
		ctx, cancel := context.WithTimeout(ctx, peers.PeerTime/2)
		defer cancel()
		ct.reportInventory(ctx) // Every copy that a user has seen must be known to the others, in case this host fails now.
	}
	list := []client.SnapshotInfo{}
	for _, s := range whole {
		info := client.SnapshotInfo{Snapshot: s, Host: ct.records.Self(), Path: filepath.Join(ct.local.SnapshotsOf(vm), s.Name), State: client.SnapshotWhole}
		info.CopyError = ct.snaps.trouble(snapshotID{vm, s.Name})
		describeCopy(ct.records.Newest(), vm, &info)
		ct.recordDefinition(ct.records.Newest(), snapshotID{vm, s.Name})
		list = append(list, info)
	}
	if now != nil && !slices.ContainsFunc(list, func(s client.SnapshotInfo) bool { return s.Name == now.Name }) {
		now.Progress = snapshot.ProgressOf(ct.local.SnapshotsOf(vm), now.Name)
		list = append(list, *now)
	}
	return list, nil
}

// snapshotUnderWay returns the snapshot that this host's copy of a VM is taking or gave up last, if any.
func (ct *Catalog) snapshotUnderWay(vm string) *client.SnapshotInfo {
	var running *client.SnapshotInfo
	if p, _ := ct.table.ReplicaOf(vm); p.Status.Snapshot != nil && p.Status.Snapshot.Name == "" {
		running = &client.SnapshotInfo{Host: ct.records.Self(), State: client.SnapshotTaking, Error: p.Status.Snapshot.Error}
		running.Name, running.Taken = snapshot.Name(p.Status.Snapshot.Number), time.UnixMilli(int64(p.Status.Snapshot.Number)).UTC()
		if running.Error != "" {
			running.State = client.SnapshotFailed
		}
	}
	return running
}

// checkNames refuses names from a request that are not safe in file names.
func checkNames(vm, name string) error {
	if !etcd.ValidName(vm) || !snapshot.IsName(name) {
		return api.NotFound("snapshot", name+" of "+vm)
	}
	return nil
}

// FindSnapshot finds the host that has a whole snapshot.
func (ct *Catalog) FindSnapshot(ctx context.Context, vm, name string) (client.SnapshotInfo, error) {
	list, err := ct.allSnapshots(ctx, vm)
	if err != nil {
		return client.SnapshotInfo{}, err
	}
	i := slices.IndexFunc(list, func(s client.SnapshotInfo) bool { return s.Name == name && s.State == client.SnapshotWhole })
	if i < 0 {
		return client.SnapshotInfo{}, api.NotFound("snapshot", name+" of "+vm)
	}
	return list[i], nil
}

// unreportedTime is how long AwaitSnapshot waits while no host reports the snapshot.
const unreportedTime = time.Minute

// Locks returns the locks of a task that takes a snapshot of a VM. They exclude a second snapshot, which would abort the first.
func Locks(vm string) registry.Locks { return registry.Locks{Changes: vm + "/snapshot", Reads: vm} }

// AwaitSnapshot waits until a snapshot that was begun is whole. While no host reports the snapshot, it calls missing with the hosts that
// have not answered, and ends if that fails.
func (ct *Catalog) AwaitSnapshot(ctx context.Context, vm, name string, progress func(client.Progress), missing func(silent []client.Node) error) (client.SnapshotInfo, error) {
	for known := time.Now(); time.Since(known) < unreportedTime; {
		list, silent, err := ct.snapshotsOfAll(ctx, vm)
		if err == nil && !slices.ContainsFunc(list, func(s client.SnapshotInfo) bool { return s.Name == name }) {
			if err := missing(silent); err != nil {
				return client.SnapshotInfo{}, err
			}
		}
		for _, s := range list {
			switch {
			case s.Name != name:
				continue
			case s.State == client.SnapshotWhole:
				return s, nil
			case s.State == client.SnapshotFailed:
				return s, api.Refuse("the snapshot failed: %s", s.Error)
			}
			known = time.Now()
			progress(s.Progress)
		}
		select {
		case <-ctx.Done():
			return client.SnapshotInfo{}, context.Cause(ctx)
		case <-time.After(local.Tick):
		}
	}
	return client.SnapshotInfo{}, errors.New("the copy that was taking the snapshot was lost: try again")
}
