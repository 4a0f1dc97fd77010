// SPDX-License-Identifier: Apache-2.0

package tasks

import (
	"context"
	"net/http"
	"time"

	"tandem/internal/cluster/api"
	"tandem/internal/cluster/node/local"
	"tandem/internal/cluster/node/peers"
	"tandem/internal/cluster/registry"
	"tandem/internal/host/nbd"
	"tandem/internal/host/volume"
)

// checkStores fails if a store lacks the space that a task is about to reserve. A server that does not report its space passes.
func checkStores(ctx context.Context, s *registry.Snapshot, id string, n registry.Need) error {
	ctx, cancel := context.WithTimeout(ctx, peers.PeerTime)
	defer cancel()
	for disk := range n.Stores {
		_, _ = nbd.Probe(ctx, disk, nil) // A store answers with its last measurement and then measures again, so ask twice.
		time.Sleep(local.Tick)
		found, err := nbd.Probe(ctx, disk, nil)
		if err != nil {
			return api.Failf(http.StatusServiceUnavailable, "the store of %s does not say how much space it has (%w): check that it runs, and try again", disk, err)
		}
		if found.Space.Size == 0 { // Other NBD servers don't report their space.
			continue
		}
		kept := min(found.Space.Size/100*headroomPercent, headroomBytes)
		for _, t := range s.Tasks {
			if t.ID != id {
				kept += inStoreOf(disk, t.Unwritten())
			}
		}
		if need, left := inStoreOf(disk, n), found.Space.Free-min(kept, found.Space.Free); need > left {
			return api.Failf(http.StatusInsufficientStorage, "the store of %s is too full: the task needs %d MiB, and its VMs and other tasks leave %d MiB; delete disks or add space",
				disk, need>>20, left>>20)
		}
	}
	return nil
}

// inStoreOf adds up the bytes that n needs in the store that has the given disk.
func inStoreOf(disk string, n registry.Need) (sum uint64) {
	server := volume.Of(disk).Location().Server()
	for other, bytes := range n.Stores {
		if volume.Of(other).Location().Server() == server {
			sum += bytes
		}
	}
	return sum
}
