// SPDX-License-Identifier: Apache-2.0

package tasks

import (
	"context"
	"net/http"
	"time"

	"tandem/client"
	"tandem/internal/cluster/api"
	"tandem/internal/cluster/node/local"
	"tandem/internal/cluster/node/peers"
	"tandem/internal/cluster/registry"
	"tandem/internal/cluster/specs"
	"tandem/internal/host/nbd"
)

// checkStores refuses what a task is about to claim in stores. One that does not tell its space passes.
func checkStores(ctx context.Context, s *registry.Snapshot, id string, n registry.Need) error {
	ctx, cancel := context.WithTimeout(ctx, peers.PeerTime)
	defer cancel()
	for disk := range n.Stores {
		_, _ = nbd.Probe(ctx, disk, nil) // a store answers with its last measurement, and then makes a new one
		time.Sleep(local.Tick)
		found, err := nbd.Probe(ctx, disk, nil)
		if err != nil {
			return api.Failf(http.StatusServiceUnavailable, "the store of %s does not say how much space it has (%w): check that it runs, and try again", disk, err)
		}
		if found.Space.Size == 0 { // another NBD server never says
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

// inStoreOf adds up what a claim needs in the store of a disk.
func inStoreOf(disk string, n registry.Need) (sum uint64) {
	store := specs.PlaceOf(client.Disk(disk))
	for other, bytes := range n.Stores {
		at := specs.PlaceOf(client.Disk(other))
		if at.Disk = store.Disk; at == store {
			sum += bytes
		}
	}
	return sum
}
