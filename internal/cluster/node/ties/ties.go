// SPDX-License-Identifier: Apache-2.0

// Package ties is the tie-breaker of two servers that have no witness, or whose witness is away.
//
// One rule says who may continue: the owner of the next epoch. While the loss of the backup's server would cost etcd its
// quorum, the primary's daemon reserves that epoch in advance (registry.Claim.Reserved). A reservation ends in one of three ways:
//
//	used        The primary loses its backup. Its daemon notes that on its drive, gives it the epoch, and tells etcd later.
//	released    The daemon first gives up its right to use the reservation, and then removes it from etcd.
//	overruled   The server is confirmed to be off, and the other server removes the reservation.
//
// Only the daemon that holds a reservation knows whether it was used. So overruling can leave acknowledged writes
// behind, and is a registry.Fork. Without an operator, it needs a promise that rules this out (promise.go).
// ties.pml is the model.
package ties

import (
	"context"
	"encoding/json"
	"errors"
	"os"
	"path/filepath"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"tandem/internal/base/atomicfile"
	"tandem/internal/cluster/etcd"
	"tandem/internal/cluster/node/local"
	"tandem/internal/cluster/node/peers"
	"tandem/internal/cluster/node/processes"
	"tandem/internal/cluster/node/records"
	"tandem/internal/cluster/registry"
	"tandem/internal/host/control"
)

// Keeper makes, uses and releases the reservations of this server's primaries.
type Keeper struct {
	local   *local.Host
	records *records.Records
	peers   *peers.Peers
	table   *processes.Table
	dir     etcd.TieDir

	agreeing chan struct{}        // is full while reservations are changed in etcd, and guards the next two fields
	exposed  time.Time            // since when the quorum has depended on the other server
	handing  map[string]time.Time // by the primary's token: when a handover was prepared

	mu       sync.Mutex
	held     map[string]*hold          // by VM
	used     map[string]registry.Claim // by VM: what dir has or is about to have; an empty claim if that can't be read
	answered time.Time                 // when the other server may last have got a promise
}

// hold is the right to use a reservation. It exists only while etcd has that reservation, and no release is on its way there.
type hold struct {
	Claim    registry.Claim `json:"claim"`
	Promised bool           `json:"promised"`

	boundUntil time.Time // the end of the last promise
	ending     bool      // it is about to be used or released, so it is not promised again
}

// heldFile is in RUN, because a hold must outlive the daemon, and ends with the primary's process.
const heldFile = "ties.json"

// NewKeeper connects a Keeper to the parts that it uses.
func NewKeeper(lh *local.Host, rc *records.Records, ps *peers.Peers, table *processes.Table) *Keeper {
	return &Keeper{local: lh, records: rc, peers: ps, table: table, dir: etcd.TieDir(filepath.Join(lh.State, local.TiesDir)),
		agreeing: make(chan struct{}, 1), handing: map[string]time.Time{}, held: map[string]*hold{}, used: map[string]registry.Claim{}}
}

// Load reads what an earlier daemon has left. That daemon may have made a promise just before it ended.
func (k *Keeper) Load() error {
	k.answered = time.Now()
	var held map[string]hold
	if b, err := os.ReadFile(filepath.Join(k.local.Run, heldFile)); err == nil && json.Unmarshal(b, &held) == nil {
		for vm, h := range held {
			if k.held[vm] = &h; h.Promised {
				h.boundUntil = k.answered.Add(PromiseTime)
			}
		}
	}
	if err := errors.Join(os.MkdirAll(string(k.dir), 0o755), os.Chmod(string(k.dir), 0o755), atomicfile.SyncDir(k.local.State)); err != nil {
		return err
	}
	entries, err := os.ReadDir(string(k.dir))
	for _, e := range entries {
		if etcd.ValidName(e.Name()) {
			k.used[e.Name()], _ = k.dir.Claim(e.Name())
		}
	}
	return err
}

// saveHolds is called with k.mu held.
func (k *Keeper) saveHolds() error {
	return local.SaveJSON(filepath.Join(k.local.Run, heldFile), k.held)
}

// Held returns the reservation that this server may use for a VM. It is empty if there is none.
func (k *Keeper) Held(vm string) registry.Claim {
	k.mu.Lock()
	defer k.mu.Unlock()
	if h := k.held[vm]; h != nil {
		return h.Claim
	}
	return registry.Claim{}
}

// isUsed reports whether the owner of a claim may have continued alone. k.mu is held.
func (k *Keeper) isUsed(vm string, cl registry.Claim) bool {
	used, exists := k.used[vm]
	return exists && (used == cl.Alone() || used.Epoch == 0 && cl.Reserved)
}

// stateOf asks the owner of a claim for its state. It is empty unless that process answers here, in that epoch.
func (k *Keeper) stateOf(vm string, cl registry.Claim) string {
	if p, runs := k.table.ReplicaOf(vm); runs && p.Token == cl.Owner {
		if status, err := p.Client.Status(); err == nil && status.Epoch == cl.Epoch {
			return status.State
		}
	}
	return ""
}

// Use lets the primaries continue that wait for an epoch which they have reserved. It needs no etcd.
func (k *Keeper) Use(ctx context.Context) error {
	var all errgroup.Group
	for _, p := range k.table.Replicas() {
		if cl := k.Held(p.VM); cl.Reserved {
			all.Go(func() error { return k.use(ctx, p.VM, cl) })
		}
	}
	return all.Wait()
}

func (k *Keeper) use(ctx context.Context, vm string, cl registry.Claim) error {
	if k.stateOf(vm, cl) != control.Claiming || !k.endPromise(ctx, vm) {
		return nil
	}
	k.mu.Lock()
	h := k.held[vm]
	allowed := h != nil && h.Claim == cl && h.isFree()
	if allowed {
		k.used[vm] = cl.Alone()
	}
	k.mu.Unlock()
	if !allowed {
		return nil
	}
	k.local.Log.Info("the primary holds the tie-breaker, and continues alone", "vm", vm, "epoch", cl.Epoch+1)
	return k.dir.Give(vm, cl.Alone())
}
