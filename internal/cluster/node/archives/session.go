// SPDX-License-Identifier: Apache-2.0

package archives

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"sync/atomic"
	"time"

	"tandem/client"
	"tandem/internal/base/async"
	"tandem/internal/cluster/node/local"
	"tandem/internal/cluster/node/processes"
	"tandem/internal/cluster/observe"
	"tandem/internal/cluster/registry"
	"tandem/internal/cluster/vmspec"
	"tandem/internal/core/history"
	"tandem/internal/host/feed"
	"tandem/internal/host/ship"
	"tandem/internal/host/snapshot"
	"tandem/internal/host/volume"
	"tandem/internal/machine/event"
	"tandem/internal/services/archive"
	"tandem/internal/services/filedisk"
)

// session connects one replica to its VM's archive. It implements ship.VM.
type session struct {
	*Shipper
	sessionConfig
	vm      string
	author  archive.Author
	replica processes.Replica

	end     context.CancelFunc
	done    chan struct{}
	retired atomic.Bool // its replica has ended

	outlet  atomic.Pointer[outlet]
	writer  atomic.Pointer[ship.Writer]
	failure atomic.Pointer[ship.Progress] // why there is no writer
}

// run ends the earlier session, if any, and then connects to the replica until that ends, reconnecting after each error.
func (s *session) run(ctx context.Context, earlier *session) {
	defer close(s.done)
	defer s.end()
	if earlier != nil {
		earlier.end()
		<-earlier.done
	}
	var since time.Time
	_ = local.RetryWhile(ctx, func(error) bool { return s.target != nil && !s.retired.Load() }, func() error { // the reports have the error
		err := s.connect(ctx)
		if s.writer.Swap(nil) != nil || since.IsZero() {
			since = time.Now()
		}
		s.failure.Store(&ship.Progress{Trouble: err, Since: since})
		return err
	})
}

func (s *session) connect(ctx context.Context) error {
	raw, err := s.replica.DialArchive(ctx)
	if err != nil {
		return fmt.Errorf("the primary does not send its log: %w", err)
	}
	conn := feed.NewConn(raw)
	defer conn.Close()
	switch {
	case s.target == nil:
		return conn.Send(history.Message{Kind: history.Stop})
	case !s.leads:
		return s.follow(ctx, conn)
	}
	o, err := s.target.outlet(s.vm)
	if err != nil {
		return err
	}
	memory := uint64(s.records.Newest().States[s.vm].Memory)
	w := ship.NewWriter(ship.Config{History: o.history.As(s.author).Continuing(s.arrivals.baseOf(s.vm)), Spool: o.spool, Branch: s.author.Branch, Run: s.sessionConfig.run, Interval: s.target.UploadEvery(),
		Dir: s.target.dir, Memory: memory, VM: s}, conn)
	s.outlet.Store(o)
	s.writer.Store(w)
	return w.Ship(ctx)
}

// follow tells a backup how much of the log is archived, so that the backup keeps the rest in case it becomes the primary.
func (s *session) follow(ctx context.Context, conn *feed.Conn) error {
	err := conn.Send(history.Message{Kind: history.Follow})
	for err == nil {
		if !async.Sleep(ctx, local.BeatEvery) {
			return ctx.Err()
		}
		now, m := s.records.Newest(), history.Message{Kind: history.Forget}
		if r := now.Alive[now.Claims[s.vm].Node].Archived[s.vm]; r.Archive == s.target.ID && r.Run == uint64(s.sessionConfig.run) {
			m.Seq = event.Seq(r.Last)
		}
		err = conn.Send(m)
	}
	return err
}

func (s *session) report() registry.Archived {
	var p ship.Progress
	if w := s.writer.Load(); w != nil {
		p = w.Progress()
	} else if failure := s.failure.Load(); failure != nil {
		p = *failure
	}
	r := registry.Archived{Archive: s.target.ID, Run: uint64(s.sessionConfig.run), Last: uint64(p.Last), Copied: p.Copied,
		Trouble: brief(p.Trouble), Since: p.Since.UTC(), Proven: p.Proven.UTC(), Damage: brief(p.Damage), Clock: brief(p.Clock)}
	if p.Saved != 0 {
		r.Saved, r.Base = archive.TimeOf(p.Saved), archive.TimeOf(p.Base)
	}
	for _, host := range p.Hosts {
		r.Hosts = append(r.Hosts, uint32(host))
	}
	if p.Rival != 0 {
		r.Rival = archive.TimeOf(p.Rival)
	}
	if o := s.outlet.Load(); o != nil {
		r.Traffic = o.traffic()
	}
	return r
}

// brief returns the beginning of an error's text, or nothing.
func brief(err error) string {
	if err == nil {
		return ""
	}
	return fmt.Sprintf("%.400s", err)
}

func (s *session) record() (*registry.Snapshot, registry.VM) {
	now := s.records.Newest()
	v, _ := now.VM(s.vm)
	return now, v
}

// Policy implements ship.VM.
func (s *session) Policy() ship.Policy {
	now, v := s.record()
	settings, check := v.Spec.Archive(), now.ArchiveChecks[v.Name]
	revision, _ := json.Marshal(definitionOf(now, v)) // it has nothing that could fail
	r := now.Archives[settings.Name]
	p := ship.Policy{Revision: string(revision), Pruning: archive.Pruning{Retention: archive.Retention{Keep: settings.Keep, Daily: settings.Daily}, Of: retentionOf},
		Prune: r.ID == s.target.ID && !r.AppendOnly, Damaged: archive.MillisOf(check.Damaged)}
	if check.Error != "" {
		p.CheckFailed = archive.MillisOf(check.Ended)
	}
	if observe.ArrivalOf(now, v) == nil {
		p.Compare = comparisonAsked(check, now.Verifications[v.Name].Completed)
	}
	return p
}

// comparisonAsked returns the time after which the disks must be compared with the archive: the end of the last verification of
// either. Damaged disks are not compared, because their repair may need the archive's data.
func comparisonAsked(check registry.ArchiveCheck, disks *client.VerifyRun) history.Millis {
	switch {
	case disks == nil:
		return archive.MillisOf(check.Ended)
	case disks.Unresolved > 0:
		return 0
	}
	return max(archive.MillisOf(check.Ended), archive.MillisOf(disks.Ended))
}

// Definition implements ship.VM.
func (s *session) Definition(ctx context.Context) (text json.RawMessage, files map[string]string, err error) {
	now, v := s.record()
	switch {
	case v.Name == "":
		return nil, nil, errors.New("the VM was deleted")
	case slices.ContainsFunc(v.Spec.Disks, volume.Disk.HasManyWriters):
		return nil, nil, vmspec.ErrManyWriters
	}
	d := definitionOf(now, v)
	if files, err = s.transfer.PinFiles(ctx, now, &d.Definition); err != nil {
		return nil, nil, err
	}
	text, err = json.Marshal(d)
	return text, files, err
}

// Data implements ship.VM.
func (s *session) Data(ctx context.Context, slot event.DeviceID, each func(start, end uint64)) error {
	_, v := s.record()
	address := "" // The records may lag behind the replica. Without an address, the whole disk counts as data.
	p, _ := s.table.ReplicaOf(s.vm)
	move := p.Status.DiskMove
	if int(slot) < len(v.Spec.Disks) && (move == nil || move.Slot != int(slot) || move.To == v.Spec.Disks[slot].Address()) {
		address = s.local.DiskDir(s.vm).Resolve(v.Spec.Disks[slot].Address())
	}
	if filedisk.IsArriving(address) { // its holes may be data that has not arrived
		address = ""
	}
	return snapshot.DataAt(ctx, address, each)
}

// Owners implements ship.VM. A VM without an archive reports no addresses, so the records stand in for its log.
func (s *session) Owners() map[history.Host][]string {
	now, owners := s.records.Newest(), map[history.Host][]string{}
	for vm, copies := range now.Copies {
		host := now.Claims[vm].Node
		v, _ := now.VM(vm)
		if vm == s.vm || !copies[host].Alive {
			continue
		}
		for _, h := range now.Alive[host].Archived[vm].Hosts {
			owners[history.Host(h)] = append(owners[history.Host(h)], vm)
		}
		card, _ := v.Spec.Route()
		seen, _ := netip.ParseAddr(copies[host].Guest) // it may be unknown
		for _, ip := range append(slices.Clip(card.Addresses), seen) {
			if ip.IsValid() {
				owners[history.HostOf(ip)] = append(owners[history.HostOf(ip)], vm)
			}
		}
	}
	return owners
}

// Notice implements ship.VM.
func (s *session) Notice(err error) { s.records.EventSoon(s.target.ctx, s.vm, "trouble", err.Error()) }
