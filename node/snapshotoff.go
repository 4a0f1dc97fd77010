// SPDX-License-Identifier: Apache-2.0

package node

import (
	"context"
	"time"

	"tandem/etcd"
	"tandem/host/snapshot"
	"tandem/machine/event"
	"tandem/registry"
)

// A VM that is off has no copy that could take its snapshot: a host that can read its disks copies them.

// snapshotOff begins one.
func (n *Node) snapshotOff(ctx context.Context, s *registry.Snapshot, v registry.VM, number uint64) error {
	if f := s.Filling(v); f != nil {
		return refuse("%s: %s", v.Name, state(f))
	}
	switch host, err := n.diskHost(s, v); {
	case err != nil:
		return err
	case host != n.set.Name:
		return n.diskJobAt(ctx, s, host, v.Name, diskJob{Snapshot: number})
	}
	if !n.keeping.begin(v.Name) {
		return refuse("a snapshot of %s is already being taken: wait until it is complete", v.Name)
	}
	if err := n.shelve(v.Name); err != nil {
		n.keeping.end(v.Name)
		return err
	}
	now := &SnapshotInfo{Snapshot: snapshot.Snapshot{Name: snapshot.Name(number), Taken: time.UnixMilli(int64(number)).UTC()}, Host: n.set.Name, State: SnapshotTaking}
	n.note(v.Name, now)
	err := n.later(ctx, func(ctx context.Context) {
		defer n.keeping.end(v.Name)
		if err := n.keepDisks(ctx, s, v, number); err != nil {
			n.note(v.Name, &SnapshotInfo{Snapshot: now.Snapshot, Host: now.Host, State: SnapshotFailed, Error: err.Error()})
			return
		}
		n.note(v.Name, nil)
	})
	if err != nil {
		n.note(v.Name, nil)
		n.keeping.end(v.Name)
	}
	return err
}

// note keeps how far the snapshot of a VM is that is off; nil: there is none, or it is whole.
func (n *Node) note(vm string, now *SnapshotInfo) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.resting[vm] = now
}

func (n *Node) keepDisks(ctx context.Context, s *registry.Snapshot, v registry.VM, number uint64) error {
	began := s.Claims[v.Name].Epoch
	var slots []event.DeviceID
	for i, disk := range v.Spec.Disks {
		if disk != registry.EmptyDrive && !readOnlyDisk(ctx, disk.Address()) {
			slots = append(slots, event.DeviceID(i))
		}
	}
	flash, err := n.storedFlash(ctx, v.Name)
	if err != nil {
		return err
	}
	if flash != nil {
		slots = append(slots, snapshot.VariablesSlot)
	}
	open := func(slot event.DeviceID) (snapshot.Source, error) {
		if slot == snapshot.VariablesSlot {
			return snapshot.FlashSource(flash), nil
		}
		return n.source(ctx, s, filling{Of: v.Name}, int(slot))
	}
	return snapshot.KeepDisks(n.snapshotsOf(v.Name), number, slots, open, func() error {
		return n.retry(ctx, func(_ *etcd.Client, s *registry.Snapshot) error {
			if s.Claims[v.Name].Epoch != began {
				return refuse("%s was started while its disks were being copied: try again", v.Name)
			}
			return nil
		})
	})
}
