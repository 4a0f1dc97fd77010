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

	"tandem/internal/cluster/etcd"
	"tandem/internal/cluster/fork/splitbrain"
	"tandem/internal/cluster/node/keyring"
	"tandem/internal/cluster/node/local"
	"tandem/internal/cluster/node/records"
	"tandem/internal/cluster/registry"
)

// A server's state directory may be restored from a backup that was made before a fork, and no other machine may have seen that
// fork. Only the server's disks then show that the VM has continued.
//
// The rule: a server whose disks name a fork that the records lack, and a later epoch than the records do, writes that fork and
// its claim back to etcd. Until then it reports that it is ahead (IsAhead), and no other host starts the VM from older data. If
// the VM already runs elsewhere, the copy is set aside instead (fork.go). So its writes are kept in both cases. This assumes
// that the disks were not rolled back together with the state directory.

const (
	// historyFile is next to checkedFile. It names the cluster's history at the time when checkedFile was last written.
	historyFile = ".history.json"
	// leaseTime is how long the records may still list a copy that has ended with its host.
	leaseTime = 30 * time.Second
)

// forkOnDisk is what one VM's disks said about their last fork when the daemon started.
type forkOnDisk struct {
	history splitbrain.History
	fork    string
	claim   registry.Claim

	waiting time.Time // since when the records have listed a running copy; only the controller of the replicas uses it
}

func (sg *Storage) historyPath() string {
	return filepath.Join(sg.local.State, local.DisksDir, historyFile)
}

// Recall reads the forks that are recorded next to the disks. If the drive hangs, a lost fork is not restored, and its copy is
// set aside instead.
func (sg *Storage) Recall() {
	_ = sg.local.OnDrive(func() error {
		var h splitbrain.History
		if b, err := os.ReadFile(sg.historyPath()); err != nil || json.Unmarshal(b, &h) != nil {
			return err
		}
		for vm, fork := range sg.loadChecked() {
			if !etcd.ValidName(vm) {
				continue
			}
			if files := sg.diskFiles(vm); len(files.Claims) > 0 && !files.Incomplete {
				sg.recalled.Store(vm, &forkOnDisk{history: h, fork: fork, claim: files.Claims[0]})
			}
		}
		return nil
	})
}

// lostFork returns the fork in which this host's disks of a VM have continued, if the records lack that fork. Otherwise it returns nil.
func (sg *Storage) lostFork(s *registry.Snapshot, vm string) *forkOnDisk {
	found, _ := sg.recalled.Load(vm)
	m, _ := found.(*forkOnDisk)
	v, _ := s.VM(vm)
	if m == nil || len(v.Spec.ReplicatedDisks()) == 0 || s.HasFork(v, m.fork) {
		return nil
	}
	h := keyring.HistoryOf(s)
	if m.claim.Epoch <= s.Claims[vm].Epoch || m.history.Cluster != h.Cluster || m.history.Compare(h) < 0 {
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

// IsAhead reports whether this host is about to write a VM's lost fork back to the records. No other host may start the VM meanwhile.
func (sg *Storage) IsAhead(vm string) bool { return sg.lostFork(sg.records.Last(), vm) != nil }

// restoreFork makes this host's disks the VM's current ones again. It reports whether CheckForks has to wait for that.
func (sg *Storage) restoreFork(ctx context.Context, c *etcd.Client, s *registry.Snapshot, v registry.VM) (waits bool) {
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
