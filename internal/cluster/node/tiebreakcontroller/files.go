// SPDX-License-Identifier: Apache-2.0

package tiebreakcontroller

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
	fencingFile = "fencing.json" // has the rest of savedState
)

// lastOrderFile is in STATE, because a server that was switched off stays off when this server reboots.
const lastOrderFile = "fenced.json"

// savedState is what the next daemon on this host gets. That daemon may start without a quorum, and then has no records.
type savedState struct {
	tiebreak.SavedState
	Other     client.Node          `json:"other,omitzero"`  // only its name and its addresses
	Device    registry.FenceDevice `json:"device,omitzero"` // of that server, when it was last ready
	LastOrder registry.FenceOrder  `json:"-"`               // see lastOrderFile
}

// storedFiles has the contents of heldFile and fencingFile as they were last written.
type storedFiles struct{ held, fencing []byte }

// Load reads what an earlier daemon has left.
func (ct *Controller) Load() error {
	ct.mu.Lock()
	defer ct.mu.Unlock()
	ct.saved = readJSON[savedState](filepath.Join(ct.Local.Run, fencingFile))
	ct.saved.Holds = readJSON[map[string]tiebreak.Hold](filepath.Join(ct.Local.Run, heldFile))
	ct.saved.LastOrder = readJSON[registry.FenceOrder](filepath.Join(ct.Local.State, lastOrderFile))
	ct.Health.SetFenceOrder(ct.saved.LastOrder)
	ct.Health.SetFencing(ct.saved.Order != 0)
	if err := errors.Join(os.MkdirAll(string(ct.dir), 0o755), os.Chmod(string(ct.dir), 0o755), atomicfile.SyncDir(ct.Local.State)); err != nil {
		return err
	}
	entries, err := os.ReadDir(string(ct.dir))
	ct.used = map[string]registry.Claim{}
	for _, e := range entries {
		if etcd.ValidName(e.Name()) {
			ct.used[e.Name()], _ = ct.dir.Claim(e.Name())
		}
	}
	maps.Copy(ct.used, ct.usedByDisks())
	return err
}

// usedByDisks returns the used reservations that are noted beside the disks, but are missing from the state directory.
func (ct *Controller) usedByDisks() map[string]registry.Claim {
	known, found := maps.Clone(ct.used), make(chan map[string]registry.Claim, 1)
	err := ct.Local.OnDrive(func() error {
		lost := map[string]registry.Claim{}
		entries, _ := os.ReadDir(filepath.Join(ct.Local.State, local.DisksDir)) // a witness has none
		for _, e := range entries {
			var cl registry.Claim
			if json.Unmarshal(ct.Local.DiskDir(e.Name()).Alone(), &cl) != nil {
				continue
			}
			if was, exists := known[e.Name()]; !exists || was.Epoch != 0 && was.Epoch < cl.Epoch {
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

// readJSON returns the zero value for a file that is missing or damaged.
func readJSON[T any](path string) (nothing T) {
	var v T
	if b, err := os.ReadFile(path); err != nil || json.Unmarshal(b, &v) != nil {
		return nothing
	}
	return v
}

// setLastOrder changes what the status says about the last order. ct.mu is held, so the file is written in the background.
func (ct *Controller) setLastOrder(o registry.FenceOrder) {
	ct.saved.LastOrder = o
	ct.Health.SetFenceOrder(o)
	ct.Local.Go(func() {
		ct.lastOrderMu.Lock()
		defer ct.lastOrderMu.Unlock()
		if err := local.SaveJSON(filepath.Join(ct.Local.State, lastOrderFile), ct.Health.FenceOrder()); err != nil {
			ct.Local.Log.Warn("the status will forget the use of a fence device at the next start", "err", err)
		}
	})
}

// store writes the files that have changed. k.mu is held.
func (ct *Controller) store() error {
	return errors.Join(ct.storeFile(fencingFile, ct.saved, &ct.stored.fencing), ct.storeFile(heldFile, ct.saved.Holds, &ct.stored.held))
}

func (ct *Controller) storeFile(name string, v any, stored *[]byte) error {
	b, err := json.Marshal(v)
	if err != nil || bytes.Equal(b, *stored) {
		return err
	}
	*stored = nil // a write that fails may still have replaced the file
	if err = etcd.WriteFile(filepath.Join(ct.Local.Run, name), b, 0o600); err == nil {
		*stored = b
	}
	return err
}
