// SPDX-License-Identifier: Apache-2.0

package node

import (
	"context"
	"errors"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"syscall"
	"time"

	"tandem/etcd"
	"tandem/host/atomicfile"
	"tandem/host/site"
	"tandem/registry"
	"tandem/world"
)

// This host's copies of replicated disks: what it reports of them, and when it deletes them.

const (
	// disksDir is in STATE. It has a site.DiskDir for each VM, and files that are being filled.
	disksDir = "disks"
	// fillingPrefix begins the name of such a file. No VM's name begins with a dot.
	fillingPrefix = ".filling-"
	// measureEvery is how often sizes that change all the time are reported.
	measureEvery = 10 * time.Second
)

func (n *Node) diskDir(vm string) site.DiskDir {
	return site.DiskDir(filepath.Join(n.opt.State, disksDir, vm))
}

// makeDiskDir makes the directory for a VM's disks, in which its copies write.
func (n *Node) makeDiskDir(vm string) error {
	if err := checkDriveMounted(n.opt.State); err != nil {
		return err
	}
	return n.makeEmptyDiskDir(vm)
}

// makeDiskDirFor is makeDiskDir for a copy that starts. One without replicated disks needs no drive.
func (n *Node) makeDiskDirFor(vm string, spec registry.Spec) error {
	if len(replicatedDisks(spec)) == 0 {
		return n.makeEmptyDiskDir(vm)
	}
	return n.makeDiskDir(vm)
}

func (n *Node) makeEmptyDiskDir(vm string) error {
	dir := string(n.diskDir(vm))
	if err := os.Mkdir(dir, 0o700); err != nil && !errors.Is(err, fs.ErrExist) {
		return err
	}
	return errors.Join(n.account.giveOne(dir), atomicfile.SyncDir(filepath.Dir(dir)))
}

// removeUnfinished deletes the files that an earlier daemon was filling when it ended.
func (n *Node) removeUnfinished() {
	files, _ := filepath.Glob(filepath.Join(n.opt.State, disksDir, fillingPrefix+"*"))
	for _, path := range files {
		os.RemoveAll(path)
	}
}

// markCurrent notes that this host's copies are current if a claim is won.
func (n *Node) markCurrent(vm string, c world.DiskClaim) error {
	dir := n.diskDir(vm)
	if err := dir.MarkCurrent(vm, c); err != nil {
		return err
	}
	return n.account.giveOne(dir.MarkFile())
}

// scanStorage looks at this host's disks, and reports whether there is something new to tell.
func (n *Node) scanStorage(now time.Time) (changed bool) {
	if n.set.Witness {
		return false
	}
	noteDrive(n.opt.State)
	root, _ := filepath.Abs(filepath.Join(n.opt.State, disksDir))
	st := registry.Storage{Dir: root}
	var fsys syscall.Statfs_t
	if syscall.Statfs(root, &fsys) == nil {
		st.Size, st.Free = fsys.Blocks*uint64(fsys.Bsize), fsys.Bavail*uint64(fsys.Bsize)>>20<<20
	}
	entries, _ := os.ReadDir(root)
	for _, e := range entries {
		if !e.IsDir() {
			continue
		}
		if files := n.diskFiles(e.Name()); len(files.Disks) > 0 {
			if st.VMs == nil {
				st.VMs = map[string]registry.DiskFiles{}
			}
			if p := n.procs[e.Name()]; p != nil && p.alive {
				files.Written = time.Time{}
				for address, d := range files.Disks {
					d.Count = max(d.Count, 1) - 1 // the last increment may not be durable yet
					files.Disks[address] = d
				}
			}
			st.VMs[e.Name()] = files
		}
	}
	if sameDisks(st, n.storage) && now.Sub(n.measured) < measureEvery {
		return false
	}
	changed = !reflect.DeepEqual(st, n.storage)
	n.storage, n.measured = st, now
	return changed
}

// diskFiles describes this host's copies of a VM's disks. Copies with a damaged mark are stale.
func (n *Node) diskFiles(vm string) registry.DiskFiles {
	dir := n.diskDir(vm)
	list, _ := dir.List()
	files := registry.DiskFiles{Disks: map[string]registry.DiskFile{}}
	for address, info := range list {
		g := dir.Generation(address)
		files.Disks[address] = registry.DiskFile{Size: uint64(info.Size()), Used: usedBytes(info), Series: g.Series, Count: g.Count}
		if written := info.ModTime().UTC().Truncate(time.Second); written.After(files.Written) {
			files.Written = written
		}
	}
	if mark, err := dir.Mark(); err == nil {
		files.Incomplete = mark.Copy
		for _, c := range mark.Current {
			files.Claims = append(files.Claims, registry.Claim{Epoch: uint64(c.Epoch), Owner: c.Owner})
		}
	}
	return files
}

// usedBytes is the space that a sparse file takes.
func usedBytes(info fs.FileInfo) uint64 { return uint64(info.Sys().(*syscall.Stat_t).Blocks) * 512 }

// sameDisks compares two reports, apart from the space that is used and free.
func sameDisks(a, b registry.Storage) bool {
	return maps.EqualFunc(a.VMs, b.VMs, func(x, y registry.DiskFiles) bool {
		return x.Incomplete == y.Incomplete && x.Written.Equal(y.Written) && slices.Equal(x.Claims, y.Claims) &&
			maps.EqualFunc(x.Disks, y.Disks, func(d, e registry.DiskFile) bool { return d.Size == e.Size })
	})
}

// reportStorage tells etcd what the last scan found. This host plans by the scan in any case.
func (n *Node) reportStorage(ctx context.Context, c *etcd.Client, s *registry.Snapshot) {
	if !n.disownRolledBack(ctx, c, s) {
		s.Storage[n.set.Name] = n.storage // the earlier report stays in etcd, as evidence for the next turn
		return
	}
	if !reflect.DeepEqual(s.Storage[n.set.Name], n.storage) {
		_ = c.SaveStorage(ctx, s, n.set.Name, &n.storage) // the next turn tries again
		s.Storage[n.set.Name] = n.storage
	}
}

// disownRolledBack marks the copies as stale that are older than this host has reported them to be. Their mark
// was rolled back with them, and may still name the newest claim. It reports false if a mark could not be written.
func (n *Node) disownRolledBack(ctx context.Context, c *etcd.Client, s *registry.Snapshot) (done bool) {
	done = true
	for vm, files := range n.storage.VMs {
		reported := s.Storage[n.set.Name].VMs[vm]
		if len(files.Claims) == 0 || !files.EarlierThan(reported) || n.hasReplica(vm) || !n.diskFiles(vm).EarlierThan(reported) {
			continue
		}
		text := "the disks on " + n.set.Name + " are older than that host has reported before, so they are stale: was its file system rolled back?"
		if err := errors.Join(n.diskDir(vm).MarkStale(vm), n.account.giveOne(n.diskDir(vm).MarkFile())); err != nil {
			text, done = text+" "+err.Error(), false
		}
		n.complain(ctx, c, vm, text)
		files.Claims = nil
		n.storage.VMs[vm] = files
	}
	return done
}

// pruneDisks deletes the copies that this host need not keep.
func (n *Node) pruneDisks(ctx context.Context, c *etcd.Client, s *registry.Snapshot) {
	for vm, files := range n.storage.VMs {
		for disk := range files.Disks {
			why := n.whyUnneeded(s, vm, disk)
			if why == "" {
				continue
			}
			if err := n.diskDir(vm).Remove(disk); err != nil {
				n.complain(ctx, c, vm, "the copy of "+disk+" on "+n.set.Name+" can't be deleted: "+err.Error())
				continue
			}
			n.opt.Log.Info("the copy of a disk was deleted", "vm", vm, "disk", disk, "why", why)
		}
	}
	for disk := range s.Discards {
		if _, used := userOf(s, disk); s.Kept(disk) || !used && len(holdersOf(s, disk)) == 0 {
			_ = c.SaveDiscard(ctx, s, disk, nil) // any host may, at any time
		}
	}
}

// whyUnneeded says why this host's copy of a disk is to be deleted; empty if it stays.
func (n *Node) whyUnneeded(s *registry.Snapshot, vm, disk string) string {
	p := n.procs[vm]
	runs := p != nil && p.alive
	_, discarded := s.Discards[disk]
	v, used := userOf(s, disk)
	current := currentHosts(s, v)
	target := runs && p.status.DiskMove != nil && p.status.DiskMove.To == disk
	switch {
	case target && p.status.DiskMove.Phase != "":
		return "" // the VM's record names the disk only when the move ends
	case discarded && !used && !s.Kept(disk):
		return "an operator asked for it"
	case target && !used && !s.Kept(disk) && p.status.DiskMove.Error != "":
		return "the move to this disk was abandoned"
	case used && !runs && !slices.Contains(current, n.set.Name) && len(upHosts(s, current)) > max(v.Spec.Backups, 1) && v.FT:
		return "two other hosts have current copies"
	}
	return ""
}

// userOf finds the VM that has a replicated disk in one of its drives.
func userOf(s *registry.Snapshot, disk string) (registry.VM, bool) {
	for _, v := range s.VMs {
		if slices.Contains(replicatedDisks(v.Spec), disk) {
			return v, true
		}
	}
	return registry.VM{}, false
}

// holdersOf are the hosts that have a copy of a replicated disk.
func holdersOf(s *registry.Snapshot, disk string) (hosts []string) {
	for _, h := range s.Nodes {
		for _, files := range s.Storage[h.Name].VMs {
			if files.HasAll([]string{disk}) {
				hosts = append(hosts, h.Name)
			}
		}
	}
	return hosts
}

// discard has all hosts delete their copies of some replicated disks, once no VM uses them.
func discard(ctx context.Context, c *etcd.Client, s *registry.Snapshot, disks ...string) error {
	for _, disk := range disks {
		if err := c.SaveDiscard(ctx, s, disk, &registry.Discard{Asked: time.Now().UTC()}); err != nil {
			return err
		}
	}
	return nil
}

// withdrawDiscards ends the requests to delete disks that a VM keeps. An older daemon leaves such
// a request behind when it gives the disk back to the VM.
func withdrawDiscards(ctx context.Context, c *etcd.Client, s *registry.Snapshot, v registry.VM) error {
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
