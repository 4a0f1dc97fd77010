// SPDX-License-Identifier: Apache-2.0

package disks

import (
	"context"
	"fmt"

	"tandem/internal/base/steady"
	"tandem/internal/cluster/api"
	"tandem/internal/cluster/registry"
	"tandem/internal/core/history"
	"tandem/internal/host/snapshot"
	"tandem/internal/host/volume"
)

// No lock or epoch of ours keeps other programs from writing to an image's files or to a block device, or other VMs from writing to a
// disk that they share. So such a source is compared before and after its copy.

// sourceVersions has a text for each such source, by slot. The text changes with the content.
type sourceVersions map[int]string

func (fl *Filler) versionsOf(ctx context.Context, s *registry.Snapshot, f Job) (sourceVersions, error) {
	versions := sourceVersions{}
	for _, slot := range f.Slots {
		version, err := fl.versionOf(ctx, s, f, slot)
		if err != nil {
			return nil, fmt.Errorf("disk %d: %w", slot, err)
		} else if version != "" {
			versions[slot] = version
		}
	}
	return versions, nil
}

func (fl *Filler) versionOf(ctx context.Context, s *registry.Snapshot, f Job, slot int) (string, error) {
	if f.Image != "" {
		return fl.finder.ImageVersion(ctx, s, f.Image, f.pins, slot)
	}
	v, _ := s.VM(f.Of)
	disk := v.Spec.Disk(slot)
	if f.Snapshot != "" || !volume.IsFixed(disk.Volume()) && !disk.HasManyWriters() {
		return "", nil
	}
	from, err := fl.source(ctx, s, f, slot)
	if err != nil {
		return "", err
	}
	defer from.Close()
	blocks, err := snapshot.BlocksOf(from, 0)
	if err != nil {
		return "", err
	}
	return steady.Sum(ctx, snapshot.Bytes{Source: from}, from.Size(), func(yield func(start, end uint64) bool) {
		for _, e := range blocks {
			if !yield(e.First*history.BlockSize, e.End*history.BlockSize) {
				return
			}
		}
	})
}

// checkVersions refuses a copy that may be torn.
func (fl *Filler) checkVersions(ctx context.Context, s *registry.Snapshot, f Job, before sourceVersions) error {
	for slot, was := range before {
		if now, err := fl.versionOf(ctx, s, f, slot); err != nil {
			return fmt.Errorf("disk %d: %w", slot, err)
		} else if now != was {
			return api.Refuse("disk %d %v from %s: stop what writes to it, and try again", slot, steady.ErrChanged, f)
		}
	}
	return nil
}
