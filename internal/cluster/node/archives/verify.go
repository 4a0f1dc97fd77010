// SPDX-License-Identifier: Apache-2.0

package archives

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"tandem/client"
	"tandem/internal/cluster/api"
	"tandem/internal/cluster/etcd"
	"tandem/internal/cluster/node/local"
	"tandem/internal/cluster/node/records"
	"tandem/internal/cluster/node/tasks"
	"tandem/internal/cluster/observe"
	"tandem/internal/cluster/registry"
	"tandem/internal/host/rewind"
	"tandem/internal/services/archive"
)

// verifyAgain is the delay before a failed or interrupted verification is repeated.
const verifyAgain = time.Hour

// verifying is the work of a task that rehearses a restore.
type verifying struct {
	reading

	Old    bool          `json:"old,omitempty"`   // it also restores an earlier moment
	Counts time.Time     `json:"counts,omitzero"` // VM.Made, if the outcome counts for the VM's status
	Keep   time.Duration `json:"keep,omitempty"`  // the VM's retention, if the outcome counts
	Scope  client.Scope  `json:"scope,omitzero"`  // of the token that has asked, which limits the partners

	trial *client.Trial // once it has run
}

// Verify begins to rehearse a restore: it reads all of a base, and replays the log up to a moment.
func (rw *Rewinder) Verify(ctx context.Context, vm string, q client.Moment) (client.ArchiveJob, error) {
	return rw.beginVerify(ctx, vm, q, false)
}

func (rw *Rewinder) beginVerify(ctx context.Context, vm string, q client.Moment, old bool) (client.ArchiveJob, error) {
	_, s, err := rw.Records.Load(ctx)
	if err != nil {
		return client.ArchiveJob{}, err
	}
	w := &verifying{reading: reading{rw: rw, Of: vm, At: q}, Old: old, Scope: api.Who(ctx).Scope}
	if v, _ := s.VM(vm); isLatestOf(v, q) {
		w.Counts, w.Keep = v.Made, v.Spec.Archive().Keep
	}
	if err = w.open(ctx); errors.Is(err, errUnopened) {
		w.record(ctx, "", err)
	}
	if err != nil {
		return client.ArchiveJob{}, err
	}
	t, err := rw.Tasks.Begin(ctx, tasks.Request{Kind: client.TaskArchiveVerify, VM: vm, Text: "rehearse a restore of " + vm + " from " + w.source.archive,
		Locks: registry.Locks{Changes: vm + "/rehearsal"}, Work: w, Accept: w.accept})
	return jobOf(t), err
}

func (w *verifying) accept(ctx context.Context, r *tasks.Run) error {
	r.SetResult(client.ArchiveJob{VM: w.Of, Time: w.At.Time})
	if w.find(ctx) != nil {
		return nil // The phase fails with the same error, and records it as the outcome.
	}
	err := w.claim(ctx, r, registry.Need{})
	if err != nil && r.Task().By == "" {
		w.record(ctx, "", err) // The verification was scheduled, so no user sees the error.
	}
	return err
}

func (w *verifying) Phases() []tasks.Phase { return []tasks.Phase{readPhase(w.rehearse)} }

func (w *verifying) rehearse(ctx context.Context, r *tasks.Run) error {
	lacks, err := "", w.verify(ctx, r)
	if !w.Counts.IsZero() && err == nil {
		lacks, err = w.source.review(ctx, w.Keep, w.Old, func(m archive.Moment) error {
			return w.replay(ctx, r, m, func(j *rewind.Job) error { _, err := j.Verify(ctx); return err })
		})
	}
	if lacks != "" {
		r.Warn("%s", lacks)
	}
	w.record(ctx, lacks, err)
	if err != nil {
		return api.Refuse("%v", explain(err)) // A refusal ends the task, whereas another error could be retried.
	}
	return nil
}

func (w *verifying) verify(ctx context.Context, r *tasks.Run) error {
	if err := w.find(ctx); err != nil {
		return err
	}
	m := *w.moment
	var result rewind.Result
	began := w.rw.Records.Newest()
	err := w.replay(ctx, r, m, func(j *rewind.Job) (err error) {
		if result, err = j.Verify(ctx); err != nil || result.Off {
			return err
		}
		if _, err = r.EmptyDir(local.SnapshotsDir); err == nil { // the trial needs none of the disks' files
			w.trial = w.try(ctx, r, began, j)
		}
		return cmp.Or(ctx.Err(), err)
	})
	r.SetResult(client.ArchiveJob{VM: w.Of, Time: archive.TimeOf(m.Time), Checks: result.Checks, Trial: w.trial})
	r.Warnings(w.source.warnings(m))
	if err == nil && m.Cut && w.At.Time.IsZero() {
		return archive.NewLoss(errors.New("a part of the newest log is missing"), m.Time)
	}
	return err
}

func (w *verifying) record(ctx context.Context, lacks string, outcome error) {
	if !w.Counts.IsZero() && ctx.Err() == nil {
		w.rw.recordCheck(ctx, registry.VM{Name: w.Of, Made: w.Counts}, lacks, w.trial, outcome)
	}
}

// recordCheck records the outcome of a verification. After a failure the VM gets a new base (session.Policy).
func (rw *Rewinder) recordCheck(ctx context.Context, v registry.VM, lacks string, tried *client.Trial, outcome error) {
	ctx, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()
	_ = rw.Records.Retry(ctx, func(c *etcd.Client, s *registry.Snapshot) error { // without a record, it is repeated
		if now, _ := s.VM(v.Name); !now.Is(v) {
			return records.ErrForgotten
		}
		r, text := s.ArchiveChecks[v.Name], "a restore from the archive was rehearsed, and is exact"
		r.Ended, r.Error = time.Now().UTC(), ""
		if outcome != nil {
			r.Error = fmt.Sprintf("%.400s", explain(outcome))
			text = "the rehearsal of a restore from the archive failed: " + r.Error
		} else {
			r.Lacks, r.Failing = lacks, tried.Failing()
			text = strings.Join(append([]string{text}, tried.Lines()...), "; ")
		}
		if errors.As(outcome, new(*archive.PackError)) || errors.Is(outcome, rewind.ErrDiverged) {
			r.Damaged = r.Ended
		}
		err := c.SaveSide(ctx, s, v, &r)
		if err == nil {
			rw.Records.Event(ctx, c, v.Name, "archive", 0, "%s", text)
		}
		return err
	})
}

// KeepVerifying begins the verifications that are due, of the VMs whose primaries are here and are being archived.
// It also repairs their disks.
func (rw *Rewinder) KeepVerifying(ctx context.Context, c *etcd.Client, s *registry.Snapshot, now time.Time) (failed error) {
	rw.keepRepairing(ctx, s)
	for vm, report := range s.Alive[rw.Records.Self()].Archived {
		v, exists := s.VM(vm)
		r := s.ArchiveChecks[v.Name]
		if !exists || report.Last == 0 || observe.ArrivalOf(s, v) != nil || len(rw.replays) > 0 || !verifyIsDue(r, v.Made, v.Spec.Archive().Verify, report.Base, now) {
			continue
		}
		r.Began = now.UTC()
		if failed = c.SaveSide(ctx, s, v, &r); failed == nil {
			rw.Local.Go(func() {
				if _, err := rw.beginVerify(ctx, vm, client.Moment{}, oldIsDue()); err != nil {
					rw.Local.Log.Warn("the rehearsal of a restore could not begin", "vm", vm, "err", err)
				}
			})
		}
		return failed
	}
	return failed
}

// verifyIsDue reports whether to verify a VM's archive now. The first verification comes soon after the first base, and later
// ones at the interval every.
func verifyIsDue(r registry.ArchiveCheck, made time.Time, every time.Duration, base, now time.Time) bool {
	again := min(every, verifyAgain)
	switch {
	case every == 0 || now.Sub(r.Began).Abs() < again:
		return false
	case r.Ended.IsZero():
		return now.Sub(made) >= again
	case r.Error != "":
		return base.After(r.Ended) && now.Sub(r.Ended) >= again
	}
	return now.Sub(r.Ended).Abs() >= every
}
