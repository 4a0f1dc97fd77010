// SPDX-License-Identifier: Apache-2.0

package node

import (
	"cmp"
	"context"
	"errors"
	"io/fs"
	"net/http"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	"tandem/etcd"
	"tandem/host/snapshot"
	"tandem/registry"
)

// A snapshot is taken on the host of the VM's backup, mostly, and then copied to a second host
// (snapshotcopy.go). Snapshots stay when the VM is deleted.

// SnapshotInfo is a snapshot, or one that is being taken, or that was given up last.
type SnapshotInfo struct {
	snapshot.Snapshot
	Host  string   `json:"host"`            // one of Hosts: the one that was asked, if it has a copy
	Path  string   `json:"path"`            // there
	Hosts []string `json:"hosts,omitempty"` // that answer and have a whole copy
	State string   `json:"state"`           // SnapshotWhole, SnapshotTaking or SnapshotFailed
	Error string   `json:"error,omitempty"` // why it was given up

	snapshot.Progress        // of taking it, or else of the copy to CopyingTo
	CopyingTo         string `json:"copying_to,omitempty"`
	CopyError         string `json:"copy_error,omitempty"` // why only one host has it
	Temporary         bool   `json:"temporary,omitempty"`  // it is deleted once a clone is made of it
}

// States of a SnapshotInfo.
const (
	SnapshotWhole  = "whole"
	SnapshotTaking = "taking"
	SnapshotFailed = "failed"
)

// SnapshotBegun is the answer to the wish for one.
type SnapshotBegun struct {
	Name string `json:"name"` // that it will have
}

const snapshotsDir = "snapshots"

func (n *Node) snapshotsOf(vm string) string { return filepath.Join(n.opt.State, snapshotsDir, vm) }

// shelve makes the folder of a VM's snapshots, unless there is one: its copies write there,
// and what they left is not given to anybody.
func (n *Node) shelve(vm string) error {
	err := os.Mkdir(n.snapshotsOf(vm), 0o700)
	if errors.Is(err, fs.ErrExist) {
		return nil
	}
	return errors.Join(err, n.account.give(n.snapshotsOf(vm)))
}

func (n *Node) postSnapshot(r *http.Request) (any, error) {
	number := uint64(time.Now().UnixMilli())
	begun := SnapshotBegun{snapshot.Name(number)}
	c, s, v, err := n.lookVM(r)
	if err != nil || v.Deleted || on(s, v) || there(instanceOf(s, v).Primary) {
		return begun, n.give(r, order{name: "snapshot", bytes: number})
	}
	if err := n.snapshotOff(r.Context(), s, v, number); err != nil {
		return nil, err
	}
	n.asked(r, c, v.Name, s.Claims[v.Name].Epoch, "snapshot %s", begun.Name)
	return begun, nil
}

// getSnapshots asks all hosts that answer, the oldest snapshot first.
func (n *Node) getSnapshots(r *http.Request) (any, error) {
	return n.allSnapshots(r.Context(), r.PathValue("name"))
}

func (n *Node) allSnapshots(ctx context.Context, vm string) ([]SnapshotInfo, error) {
	list, _, err := n.snapshotsOfAll(ctx, vm)
	return list, err
}

// snapshotsOfAll also returns the hosts that were silent, which may have more.
func (n *Node) snapshotsOfAll(ctx context.Context, vm string) (list []SnapshotInfo, silent []registry.Node, err error) {
	if !etcd.ValidName(vm) {
		return nil, nil, missing("VM", vm)
	}
	marks, err := n.readMarks(ctx, vm)
	if err != nil {
		return nil, nil, err
	}
	all, err := n.snapshotsHere(ctx, vm)
	if err != nil {
		return nil, nil, err
	}
	for _, a := range askEach[[]SnapshotInfo](ctx, n, marks.view, "vms/"+url.PathEscape(vm)+"/snapshots") {
		if all = append(all, a.value...); a.err != nil {
			silent = append(silent, a.peer)
		}
	}
	list = []SnapshotInfo{}
	for _, s := range mergeCopies(all) {
		var deleted bool
		if deleted, s.Temporary = marks.of(vm, s.Name); !deleted {
			list = append(list, s)
		}
	}
	return list, silent, nil
}

// mergeCopies makes one entry of all that hosts report about each snapshot, the oldest snapshot
// first. The first whole copy gives the entry its Host.
func mergeCopies(all []SnapshotInfo) (list []SnapshotInfo) {
	slices.SortStableFunc(all, func(a, b SnapshotInfo) int { return strings.Compare(a.Name, b.Name) })
	for _, s := range all {
		if len(list) == 0 || list[len(list)-1].Name != s.Name {
			list = append(list, s)
		}
		entry := &list[len(list)-1]
		if s.State != SnapshotWhole {
			continue
		}
		if entry.State != SnapshotWhole {
			*entry = s
		}
		entry.Hosts = append(entry.Hosts, s.Host)
		slices.Sort(entry.Hosts)
		if len(entry.Hosts) > 1 {
			entry.Progress, entry.CopyingTo, entry.CopyError = snapshot.Progress{}, "", ""
		}
	}
	return list
}

// snapshotPeers are the other hosts that can hold snapshots.
func (n *Node) snapshotPeers(s *registry.Snapshot) []registry.Node {
	return slices.DeleteFunc(slices.Clone(s.Nodes), func(h registry.Node) bool { return h.Name == n.set.Name || h.Witness })
}

// peerAnswer is what one of several hosts has answered.
type peerAnswer[T any] struct {
	peer  registry.Node
	value T
	err   error
}

// askEach asks all snapshotPeers at once. Hosts that are known to be down get little time.
func askEach[T any](ctx context.Context, n *Node, s *registry.Snapshot, path string) []peerAnswer[T] {
	peers := n.snapshotPeers(s)
	answers := make([]peerAnswer[T], len(peers))
	var asking sync.WaitGroup
	for i, peer := range peers {
		timeout := peerTime
		if _, up := s.Alive[peer.Name]; !up { // Its daemon may have only just started.
			timeout = tick
		}
		asking.Go(func() {
			by := n.peerClient(peer, timeout)
			defer by.CloseIdleConnections()
			answers[i].peer = peer
			answers[i].err = n.askPeer(ctx, by, peer, "GET", path, nil, &answers[i].value)
		})
	}
	asking.Wait()
	return answers
}

func (n *Node) getSnapshotsHere(r *http.Request) (any, error) {
	return n.snapshotsHere(r.Context(), r.PathValue("name"))
}

func (n *Node) snapshotsHere(ctx context.Context, vm string) ([]SnapshotInfo, error) {
	if !etcd.ValidName(vm) {
		return nil, missing("VM", vm)
	}
	now := n.snapshotUnderWay(vm) // before the files are listed, so that one that ends meanwhile is not missed
	whole, err := snapshot.List(n.snapshotsOf(vm))
	if err != nil {
		return nil, err
	}
	if len(whole) > 0 {
		ctx, cancel := context.WithTimeout(ctx, peerTime/2)
		defer cancel()
		n.reportInventory(ctx) // so that a copy that somebody has seen is known if this host fails now
	}
	list := []SnapshotInfo{}
	for _, s := range whole {
		info := SnapshotInfo{Snapshot: s, Host: n.set.Name, Path: filepath.Join(n.snapshotsOf(vm), s.Name), State: SnapshotWhole}
		n.snaps.describe(snapshotID{vm, s.Name}, &info)
		n.recordDefinition(n.newest(), snapshotID{vm, s.Name})
		list = append(list, info)
	}
	if now != nil && !slices.ContainsFunc(list, func(s SnapshotInfo) bool { return s.Name == now.Name }) {
		now.Progress = snapshot.ProgressOf(n.snapshotsOf(vm), now.Name)
		list = append(list, *now)
	}
	return list, nil
}

// snapshotUnderWay returns the snapshot of a VM that this host is taking or gave up last, if any.
func (n *Node) snapshotUnderWay(vm string) *SnapshotInfo {
	n.mu.Lock()
	defer n.mu.Unlock()
	var running, off *SnapshotInfo
	if p := n.procs[vm]; p != nil && p.alive && p.status.Snapshot != nil && p.status.Snapshot.Name == "" {
		running = &SnapshotInfo{Host: n.set.Name, State: SnapshotTaking, Error: p.status.Snapshot.Error}
		running.Name, running.Taken = snapshot.Name(p.status.Snapshot.Number), time.UnixMilli(int64(p.status.Snapshot.Number)).UTC()
		if running.Error != "" {
			running.State = SnapshotFailed
		}
	}
	if now := n.resting[vm]; now != nil {
		copied := *now
		off = &copied
	}
	return cmp.Or(running, off)
}

// snapshotPath is where a daemon serves a snapshot, below the prefix of its routes.
func snapshotPath(vm, name string) string {
	return "vms/" + url.PathEscape(vm) + "/snapshots/" + url.PathEscape(name)
}

// snapshotIn returns the names in a request's path, once they are known to be safe in file names.
func snapshotIn(r *http.Request) (vm, name string, err error) {
	vm, name = r.PathValue("name"), r.PathValue("snapshot")
	if !etcd.ValidName(vm) || !snapshot.IsName(name) {
		err = missing("snapshot "+name+" of", vm)
	}
	return vm, name, err
}
