// SPDX-License-Identifier: Apache-2.0

package snapshots

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"time"

	"tandem/client"
	"tandem/internal/cluster/api"
	"tandem/internal/cluster/node/records"
	"tandem/internal/cluster/registry"
	"tandem/internal/host/snapshot"
)

// SealEvery is how often a host looks for snapshots without checksums. Copies of an earlier release may still take such snapshots.
const SealEvery = time.Minute

func (tf *Transfer) pathOf(id snapshotID) string {
	return filepath.Join(tf.local.SnapshotsOf(id.vm), id.name)
}

// SealOld gives checksums to the snapshots on this host that have none.
func (tf *Transfer) SealOld(ctx context.Context) error {
	ours, err := tf.catalog.Inventory()
	for vm, names := range ours {
		for _, name := range names {
			path := tf.pathOf(snapshotID{vm, name})
			if snapshot.IsSealed(path) {
				continue
			}
			if failed := snapshot.Seal(ctx, path, &tf.catalog.snaps.installing); failed != nil && !errors.Is(failed, fs.ErrNotExist) {
				err = errors.Join(err, fmt.Errorf("compute the checksums of %s: %w", path, failed))
			}
		}
	}
	return err
}

// Repair reads this host's copy of a snapshot, with its memory if that is needed. It replaces a damaged copy with another
// host's, and fails if none is sound. Any other failure shows when the snapshot is used.
func (tf *Transfer) Repair(ctx context.Context, vm, name string, memory bool) error {
	if err := checkNames(vm, name); err != nil {
		return err
	}
	id, self := snapshotID{vm, name}, tf.records.Self()
	damage := snapshot.Verify(ctx, tf.pathOf(id), memory)
	if !errors.Is(damage, snapshot.ErrDamaged) {
		return ctx.Err()
	}
	from, err := tf.replaceCopy(ctx, id)
	text := fmt.Sprintf("the snapshot %s was damaged on %s, and is repaired from %s: check the drives of %s", name, self, from, self)
	if err != nil {
		err = api.Refuse("on %s %w (%v)", self, damage, err)
		text = err.Error()
		tf.catalog.snaps.suspect(Suspect{vm, name})
	}
	if c, lost := tf.records.Connected(); lost == nil {
		tf.records.RecordEvent(ctx, c, vm, client.Event{Kind: "trouble", Cause: records.CauseSnapshotFailed, Text: text})
	}
	return err
}

// Suspect is a snapshot whose copy on this host is damaged.
type Suspect struct{ VM, Name string }

// TakeSuspects returns the snapshots that Repair could not repair since the last call.
func (tf *Transfer) TakeSuspects() []Suspect { return tf.catalog.snaps.takeSuspects() }

// Inventory lists this host's complete snapshots, by VM.
func (tf *Transfer) Inventory() (registry.Inventory, error) { return tf.catalog.Inventory() }

// Replace fetches a damaged snapshot again, and returns the host that has sent it.
func (tf *Transfer) Replace(ctx context.Context, s Suspect) (from string, err error) {
	return tf.replaceCopy(ctx, snapshotID{s.VM, s.Name})
}

// replaceCopy fetches a snapshot that this host has already, and returns the host that has sent it.
func (tf *Transfer) replaceCopy(ctx context.Context, id snapshotID) (from string, err error) {
	ctx, end, err := tf.catalog.snaps.beginFetch(ctx, id)
	if err != nil {
		return "", err
	}
	defer end()
	at, err := tf.catalog.FindSnapshot(ctx, id.vm, id.name)
	if err != nil {
		return "", err
	}
	err = errors.New("no other host that is up has a copy")
	for _, host := range at.Hosts {
		if peer, known := tf.records.Newest().Node(host); known && host != tf.records.Self() {
			if err = tf.replaceFrom(ctx, peer, id); err == nil {
				return host, nil
			}
			err = fmt.Errorf("the copy on %s did not repair it: %w", host, err)
		}
	}
	return "", err
}

func (tf *Transfer) replaceFrom(ctx context.Context, peer client.Node, id snapshotID) error {
	staging, err := tf.Stage()
	if err != nil {
		return err
	}
	return errors.Join(tf.fetchFrom(ctx, peer, id, staging, snapshot.SmallReserve, snapshot.OpenImport), os.RemoveAll(staging))
}
