// SPDX-License-Identifier: Apache-2.0

package disks

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"time"

	"tandem/internal/cluster/etcd"
	"tandem/internal/cluster/node/keyring"
	"tandem/internal/cluster/node/local"
	"tandem/internal/cluster/node/records"
	"tandem/internal/cluster/observe"
	"tandem/internal/cluster/registry"
)

// After a fork (registry.Fork), a VM continues from data that may not be its newest. This file keeps the newer data from being lost.
//
// The rule: a copy that may have writes which the VM lacks (registry.Snapshot.MayBeNewer) is set aside, and is never overwritten
// or deleted automatically. That happens once another host has a current copy, and either that host is up or the VM has
// continued. Until then an operator can still choose to start from this copy.
//
// A host records that it has checked a fork only after it has set its copies aside, so a crash in between makes it repeat the
// check. The rule assumes that nothing resynchronizes, replaces or deletes a copy for which MayBeNewer is true.

// checkedFile holds registry.Storage.Checked. It is on the same drive as the disks, so that it is rolled back or replaced with them.
const checkedFile = ".checked.json"

func (sg *Storage) checkedPath() string {
	return filepath.Join(sg.local.State, local.DisksDir, checkedFile)
}

func (sg *Storage) loadChecked() (checked map[string]string) {
	if b, err := os.ReadFile(sg.checkedPath()); err != nil || json.Unmarshal(b, &checked) != nil || len(checked) == 0 {
		return nil // all forks are compared again
	}
	return checked
}

// forkStep is what a host has to do about a VM's forks.
type forkStep int

const (
	waitForNow forkStep = iota
	noteChecked
	setAside
)

func nextForkStep(s *registry.Snapshot, v registry.VM, host string, runs bool) forkStep {
	forks := s.UncheckedForks(v, host)
	if len(forks) == 0 && !s.IsForeign(v, host) {
		return waitForNow
	}
	current := observe.CurrentHosts(s, v)
	ours := slices.Contains(current, host)
	wentOn := ours
	if len(forks) > 0 {
		wentOn = s.Claims[v.Name].Epoch > forks[len(forks)-1].Epoch
	}
	switch {
	case !s.MayBeNewer(v, host), ours && wentOn:
		return noteChecked
	case ours, runs, len(current) == 0, !wentOn && len(observe.UpHosts(s, current)) == 0:
		return waitForNow
	}
	return setAside
}

// CheckForks sets aside this host's copies that may hold writes which their VMs lack. It is called before anything is started.
func (sg *Storage) CheckForks(ctx context.Context, c *etcd.Client, s *registry.Snapshot) {
	self := sg.records.Self()
	for _, v := range s.VMs {
		if sg.restoreFork(ctx, c, s, v) {
			continue
		}
		if s.IsProvenCurrent(v, self) && !sg.table.HasReplica(v.Name) && s.Provisioning(v) == nil {
			sg.trust(ctx, c, v.Name)
			continue
		}
		step := nextForkStep(s, v, self, sg.table.HasReplica(v.Name))
		if step == waitForNow || sg.measured.IsZero() {
			continue
		}
		files, forks := sg.storage.VMs[v.Name], s.UncheckedForks(v, self)
		checked := maps.Collect(maps.All(sg.storage.Checked))
		maps.DeleteFunc(checked, func(vm, _ string) bool {
			_, exists := s.VM(vm)
			return !exists && len(sg.storage.VMs[vm].Disks) == 0 // a recovery restores one VM after another
		})
		delete(checked, v.Name)
		if len(forks) > 0 {
			checked[v.Name] = forks[len(forks)-1].ID
		}
		renamed := make(chan string, len(files.Disks))
		err := sg.local.OnDrive(func() error {
			if err := local.CheckDriveMounted(sg.local.State); err != nil {
				return err
			}
			if step == setAside {
				if err := sg.setAside(v, files, renamed); err != nil {
					return err
				}
			}
			if err := local.SaveJSON(sg.historyPath(), keyring.HistoryOf(s)); err != nil {
				return err
			}
			return local.SaveJSON(sg.checkedPath(), checked)
		})
		for range len(renamed) {
			sg.records.Event(ctx, c, v.Name, records.KindSetAside, s.Claims[v.Name].Epoch, "%s", describeSetAside(v.Name, self, <-renamed, files.Written))
		}
		if err != nil {
			if step == setAside {
				sg.records.Complain(ctx, c, v.Name, "the copy on "+self+" may be newer than the VM's disks, and can't be set aside: "+err.Error())
			}
			continue
		}
		sg.storage.Checked = checked
		if len(checked) == 0 {
			sg.storage.Checked = nil // as etcd returns it
		}
		sg.local.Kick()
	}
}

// trust makes this host's copies current again. Their mark was distrusted because another server might have had newer disks.
func (sg *Storage) trust(ctx context.Context, c *etcd.Client, vm string) {
	if err := sg.local.OnDrive(sg.local.DiskDir(vm).Trust); err != nil {
		sg.records.Complain(ctx, c, vm, "the copy on "+sg.records.Self()+" is the newest, and can't be marked as current: "+err.Error())
		return
	}
	sg.records.Event(ctx, c, vm, "disks", 0, "all servers are back, and none has newer disks, so the copy on %s is current", sg.records.Self())
	sg.local.Kick()
}

// setAside renames the copies of a VM's disks. It changes the mark last, so that the work is repeated after a crash.
func (sg *Storage) setAside(v registry.VM, files registry.DiskFiles, renamed chan<- string) error {
	dir := sg.local.DiskDir(v.Name)
	for address, file := range files.Disks {
		// A disk that the records don't list may have been attached in the history that was lost. It stays as it is, like a detached disk.
		if file.SetAside != "" || !slices.Contains(v.Spec.ReplicatedDisks(), address) {
			continue
		}
		aside, err := dir.SetAside(address)
		if err != nil {
			return err
		}
		renamed <- aside
	}
	return errors.Join(dir.MarkIncomplete(v.Name), sg.local.Account.GiveOne(dir.MarkFile()))
}

func describeSetAside(vm, host, disk string, written time.Time) string {
	return fmt.Sprintf("a copy on %s, last written at %s, may hold writes that %s lacks, so it was set aside as %s: "+
		"look at it with 'tandem create NAME --image IMAGE --disk %s --start', and delete it with 'tandem disk delete'", host, observe.WrittenAt(written), vm, disk, disk)
}
