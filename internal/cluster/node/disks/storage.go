// SPDX-License-Identifier: Apache-2.0

// Package disks keeps this host's copies of replicated disks, and does what operators ask of a VM's disks.
//
// A replicated disk is a sparse file on each host that has run a copy of its VM. A backup may be placed on any host with enough
// space, because its primary resynchronizes the disks.
//
// # Why a VM never starts from old data
//
// The rule: a host's copies are current only if the mark next to them names the VM's newest claim (package site). Every host
// reports its marks (storage.go), and a VM starts only where the copies are current. That is enough because a copy is left behind
// only by a new claim, which its mark does not name: a primary claims an epoch before it continues without that copy, and so does
// a restore (fillwriter.go).
//
// The rule assumes that neither the disks nor the records go back in time. There is a guard for each case in which they do:
//
//   - A host whose disks are older than it has reported before marks them as stale (markRolledBackStale).
//   - If a VM continues from data that may be old, the copies that may be newer are set aside (fork.go).
//   - If the records have lost such a fork, the host whose disks show it writes it back (lostfork.go).
//
// # Why no needed copy is deleted
//
// A host deletes a copy only for a reason that whyUnneeded lists, and never while its replica has the file open. Either an operator
// has asked for it and no VM keeps the disk, or the copy is the target of an abandoned move, or it is a stale copy that cannot
// be newer than the current copies on at least two running hosts.
//
// # Why is a new VM's second disk not filled from the image?
//
// The other server would have to fetch the same bytes first, and the two disks would need a second way to become a
// pair. Sending to a blank disk without a comparison also serves clones, restores and replaced servers.
//
// # How does tandem know that a copy must be set aside?
//
// An ordinary failover leaves a stale copy whose extra writes no client has seen acknowledged. Only an operator's
// override can leave more than that. So each override is recorded with the VM, and a copy from before it is kept if it
// is not the one that the VM continued from. Comparing the disks could not tell the two cases apart.
//
// # Why does a server write the progress of its disks to etcd every ten seconds?
//
// After a power cut of both servers, each copy's mark names the current claim, and the VM may start from either alone.
// If one of them was rolled back meanwhile, only etcd can show that, because the other server may still be off. So a
// longer period would hide longer rollbacks. The write is cheap instead: it names only the disks that were written, and
// a witness adds it to etcd's log but not to its guard.
//
// # Why does an evacuation copy a stopped VM's disks without taking an epoch?
//
// A new epoch would make every other copy stale, and so reduce redundancy while a host is being emptied. Nothing writes
// to a VM's disks without a new epoch, so a copy is current if the claim is the same before and after it is made.
package disks

import (
	"context"
	"errors"
	"maps"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"sync"
	"time"

	"tandem/client"
	"tandem/internal/cluster/etcd"
	"tandem/internal/cluster/node/local"
	"tandem/internal/cluster/node/peers"
	"tandem/internal/cluster/node/processes"
	"tandem/internal/cluster/node/records"
	"tandem/internal/cluster/node/snapshots"
	"tandem/internal/cluster/node/tasks"
	"tandem/internal/cluster/observe"
	"tandem/internal/cluster/registry"
	"tandem/internal/core/world"
)

// Storage is this host's copies of replicated disks.
type Storage struct {
	local    *local.Host
	records  *records.Records
	peers    *peers.Peers
	table    *processes.Table
	transfer *snapshots.Transfer
	tasks    *tasks.Runner

	scrubbed *scrubRecord
	recalled sync.Map // by VM: a *forkOnDisk

	// Only the controller of the replicas uses these fields.
	storage  registry.Storage // of this host, as it was last scanned
	measured time.Time
	hasMany  bool // the last report had more than manyDisks
}

// NewStorage connects a Storage to the parts that it uses.
func NewStorage(lh *local.Host, rc *records.Records, ps *peers.Peers, table *processes.Table, transfer *snapshots.Transfer, rn *tasks.Runner) *Storage {
	sg := &Storage{local: lh, records: rc, peers: ps, table: table, transfer: transfer, tasks: rn, scrubbed: loadScrubRecord(lh.State)}
	rn.Register(client.TaskDiskCopy, tasks.Kind{Role: client.Operate, New: func() tasks.Work { return &diskCopying{storage: sg} }})
	return sg
}

// RemoveUnfinished deletes the files that an earlier daemon was filling when it ended.
func (sg *Storage) RemoveUnfinished() {
	files, _ := filepath.Glob(filepath.Join(sg.local.State, local.DisksDir, local.FillingPrefix+"*"))
	for _, path := range files {
		os.RemoveAll(path)
	}
}

// markCurrent writes the mark which says that this host's copies are current as long as c is the VM's claim.
func (sg *Storage) markCurrent(vm string, c world.DiskClaim) error {
	dir := sg.local.DiskDir(vm)
	if err := dir.MarkCurrent(vm, c); err != nil {
		return err
	}
	return sg.local.Account.GiveOne(dir.MarkFile())
}

// ScanStorage scans this host's disks, and reports whether anything has changed apart from their write counters.
func (sg *Storage) ScanStorage(now time.Time) (changed bool) {
	if sg.records.Settings().Witness {
		return false
	}
	var st registry.Storage
	if sg.local.OnDrive(func() error { st = sg.scan(); return nil }) != nil {
		return false // the last scan stands, and the health checks report the drive
	}
	return sg.takeScan(st, now)
}

// takeScan decides how much of a scan is worth a write to etcd. Its periods follow the wall clock, so that all servers write at
// the same moment.
func (sg *Storage) takeScan(st registry.Storage, now time.Time) (changed bool) {
	entered := func(period time.Duration) bool { return !now.Truncate(period).Equal(sg.measured.Truncate(period)) }
	same := sameDisks(st, sg.storage)
	if same && !entered(local.MeasureEvery) {
		return false
	}
	progress := st.ProgressSince(sg.storage)
	advanced := sg.storage.With(progress)
	if same && nearlySame(st, advanced) && !entered(time.Hour) {
		if len(progress) > 0 { // After a power cut, the write counters are the only evidence of a rollback, so they can't wait.
			sg.storage, sg.measured = advanced, now
		}
		return false
	}
	changed = !reflect.DeepEqual(st, advanced)
	sg.storage, sg.measured = st, now
	return changed
}

func (sg *Storage) scan() registry.Storage {
	local.NoteDrive(sg.local.State)
	root, _ := filepath.Abs(filepath.Join(sg.local.State, local.DisksDir))
	st := registry.Storage{Dir: root, Checked: sg.loadChecked()}
	st.Damage, st.Verified = sg.scrubbed.report()
	space := sg.local.System.Space(root)
	st.Size, st.Free = space.Size, space.Free>>20<<20
	entries, _ := os.ReadDir(root)
	locks := sync.OnceValue(sg.local.System.Locks)
	for _, e := range entries {
		if !e.IsDir() {
			continue
		}
		if files := sg.diskFiles(e.Name()); len(files.Disks) > 0 {
			if st.VMs == nil {
				st.VMs = map[string]registry.DiskFiles{}
			}
			if sg.table.HasReplica(e.Name()) {
				files.Written = time.Time{}
				open := sg.openDisks(e.Name(), locks())
				for address, d := range files.Disks {
					d.Count = max(d.Count, 1) - 1 // the last increment may not be durable yet
					d.Open = slices.Contains(open, address)
					files.Disks[address] = d
				}
			}
			st.VMs[e.Name()] = files
		}
	}
	return st
}

// Files describes this host's copies of a VM's disks as they are now. It is empty if the drive hangs.
func (sg *Storage) Files(vm string) registry.DiskFiles {
	found := make(chan registry.DiskFiles, 1)
	if sg.local.OnDrive(func() error { found <- sg.diskFiles(vm); return nil }) != nil {
		return registry.DiskFiles{}
	}
	return <-found
}

// diskFiles describes this host's copies of a VM's disks. Copies with a damaged mark are stale.
func (sg *Storage) diskFiles(vm string) registry.DiskFiles {
	dir := sg.local.DiskDir(vm)
	list, _ := dir.List()
	files := registry.DiskFiles{Disks: map[string]registry.DiskFile{}}
	for address, info := range list {
		g := dir.Generation(address)
		files.Disks[address] = registry.DiskFile{Size: uint64(info.Size()), Used: local.UsedBytes(info), Series: g.Series, Count: g.Count, SetAside: dir.FormerAddress(address),
			Arriving: dir.IsArriving(address)}
		if written := info.ModTime().UTC().Truncate(time.Second); written.After(files.Written) {
			files.Written = written
		}
	}
	if mark, err := dir.Mark(); err == nil {
		distrusted := dir.DistrustedMark()
		files.Incomplete, files.Claims, files.Distrusted = mark.Copy || distrusted.Copy, claimsOf(mark), claimsOf(distrusted)
	}
	return files
}

func claimsOf(mark world.DiskMark) (list []registry.Claim) {
	for _, c := range mark.Current {
		list = append(list, registry.Claim{Epoch: uint64(c.Epoch), Owner: c.Owner})
	}
	return list
}

// nearlySame reports whether two reports differ by at most 1% in the space that is used or free. Such small differences are
// ignored, because any log file on the same drive causes them all the time.
func nearlySame(a, b registry.Storage) bool {
	near := func(x, y uint64) bool { return max(x, y)-min(x, y) <= x/100 }
	return a.Size == b.Size && near(a.Free, b.Free) && maps.EqualFunc(a.VMs, b.VMs, func(x, y registry.DiskFiles) bool {
		return slices.Equal(x.Distrusted, y.Distrusted) && maps.EqualFunc(x.Disks, y.Disks, func(d, e registry.DiskFile) bool {
			used := d.Used
			d.Used = e.Used
			return d == e && near(used, e.Used)
		})
	})
}

// sameDisks compares two reports, apart from the space that is used and free.
func sameDisks(a, b registry.Storage) bool {
	sameFindings := slices.Equal(a.Damage, b.Damage) && maps.Equal(a.Verified, b.Verified)
	return sameFindings && maps.Equal(a.Checked, b.Checked) && maps.EqualFunc(a.VMs, b.VMs, func(x, y registry.DiskFiles) bool {
		return x.Incomplete == y.Incomplete && x.Written.Equal(y.Written) && slices.Equal(x.Claims, y.Claims) &&
			maps.EqualFunc(x.Disks, y.Disks, func(d, e registry.DiskFile) bool {
				return d.Size == e.Size && d.Open == e.Open && d.Arriving == e.Arriving
			})
	})
}

// ReportStorage writes the result of the last scan to etcd. It also puts that result into s, so that this host plans by it even
// if the write fails.
func (sg *Storage) ReportStorage(ctx context.Context, c *etcd.Client, s *registry.Snapshot) {
	if sg.measured.IsZero() {
		return // the drive has not answered yet
	}
	if !sg.markRolledBackStale(ctx, c, s) {
		s.Storage[sg.records.Self()] = sg.storage // the earlier report stays in etcd, as evidence for the next turn
		return
	}
	if !reflect.DeepEqual(s.Storage[sg.records.Self()], sg.storage) {
		sg.warnOfManyDisks(ctx, c)
		_ = c.SaveStorage(ctx, s, sg.records.Self(), &sg.storage) // the next turn tries again
		s.Storage[sg.records.Self()] = sg.storage
	}
}

// markRolledBackStale marks this host's copies as stale if they are older than the host has reported before. Their mark was rolled
// back with them, and may still name the newest claim. It returns false if a mark could not be written.
func (sg *Storage) markRolledBackStale(ctx context.Context, c *etcd.Client, s *registry.Snapshot) (done bool) {
	done = true
	for vm, files := range sg.storage.VMs {
		reported := s.Storage[sg.records.Self()].VMs[vm]
		if len(files.Claims) == 0 || !files.EarlierThan(reported) || sg.table.HasReplica(vm) || !sg.diskFiles(vm).EarlierThan(reported) {
			continue
		}
		text := "the disks on " + sg.records.Self() + " are older than that host has reported before, so they are stale: was its file system rolled back?"
		dir := sg.local.DiskDir(vm)
		if err := sg.local.OnDrive(func() error { return errors.Join(dir.MarkStale(vm), sg.local.Account.GiveOne(dir.MarkFile())) }); err != nil {
			text, done = text+" "+err.Error(), false
		}
		sg.records.Complain(ctx, c, vm, text)
		files.Claims = nil
		sg.storage.VMs[vm] = files
	}
	return done
}

// PruneDisks deletes the copies that this host need not keep.
func (sg *Storage) PruneDisks(ctx context.Context, c *etcd.Client, s *registry.Snapshot) {
	for vm, files := range sg.storage.VMs {
		for disk := range files.Disks {
			why := sg.whyUnneeded(s, vm, disk)
			if why == "" || slices.Contains(sg.openDisks(vm, sg.local.System.Locks()), disk) {
				continue
			}
			if err := sg.local.OnDrive(func() error { return sg.local.DiskDir(vm).Remove(disk) }); errors.Is(err, local.ErrDriveHangs) {
				return // Deleting a large file may take that long.
			} else if err != nil {
				sg.records.Complain(ctx, c, vm, "the copy of "+disk+" on "+sg.records.Self()+" can't be deleted: "+err.Error())
				continue
			}
			sg.local.Log.Info("the copy of a disk was deleted", "vm", vm, "disk", disk, "why", why)
		}
	}
	for disk := range s.Discards {
		if _, used := observe.UserOf(s, disk); s.Kept(disk) || !used && len(observe.HoldersOf(s, disk)) == 0 {
			_ = c.SaveDiscard(ctx, s, disk, nil) // After a failure, any host removes the request later.
		}
	}
}

// whyUnneeded returns the reason for deleting this host's copy of a disk, or "" if the copy must stay.
func (sg *Storage) whyUnneeded(s *registry.Snapshot, vm, disk string) string {
	p, runs := sg.table.ReplicaOf(vm)
	_, discarded := s.Discards[disk]
	v, used := observe.UserOf(s, disk)
	target := runs && p.Status.DiskMove != nil && p.Status.DiskMove.To == disk
	switch {
	case target && p.Status.DiskMove.Phase != "":
		return "" // the VM's record names the disk only when the move ends
	case discarded && !used && !s.Kept(disk):
		return "an operator asked for it"
	case target && !used && !s.Kept(disk) && p.Status.DiskMove.Error != "":
		return "the move to this disk was abandoned"
	case used && !runs && isSurplus(s, v, sg.records.Self()):
		return "two other hosts have current copies"
	case used && !runs && leftByMove(s, v, sg.records.Self()):
		return "the move to this host was abandoned"
	}
	return ""
}

// isSurplus reports whether a host has a stale copy of a protected VM's disks, while the hosts that are up have current copies for
// the primary and all its backups.
func isSurplus(s *registry.Snapshot, v registry.VM, host string) bool {
	current := observe.CurrentHosts(s, v)
	enoughOthers := len(observe.UpHosts(s, current)) > max(v.Spec.Backups, 1)
	return v.FT && enoughOthers && !slices.Contains(current, host) && !s.MayBeNewer(v, host)
}

// leftByMove reports whether a host's incomplete copy is left over from an abandoned migration of a VM without FT, which still
// runs on its old host.
func leftByMove(s *registry.Snapshot, v registry.VM, host string) bool {
	abandoned := v.Move != nil && v.Move.To == host && v.Move.Over != ""
	runs := s.Copies[v.Name][s.Claims[v.Name].Node].Alive && len(observe.UpHosts(s, observe.CurrentHosts(s, v))) > 0
	worthless := s.Storage[host].VMs[v.Name].Incomplete && !s.MayBeNewer(v, host)
	return abandoned && runs && !v.FT && s.Provisioning(v) == nil && worthless
}

// Discard has all hosts delete their copies of some replicated disks, once no VM uses them.
func Discard(ctx context.Context, c *etcd.Client, s *registry.Snapshot, disks ...string) error {
	for _, disk := range disks {
		if err := c.SaveDiscard(ctx, s, disk, &registry.Discard{Asked: time.Now().UTC()}); err != nil {
			return err
		}
	}
	return nil
}

// WithdrawDiscards ends the requests to delete disks that a VM keeps. An older daemon leaves such
// a request behind when it gives the disk back to the VM.
func WithdrawDiscards(ctx context.Context, c *etcd.Client, s *registry.Snapshot, v registry.VM) error {
	for disk := range s.Discards {
		if !v.Keeps(disk) {
			continue
		}
		if err := c.SaveDiscard(ctx, s, disk, nil); err != nil && !errors.Is(err, etcd.ErrChanged) { // another host may be faster
			return err
		}
	}
	return nil
}
