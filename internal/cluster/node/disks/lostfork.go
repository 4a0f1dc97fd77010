// SPDX-License-Identifier: Apache-2.0

package disks

import (
	"context"
	"crypto/rand"
	"encoding/json"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"time"

	"tandem/client"
	"tandem/internal/cluster/etcd"
	"tandem/internal/cluster/node/keyring"
	"tandem/internal/cluster/node/local"
	"tandem/internal/cluster/node/records"
	"tandem/internal/cluster/registry"
	"tandem/internal/cluster/specs"
	"tandem/internal/cluster/split"
)

// A server's state directory may be restored to before a fork that no other machine has seen. Only its disks then remember
// that the VM has gone on. The server puts the fork back into the records, and the others start no such VM meanwhile.

const (
	// historyFile is beside checkedFile, and has the history in which that was last written.
	historyFile = ".history.json"
	// leaseTime is how long the records may still list a copy that has ended with its host.
	leaseTime = 30 * time.Second
)

// diskMemory is what one VM's disks remembered when the daemon started.
type diskMemory struct {
	history split.History
	fork    string
	claim   registry.Claim

	waiting time.Time // since when the records list a copy that runs; of the controller of the replicas
}

func (sg *Storage) historyPath() string {
	return filepath.Join(sg.local.State, local.DisksDir, historyFile)
}

// Recall reads what the disks remember of forks. If their drive hangs, a copy with such a fork is only set aside.
func (sg *Storage) Recall() {
	_ = sg.local.OnDrive(func() error {
		var h split.History
		if b, err := os.ReadFile(sg.historyPath()); err != nil || json.Unmarshal(b, &h) != nil {
			return err
		}
		for vm, fork := range sg.loadChecked() {
			if !etcd.ValidName(vm) {
				continue
			}
			if files := sg.diskFiles(vm); len(files.Claims) > 0 && !files.Incomplete {
				sg.recalled.Store(vm, &diskMemory{history: h, fork: fork, claim: files.Claims[0]})
			}
		}
		return nil
	})
}

// lostFork returns nil unless this host's disks of a VM have gone on in a fork that some records have lost.
func (sg *Storage) lostFork(s *registry.Snapshot, vm string) *diskMemory {
	found, _ := sg.recalled.Load(vm)
	m, _ := found.(*diskMemory)
	v, _ := s.VM(vm)
	if h := keyring.HistoryOf(s); m == nil || len(specs.ReplicatedDisks(v.Spec)) == 0 || s.HasFork(v, m.fork) ||
		m.claim.Epoch <= s.Claims[vm].Epoch || m.history.Cluster != h.Cluster || m.history.Compare(h) < 0 {
		return nil
	}
	return m
}

// MarkForeign notes that this host's copies have been through a fork that no records have, so that each is set aside
// unless it is current (registry.Snapshot.IsForeign).
func (sg *Storage) MarkForeign() error {
	return sg.local.OnDrive(func() error {
		checked := map[string]string{}
		for vm := range sg.scan().VMs {
			checked[vm] = rand.Text()
		}
		if len(checked) == 0 {
			return nil
		}
		return local.SaveJSON(sg.checkedPath(), checked)
	})
}

// IsAhead reports whether this host is about to put a VM's fork back, so that no other host may start the VM.
func (sg *Storage) IsAhead(vm string) bool { return sg.lostFork(sg.records.Last(), vm) != nil }

// restoreFork makes this host's disks the VM's current ones again. It reports whether CheckForks has to wait for that.
func (sg *Storage) restoreFork(ctx context.Context, c *etcd.Client, s *registry.Snapshot, v client.VM) (waits bool) {
	m, self := sg.lostFork(s, v.Name), sg.records.Self()
	if m == nil {
		sg.recalled.Delete(v.Name)
		return false
	}
	if slices.ContainsFunc(slices.Collect(maps.Values(s.Copies[v.Name])), func(c registry.Copy) bool { return c.Alive }) {
		if m.waiting.IsZero() {
			m.waiting = time.Now()
		}
		if time.Since(m.waiting) > leaseTime { // the VM runs elsewhere, so this copy is set aside
			sg.recalled.Delete(v.Name)
		}
		return true
	}
	cl := registry.Claim{Epoch: m.claim.Epoch, Owner: m.claim.Owner, Node: self}
	if c.RestoreFork(ctx, s, v, m.fork, cl) == nil { // otherwise the next turn tries again
		sg.records.Event(ctx, c, v.Name, records.KindRejoined, cl.Epoch, "the disks on %s are newer than the cluster's records, so the VM continues from them: was that host's state directory restored?", self)
		sg.local.Kick()
	}
	return true
}
