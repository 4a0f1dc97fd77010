// SPDX-License-Identifier: Apache-2.0

package archives

import (
	"context"
	"errors"
	"fmt"
	"time"

	"tandem/client"
	"tandem/internal/cluster/etcd"
	"tandem/internal/cluster/node/records"
	"tandem/internal/cluster/registry"
	"tandem/internal/cluster/vmspec"
	"tandem/internal/host/rewind"
	"tandem/internal/services/archive"
)

// verifyAgain is how soon a verification is repeated that has failed or was interrupted.
const verifyAgain = time.Hour

// Verify begins to rehearse a restore: it reads all of a base, and replays the log up to a moment.
func (rw *Rewinder) Verify(ctx context.Context, vm string, q client.Moment) (client.ArchiveJob, error) {
	return rw.beginVerify(ctx, vm, q, false)
}

// beginVerify is Verify, which with old also restores an earlier moment.
func (rw *Rewinder) beginVerify(ctx context.Context, vm string, q client.Moment, old bool) (client.ArchiveJob, error) {
	_, s, err := rw.Records.Load(ctx)
	if err != nil {
		return client.ArchiveJob{}, err
	}
	v, _ := s.VM(vm)
	counts := isLatestOf(v, q) // for the VM's status
	src, err := sourceOf(ctx, s, vm, q)
	if counts && errors.Is(err, errUnopened) {
		rw.recordCheck(ctx, v, "", err)
	}
	if err != nil {
		return client.ArchiveJob{}, err
	}
	j := &job{of: vm, state: client.ArchiveJob{VM: vm, Time: q.Time}}
	return rw.start(ctx, j, func(ctx context.Context) error {
		lacks, err := "", rw.verify(ctx, j, src, q.Time)
		if counts && err == nil {
			lacks, err = src.review(ctx, vmspec.ArchivingOf(v.Spec).Keep, old, func(m archive.Moment) error {
				return rw.replay(ctx, j, src, m, func(r *rewind.Job) error { _, err := r.Verify(ctx); return err })
			})
		}
		if lacks != "" {
			j.warn("%s", lacks)
		}
		if counts && ctx.Err() == nil {
			rw.recordCheck(ctx, v, lacks, err)
		}
		return err
	})
}

func (rw *Rewinder) verify(ctx context.Context, j *job, src source, t time.Time) error {
	m, err := src.find(ctx, t, time.Time{})
	if err != nil {
		return err
	}
	var result rewind.Result
	err = rw.replay(ctx, j, src, m, func(r *rewind.Job) (err error) { result, err = r.Verify(ctx); return err })
	j.change(func(s *client.ArchiveJob) {
		s.Time, s.Checks, s.Warnings = archive.TimeOf(m.Time), result.Checks, src.warnings(m)
	})
	if err == nil && m.Cut && t.IsZero() {
		return archive.NewLoss(errors.New("a part of the newest log is missing"), m.Time)
	}
	return err
}

// recordCheck records the outcome of a verification. After a failure the VM gets a new base (session.Policy).
func (rw *Rewinder) recordCheck(ctx context.Context, v client.VM, lacks string, outcome error) {
	ctx, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()
	_ = rw.Records.Retry(ctx, func(c *etcd.Client, s *registry.Snapshot) error { // without a record, it is repeated
		if now, _ := s.VM(v.Name); !now.Made.Equal(v.Made) {
			return records.ErrForgotten
		}
		r, text := s.ArchiveCheck(v), "a restore from the archive was rehearsed, and is exact"
		r.Ended, r.Error = time.Now().UTC(), ""
		if outcome != nil {
			r.Error = fmt.Sprintf("%.400s", explain(outcome))
			text = "the rehearsal of a restore from the archive failed: " + r.Error
		} else {
			r.Lacks = lacks
		}
		if errors.As(outcome, new(*archive.PackError)) || errors.Is(outcome, rewind.ErrDiverged) {
			r.Damaged = r.Ended
		}
		err := c.SaveArchiveCheck(ctx, s, v.Name, &r)
		if err == nil {
			rw.Records.Event(ctx, c, v.Name, "archive", 0, "%s", text)
		}
		return err
	})
}

// KeepVerifying begins the verifications that are due, of the VMs whose primaries are here and are being archived.
func (rw *Rewinder) KeepVerifying(ctx context.Context, c *etcd.Client, s *registry.Snapshot, now time.Time) {
	for vm, report := range s.Alive[rw.Records.Self()].Archived {
		v, exists := s.VM(vm)
		r := s.ArchiveCheck(v)
		if !exists || report.Last == 0 || len(rw.replays) > 0 || !verifyIsDue(r, vmspec.ArchivingOf(v.Spec).Verify, report.Base, now) {
			continue
		}
		if r.Began = now.UTC(); c.SaveArchiveCheck(ctx, s, vm, &r) == nil {
			rw.Local.Go(func() {
				if _, err := rw.beginVerify(ctx, vm, client.Moment{}, oldIsDue()); err != nil {
					rw.Local.Log.Warn("the rehearsal of a restore could not begin", "vm", vm, "err", err)
				}
			})
		}
		return
	}
}

// verifyIsDue has the first verification follow a VM's first base soon, and the others each other at an interval.
func verifyIsDue(r registry.ArchiveCheck, every time.Duration, base, now time.Time) bool {
	again := min(every, verifyAgain)
	switch {
	case every == 0 || now.Sub(r.Began).Abs() < again:
		return false
	case r.Ended.IsZero():
		return now.Sub(r.Made) >= again
	case r.Error != "":
		return base.After(r.Ended) && now.Sub(r.Ended) >= again
	}
	return now.Sub(r.Ended).Abs() >= every
}
