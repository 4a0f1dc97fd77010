// SPDX-License-Identifier: Apache-2.0

package ties

import (
	"bytes"
	"encoding/json"
	"errors"
	"maps"
	"os"
	"path/filepath"

	"tandem/client"
	"tandem/internal/base/atomicfile"
	"tandem/internal/cluster/etcd"
	"tandem/internal/cluster/node/local"
	"tandem/internal/cluster/registry"
	"tandem/internal/cluster/tiebreak"
)

// These files are in RUN, because they must outlive the daemon, and end with the processes of the copies.
const (
	heldFile    = "ties.json"    // has the holds
	fencingFile = "fencing.json" // has the rest of memory
)

// toldFile is in STATE, because a server that was switched off stays so when this one reboots.
const toldFile = "fenced.json"

// memory is what the next daemon gets. That one may start without a quorum, and then has no records.
type memory struct {
	tiebreak.Memory
	Other  client.Node          `json:"other,omitzero"`  // only its name and its addresses
	Device registry.FenceDevice `json:"device,omitzero"` // of that server, when it was last ready
	Told   registry.FenceOrder  `json:"-"`               // see toldFile
}

// storedFiles is what the two files have.
type storedFiles struct{ held, fencing []byte }

// Load reads what an earlier daemon has left.
func (k *Controller) Load() error {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.memory = readJSON[memory](filepath.Join(k.Local.Run, fencingFile))
	k.memory.Holds = readJSON[map[string]tiebreak.Hold](filepath.Join(k.Local.Run, heldFile))
	k.memory.Told = readJSON[registry.FenceOrder](filepath.Join(k.Local.State, toldFile))
	k.Health.SetFenceOrder(k.memory.Told)
	if err := errors.Join(os.MkdirAll(string(k.dir), 0o755), os.Chmod(string(k.dir), 0o755), atomicfile.SyncDir(k.Local.State)); err != nil {
		return err
	}
	entries, err := os.ReadDir(string(k.dir))
	k.used = map[string]registry.Claim{}
	for _, e := range entries {
		if etcd.ValidName(e.Name()) {
			k.used[e.Name()], _ = k.dir.Claim(e.Name())
		}
	}
	maps.Copy(k.used, k.usedByDisks())
	return err
}

// usedByDisks returns the uses that the disks still have, and that the state directory has lost.
func (k *Controller) usedByDisks() map[string]registry.Claim {
	known, found := maps.Clone(k.used), make(chan map[string]registry.Claim, 1)
	err := k.Local.OnDrive(func() error {
		lost := map[string]registry.Claim{}
		entries, _ := os.ReadDir(filepath.Join(k.Local.State, local.DisksDir)) // a witness has none
		for _, e := range entries {
			var cl registry.Claim
			if was, exists := known[e.Name()]; json.Unmarshal(k.Local.DiskDir(e.Name()).Alone(), &cl) == nil && (!exists || was.Epoch != 0 && was.Epoch < cl.Epoch) {
				lost[e.Name()] = cl
			}
		}
		found <- lost
		return nil
	})
	if err != nil {
		return nil
	}
	return <-found
}

// readJSON returns nothing for a file that is missing or damaged.
func readJSON[T any](path string) (nothing T) {
	var v T
	if b, err := os.ReadFile(path); err != nil || json.Unmarshal(b, &v) != nil {
		return nothing
	}
	return v
}

// setTold changes what the status says of the last order. k.mu is held, so the drive is not waited for.
func (k *Controller) setTold(o registry.FenceOrder) {
	k.memory.Told = o
	k.Health.SetFenceOrder(o)
	k.Local.Go(func() {
		k.telling.Lock()
		defer k.telling.Unlock()
		if err := local.SaveJSON(filepath.Join(k.Local.State, toldFile), k.Health.FenceOrder()); err != nil {
			k.Local.Log.Warn("the status will forget the use of a fence device at the next start", "err", err)
		}
	})
}

// store writes the files that have changed. k.mu is held.
func (k *Controller) store() error {
	return errors.Join(k.storeFile(fencingFile, k.memory, &k.stored.fencing), k.storeFile(heldFile, k.memory.Holds, &k.stored.held))
}

func (k *Controller) storeFile(name string, v any, stored *[]byte) error {
	b, err := json.Marshal(v)
	if err != nil || bytes.Equal(b, *stored) {
		return err
	}
	*stored = nil // a write that fails may still have replaced the file
	if err = etcd.WriteFile(filepath.Join(k.Local.Run, name), b, 0o600); err == nil {
		*stored = b
	}
	return err
}
