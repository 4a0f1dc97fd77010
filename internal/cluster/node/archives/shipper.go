// SPDX-License-Identifier: Apache-2.0

package archives

import (
	"context"
	"maps"
	"os"
	"path/filepath"
	"sync"
	"time"

	"tandem/client"
	"tandem/internal/cluster/node/local"
	"tandem/internal/cluster/node/processes"
	"tandem/internal/cluster/node/records"
	"tandem/internal/cluster/node/snapshots"
	"tandem/internal/cluster/observe"
	"tandem/internal/cluster/registry"
	"tandem/internal/host/ship"
	"tandem/internal/services/archive"
)

// spoolDir is in the state directory. It has a directory for each archive's ID, which holds the spool of each VM.
const spoolDir = "archive"

// Shipper connects this host's replicas to their archives.
type Shipper struct {
	local    *local.Host
	records  *records.Records
	table    *processes.Table
	transfer *snapshots.Transfer
	arrivals *Arrivals

	mu       sync.Mutex
	targets  map[string]*target  // by the archive's name
	sessions map[string]*session // by VM
}

// NewShipper connects a Shipper to the parts that it uses.
func NewShipper(lh *local.Host, rc *records.Records, table *processes.Table, tf *snapshots.Transfer, ar *Arrivals) *Shipper {
	return &Shipper{local: lh, records: rc, table: table, transfer: tf, arrivals: ar, targets: map[string]*target{}, sessions: map[string]*session{}}
}

// target is an archive with its spools. It lasts as long as its address, its key, its credentials and its settings stay the same.
type target struct {
	registry.Archive
	host *local.Host
	dir  string
	ctx  context.Context
	end  context.CancelFunc

	opened  *archive.Archive // shared by all VMs, so that they share its rate limits
	invalid error            // why the archive could not be opened
	standby standby

	mu      sync.Mutex
	outlets map[string]*outlet // by VM
}

// outlet is the spool through which one VM's history is uploaded to a target.
type outlet struct {
	history *archive.History
	spool   *ship.Spool
	meter   archive.Meter
	since   time.Time
}

func (o *outlet) traffic() client.ArchiveTraffic {
	m := &o.meter
	return client.ArchiveTraffic{Since: o.since, Puts: m.Puts.Load(), Gets: m.Gets.Load(), Lists: m.Lists.Load(), Uploaded: m.Uploaded.Load(), Downloaded: m.Downloaded.Load()}
}

// outlet returns a VM's outlet. The first call opens the spool and starts the upload.
func (t *target) outlet(vm string) (o *outlet, err error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.outlets[vm] != nil || t.invalid != nil {
		return t.outlets[vm], t.invalid
	}
	o = &outlet{since: time.Now().UTC()}
	o.history = t.opened.Of(vm).Metered(&o.meter)
	if o.spool, err = ship.OpenSpool(o.history, filepath.Join(t.dir, vm), ship.SpoolLimit); err != nil {
		return nil, err
	}
	t.outlets[vm] = o
	t.host.Go(func() { o.spool.Upload(t.ctx) })
	return o, nil
}

// reports says for each VM whether this host could continue its history after a failover, and whether it still has log to upload.
func (t *target) reports() map[string]registry.Archived {
	reports := map[string]registry.Archived{}
	for vm, why := range t.standby.found() {
		reports[vm] = registry.Archived{Archive: t.ID, Unready: why, Ready: why == ""}
	}
	if !t.mu.TryLock() { // a spool is being opened, and the host's report must not wait for a drive
		return reports
	}
	defer t.mu.Unlock()
	for vm, o := range t.outlets {
		if since := o.spool.Waiting(); !since.IsZero() {
			reports[vm] = registry.Archived{Archive: t.ID, Unready: reports[vm].Unready, Ready: reports[vm].Ready, Waiting: since.UTC()}
		}
	}
	return reports
}

// resume uploads the spools that an earlier daemon has left. After the loss of a host, that can close a gap in a history.
func (t *target) resume() {
	vms, _ := os.ReadDir(t.dir)
	for _, vm := range vms {
		if _, err := t.outlet(vm.Name()); err != nil {
			t.host.Log.Warn("cannot upload the log that is buffered for an archive", "vm", vm.Name(), "err", err)
		}
	}
}

// Keep brings the sessions up to date with the records.
func (sh *Shipper) Keep(ctx context.Context, s *registry.Snapshot) {
	sh.mu.Lock()
	defer sh.mu.Unlock()
	sh.keepTargets(ctx, unsealed(sh.records, s))
	for vm, old := range sh.sessions {
		if p, alive := sh.table.ReplicaOf(vm); !alive || p.Token != old.token {
			old.retired.Store(true) // The session reads the rest of the log before it ends.
			delete(sh.sessions, vm)
		}
	}
	for _, p := range sh.table.Replicas() {
		v, _ := s.VM(p.VM)
		want, known := sh.configFor(s, v, p)
		old := sh.sessions[p.VM]
		unchanged := old != nil && old.sessionConfig == want
		unneeded := old == nil && !v.Spec.HadArchive()
		if !known || unchanged || unneeded {
			continue
		}
		next := &session{Shipper: sh, sessionConfig: want, vm: p.VM, author: authorOf(s, v), replica: p, done: make(chan struct{})}
		within, end := context.WithCancel(ctx)
		next.end, sh.sessions[p.VM] = end, next
		sh.local.Go(func() { next.run(within, old) })
	}
}

func (sh *Shipper) keepTargets(ctx context.Context, s *registry.Snapshot) {
	for name, t := range sh.targets {
		r := s.Archives[name]
		r.AppendOnly, r.Confirmed = t.AppendOnly, t.Confirmed // A change of these needs no new target.
		if r == t.Archive {
			continue
		}
		t.end()
		delete(sh.targets, name)
		if r.ID != t.ID {
			sh.local.Go(func() { os.RemoveAll(t.dir) })
		}
	}
	for name, r := range s.Archives {
		if sh.targets[name] == nil {
			t := &target{Archive: r, host: sh.local, dir: filepath.Join(sh.local.State, spoolDir, filepath.Base(r.ID)), outlets: map[string]*outlet{}}
			t.ctx, t.end = context.WithCancel(ctx)
			sh.targets[name] = t
			t.opened, t.invalid = open(r, time.Time{})
			if t.invalid == nil && !sh.local.Witness {
				sh.local.Go(func() { t.standby.keep(t.ctx, sh.records, t.ID, t.opened) })
			}
			sh.local.Go(t.resume)
		}
	}
}

// sessionConfig is the configuration of a session. When it changes, the session is replaced.
type sessionConfig struct {
	token  string
	target *target // nil if the VM has no archive
	run    archive.Run
	leads  bool
}

// configFor returns the session that a replica needs. That is unknown for a primary that does not own the VM's claim.
func (sh *Shipper) configFor(s *registry.Snapshot, v registry.VM, p processes.Replica) (w sessionConfig, known bool) {
	claim, began := s.Claims[v.Name], s.States[v.Name].Epoch
	w = sessionConfig{p.Token, sh.targets[v.Spec.Archive().Name], runOf(s, v, began), p.Status.Role == observe.RolePrimary}
	return w, p.Status.Role != "" && (!w.leads || claim.Owner == p.Token && claim.Epoch >= began)
}

// Reports says how far the archives of this host's primaries have come, and what is wrong with others.
func (sh *Shipper) Reports() map[string]registry.Archived {
	sh.mu.Lock()
	defer sh.mu.Unlock()
	reports := map[string]registry.Archived{}
	for _, t := range sh.targets {
		maps.Copy(reports, t.reports())
	}
	for vm, s := range sh.sessions {
		if s.leads && s.target != nil {
			reports[vm] = s.report()
		}
	}
	return reports
}
