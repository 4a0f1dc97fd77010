// SPDX-License-Identifier: Apache-2.0

package disks

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"reflect"
	"slices"
	"time"

	"tandem/client"
	"tandem/internal/cluster/api"
	"tandem/internal/cluster/etcd"
	"tandem/internal/cluster/node/local"
	"tandem/internal/cluster/node/processes"
	"tandem/internal/cluster/node/records"
	"tandem/internal/cluster/node/relay"
	"tandem/internal/cluster/node/snapshots"
	"tandem/internal/cluster/node/tasks"
	"tandem/internal/cluster/observe"
	"tandem/internal/cluster/registry"
	"tandem/internal/core/world/checksum"
	"tandem/internal/host/control"
)

// The primary of a VM verifies its replicated disks (package replica). Its daemon starts that when it is
// due, and copies the progress and the outcome to etcd, where every host finds them.

// Verifier starts verifications, and records their outcome.
type Verifier struct {
	local   *local.Host
	records *records.Records
	table   *processes.Table
	relay   *relay.Relay
	storage *Storage
	tasks   *tasks.Runner
}

// NewVerifier connects a Verifier to the parts that it uses.
func NewVerifier(lh *local.Host, rc *records.Records, table *processes.Table, rl *relay.Relay, sg *Storage, rn *tasks.Runner) *Verifier {
	vf := &Verifier{local: lh, records: rc, table: table, relay: rl, storage: sg, tasks: rn}
	rn.Register(client.TaskDiskVerify, tasks.Kind{Role: client.Operate, Portable: true, New: func() tasks.Work { return &verifying{verifier: vf} }})
	return vf
}

func checkVerifiable(s *registry.Snapshot, v registry.VM, rate uint64) error {
	switch {
	case observe.VerificationOf(s, v) == nil:
		return api.Refuse("%s has no disk with checksums: only replicated disks and those on a tandem store have them", v.Name)
	case rate != 0 && (rate < checksum.LeastVerifyRate || rate > 1<<40):
		return api.Refuse("a rate of %d bytes a second: choose 64K to 1T", rate)
	}
	return observe.CheckArrived(s, v)
}

// Start begins a verification. It returns the state from before, so that the client can tell the new run from the previous one.
func (vf *Verifier) Start(ctx context.Context, name string, q client.VerifyRequest) (*client.Verification, error) {
	_, s, v, err := vf.records.LoadVM(ctx, name)
	if err == nil {
		err = checkVerifiable(s, v, q.Rate)
	}
	if err != nil {
		return nil, err
	}
	before := observe.VerificationOf(s, v)
	o, asked := control.VerifyDisks{Rate: cmp.Or(q.Rate, before.Rate)}, client.Event{Text: "verify the disks"}
	if q.Use != "" {
		if err := api.Need(ctx, client.Admin); err != nil { // it overwrites data that may be right
			return nil, err
		}
		c := s.Copies[v.Name][q.Use]
		if !c.Alive {
			return nil, api.Refuse("no copy of %s runs on %q: tandem ft status %s shows the hosts", v.Name, q.Use, v.Name)
		}
		o.Prefer = c.Token
		asked.Text += ", and use the copy on " + q.Use + " where in doubt"
	}
	runs := observe.IsOn(s, v) || observe.IsThere(observe.InstanceOf(s, v).Primary)
	w := &verifying{Before: before.Newest, Rate: o.Rate, IdleOnly: !runs || len(v.Spec.ReplicatedDisks()) == 0}
	if w.IdleOnly && q.Use != "" {
		return nil, api.Refuse("--use chooses between the copies of replicated disks, and %s is using none", v.Name)
	}
	return before, vf.begin(ctx, v, w, o.Prefer != "", func(ctx context.Context) error {
		if w.IdleOnly {
			return nil
		}
		return vf.relay.Request(ctx, name, o, asked)
	})
}

// Stop aborts a verification.
func (vf *Verifier) Stop(ctx context.Context, name string) (struct{}, error) {
	return struct{}{}, vf.tasks.CancelOf(ctx, name, client.TaskDiskVerify)
}

// SetSchedule changes how often and how fast a VM's disks are verified.
func (vf *Verifier) SetSchedule(ctx context.Context, name string, q client.VerifyScheduleRequest) (*client.Verification, error) {
	c, s, v, err := vf.records.LoadVM(ctx, name)
	if err == nil {
		err = checkVerifiable(s, v, q.Rate)
	}
	if err != nil {
		return nil, err
	}
	every := time.Duration(max(min(q.Every, 1<<30), -1)) * time.Second
	if every != 0 && (every < snapshots.LeastEvery || every > snapshots.MostEvery) {
		return nil, api.Refuse("a verification every %v: choose %v to %d days, or 0 for never", every, snapshots.LeastEvery, snapshots.MostEvery/(24*time.Hour))
	}
	next := s.Verifications[v.Name]
	next.Every, next.Never, next.Rate, next.Next = q.Every, every == 0, cmp.Or(q.Rate, next.Rate), time.Now().UTC().Add(every)
	if err := c.SaveSide(ctx, s, v, &next); err != nil {
		return nil, err
	}
	if every == 0 {
		vf.records.RecordRequest(ctx, c, v.Name, 0, "no more scheduled verifications of the disks")
	} else {
		vf.records.RecordRequest(ctx, c, v.Name, 0, "a verification of the disks every %v", every)
	}
	return observe.VerificationOf(s, v), nil
}

// KeepVerifying starts the verifications that are due for the VMs whose primary is here, one at a time, and records their
// progress.
func (vf *Verifier) KeepVerifying(ctx context.Context, c *etcd.Client, s *registry.Snapshot, now time.Time) (failed error) {
	busy := false
	for _, p := range vf.table.Replicas() {
		busy = busy || p.Status.Verification != nil && p.Status.Verification.Running
	}
	for _, v := range s.VMs {
		p, runs := vf.table.ReplicaOf(v.Name)
		plan := observe.VerificationOf(s, v)
		if len(v.Spec.ReplicatedDisks()) == 0 || !runs || p.Token != s.Claims[v.Name].Owner {
			continue
		}
		_, waits := tasks.InTheWay(s, registry.Locks{Reads: v.Name})
		settled := p.Status.State == control.Protected || p.Status.State == control.Solo && !v.FT
		ready := !busy && !waits && settled && observe.ArrivalOf(s, v) == nil
		next, due := nextVerification(hastened(s, v, now.UTC()), plan, runOf(s, p), ready, now.UTC())
		if reflect.DeepEqual(next, s.Verifications[v.Name]) {
			continue
		}
		if err := c.SaveSide(ctx, s, v, &next); err != nil || !due {
			failed = errors.Join(failed, err)
			continue
		}
		busy = true
		o := control.VerifyDisks{Rate: plan.Rate}
		vf.local.Go(func() {
			order := func(context.Context) error { return vf.relay.OrderHere(v.Name, o) }
			if err := vf.begin(ctx, v, &verifying{Before: next.Newest}, false, order); err != nil {
				vf.records.Event(ctx, c, v.Name, "trouble", 0, "the scheduled verification of the disks could not start, and is tried again in an hour: %v", err)
			}
		})
	}
	return failed
}

// hastened returns a VM's record. The next verification is due at once if a host has found damage in a disk before the VM began to use it.
func hastened(s *registry.Snapshot, v registry.VM, now time.Time) registry.Verification {
	r := s.Verifications[v.Name]
	last := cmp.Or(r.Newest, &client.VerifyRun{})
	isNew := func(d client.Damage) bool {
		return d.VM == v.Name && d.Kind == client.DiskData && !d.Repaired && slices.Contains(v.Spec.ReplicatedDisks(), d.Name) && d.Found.After(last.Ended)
	}
	for host, st := range s.Storage {
		tried := r.Next.Sub(now) > observe.VerifyAgain-reportTime && r.Next.Sub(now) <= observe.VerifyAgain
		if s.Copies[v.Name][host].Alive && !last.Running && !tried && r.Next.After(now) && slices.ContainsFunc(st.Damage, isNew) {
			r.Next = now
		}
	}
	return r
}

// nextVerification brings a record up to date with the primary's newest run, and reports whether another is to begin.
func nextVerification(r registry.Verification, plan *client.Verification, run *client.VerifyRun, ready bool, now time.Time) (_ registry.Verification, due bool) {
	every := time.Duration(plan.Every) * time.Second
	if known := r.Newest; run != nil && (known == nil || known.Running || !known.Same(run)) {
		r.Newest = run
		if !run.Running {
			run.Ended = now
		}
		if !run.Running && run.Error == "" {
			r.Completed, r.Next = run, now.Add(every)
		}
	}
	switch {
	case every == 0:
	case r.Next.IsZero(), r.Next.After(now.Add(every)): // The second case arises after the clock was set back.
		r.Next = now.Add(min(observe.VerifyAgain, every))
	case ready && !now.Before(r.Next):
		r.Next = now.Add(min(observe.VerifyAgain, every))
		return r, true
	}
	return r, false
}

// runOf returns a primary's newest verification, with host names instead of the tokens of the copies.
func runOf(s *registry.Snapshot, p processes.Replica) *client.VerifyRun {
	v := p.Status.Verification
	if v == nil {
		return nil
	}
	run := &client.VerifyRun{Owner: p.Token, Number: v.Number, Running: v.Running, Error: fmt.Sprintf("%.300s", v.Error), Done: v.Done, Total: v.Total,
		Copies: v.Copies, Unresolved: v.Unresolved, FirstSlot: v.FirstSlot, FirstByte: v.FirstByte}
	for host, c := range s.Copies[p.VM] {
		if sectors := v.Repaired[c.Token]; sectors > 0 {
			if run.Repaired == nil {
				run.Repaired = map[string]uint64{}
			}
			run.Repaired[host] = sectors
		}
	}
	return run
}
