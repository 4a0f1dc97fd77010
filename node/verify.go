// SPDX-License-Identifier: Apache-2.0

package node

import (
	"cmp"
	"context"
	"fmt"
	"net/http"
	"net/url"
	"reflect"
	"time"

	"tandem/api"
	"tandem/etcd"
	"tandem/host/control"
	"tandem/registry"
	"tandem/replica"
)

// The primary of a VM verifies its replicated disks (package replica). Its daemon starts that when it is
// due, and copies the progress and the outcome to etcd, where every host finds them.

// VerifyRequest starts a verification.
type VerifyRequest struct {
	Rate uint64 `json:"rate,omitempty"` // bytes a second on each host; default: that of the schedule
	Use  string `json:"use,omitempty"`  // the host whose copy is right where the checksums can't tell
}

// VerifyScheduleRequest says how often a VM's disks are verified without a request.
type VerifyScheduleRequest struct {
	Every int64  `json:"every_seconds"`  // 0: never
	Rate  uint64 `json:"rate,omitempty"` // bytes a second on each host
}

// Verification is the schedule by which a VM's replicated disks are verified, and the outcome.
type Verification struct {
	Every     int64               `json:"every_seconds"` // 0: never
	Rate      uint64              `json:"rate"`
	Next      time.Time           `json:"next,omitzero"`
	Newest    *registry.VerifyRun `json:"newest,omitempty"`    // it may be in progress, or have been aborted
	Completed *registry.VerifyRun `json:"completed,omitempty"` // the last one that has read everything
}

const (
	defaultVerifyEvery = 30 * 24 * time.Hour
	// verifyAgain is the time before a VM's first verification, and before one that was aborted is repeated.
	verifyAgain = time.Hour
)

// verificationOf describes the verification of a VM; nil if it has no replicated disk.
func verificationOf(s *registry.Snapshot, v registry.VM) *Verification {
	if len(replicatedDisks(v.Spec)) == 0 {
		return nil
	}
	r := s.Verification(v)
	told := &Verification{Rate: cmp.Or(r.Rate, replica.DefaultVerifyRate), Newest: r.Newest, Completed: r.Completed}
	if !r.Never {
		told.Every, told.Next = cmp.Or(r.Every, int64(defaultVerifyEvery/time.Second)), r.Next
	}
	cl := s.Claims[v.Name]
	if run := r.Newest; run != nil && run.Running && (run.Owner != cl.Owner || !s.Copies[v.Name][cl.Node].Alive) {
		aborted := *run
		aborted.Running, aborted.Error = false, "the VM has stopped or moved"
		told.Newest = &aborted
	}
	return told
}

// damage says what the last verification could not repair; empty if there is nothing.
func (v *Verification) damage(vm string) string {
	if v == nil || v.Completed == nil || v.Completed.Unresolved == 0 {
		return ""
	}
	return fmt.Sprintf("%d sectors of its disks are damaged or differ between the hosts: tandem disk verify %s shows how to resolve that", v.Completed.Unresolved, vm)
}

func checkVerifiable(v registry.VM, rate uint64) error {
	switch {
	case len(replicatedDisks(v.Spec)) == 0:
		return refuse("%s has no replicated disk, so there are no copies to compare", v.Name)
	case rate != 0 && (rate < replica.LeastVerifyRate || rate > 1<<40):
		return refuse("a rate of %d bytes a second: choose 64K to 1T", rate)
	}
	return nil
}

// postVerify answers with the state before the new verification, so that the client can tell the two apart.
func (n *Node) postVerify(r *http.Request) (any, error) {
	q, _, s, v, err := askedOf[VerifyRequest](n, r)
	if err == nil {
		err = checkVerifiable(v, q.Rate)
	}
	if err != nil {
		return nil, err
	}
	before := verificationOf(s, v)
	o := order{name: orderVerify, bytes: cmp.Or(q.Rate, before.Rate)}
	if q.Use != "" {
		if err := api.Need(r, api.Admin); err != nil { // it overwrites data that may be right
			return nil, err
		}
		c := s.Copies[v.Name][q.Use]
		if !c.Alive {
			return nil, refuse("no copy of %s runs on %q: tandem ft status %s shows the hosts", v.Name, q.Use, v.Name)
		}
		o.prefer, o.host = c.Token, q.Use
	}
	return before, n.give(r, o)
}

func (n *Node) deleteVerify(r *http.Request) (any, error) {
	return struct{}{}, n.give(r, order{name: orderStopVerifying})
}

func (n *Node) putVerifySchedule(r *http.Request) (any, error) {
	q, c, s, v, err := askedOf[VerifyScheduleRequest](n, r)
	if err == nil {
		err = checkVerifiable(v, q.Rate)
	}
	if err != nil {
		return nil, err
	}
	every := time.Duration(max(min(q.Every, 1<<30), -1)) * time.Second
	if every != 0 && (every < leastEvery || every > mostEvery) {
		return nil, refuse("a verification every %v: choose %v to %d days, or 0 for never", every, leastEvery, mostEvery/(24*time.Hour))
	}
	next := s.Verification(v)
	next.Every, next.Never, next.Rate, next.Next = q.Every, every == 0, cmp.Or(q.Rate, next.Rate), time.Now().UTC().Add(every)
	if err := c.SaveVerification(r.Context(), s, v.Name, &next); err != nil {
		return nil, err
	}
	if every == 0 {
		n.asked(r, c, v.Name, 0, "no more scheduled verifications of the disks")
	} else {
		n.asked(r, c, v.Name, 0, "a verification of the disks every %v", every)
	}
	return verificationOf(s, v), nil
}

// keepVerifying looks after the VMs whose primary is here. Scheduled verifications run one at a time.
func (n *Node) keepVerifying(ctx context.Context, c *etcd.Client, s *registry.Snapshot, now time.Time) {
	busy := false
	for _, p := range n.procs {
		busy = busy || p.alive && p.status.Verification != nil && p.status.Verification.Running
	}
	for _, v := range s.VMs {
		p, plan := n.procs[v.Name], verificationOf(s, v)
		if plan == nil || p == nil || !p.alive || p.Token != s.Claims[v.Name].Owner {
			continue
		}
		ready := !busy && (p.status.State == control.Protected || p.status.State == control.Solo && !v.FT)
		next, due := nextVerification(s.Verification(v), plan, runOf(s, p), ready, now.UTC())
		if reflect.DeepEqual(next, s.Verification(v)) || c.SaveVerification(ctx, s, v.Name, &next) != nil || !due {
			continue // after an error the next look knows better
		}
		busy = true
		o := order{name: orderVerify, bytes: plan.Rate}
		n.wg.Go(func() {
			if err := n.orderHere(v.Name, o.name, o.values()); err != nil {
				n.event(ctx, c, v.Name, "trouble", 0, "the scheduled verification of the disks could not start, and is tried again in an hour: %v", err)
			}
		})
	}
}

// nextVerification brings a record up to date with the primary's newest run, and reports whether another is to begin.
func nextVerification(r registry.Verification, plan *Verification, run *registry.VerifyRun, ready bool, now time.Time) (_ registry.Verification, due bool) {
	every := time.Duration(plan.Every) * time.Second
	if known := r.Newest; run != nil && (known == nil || known.Running || !known.Same(run)) {
		if r.Newest = run; !run.Running {
			run.Ended = now
		}
		if !run.Running && run.Error == "" {
			r.Completed, r.Next = run, now.Add(every)
		}
	}
	switch {
	case every == 0:
	case r.Next.IsZero(), r.Next.After(now.Add(every)): // the second after a clock was set back
		r.Next = now.Add(min(verifyAgain, every))
	case ready && !now.Before(r.Next):
		r.Next = now.Add(min(verifyAgain, every))
		return r, true
	}
	return r, false
}

// runOf is the newest verification of a primary, with the hosts' names for the tokens of its copies.
func runOf(s *registry.Snapshot, p *process) *registry.VerifyRun {
	v := p.status.Verification
	if v == nil {
		return nil
	}
	run := &registry.VerifyRun{Owner: p.Token, Number: v.Number, Running: v.Running, Error: fmt.Sprintf("%.300s", v.Error), Done: v.Done, Total: v.Total,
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

// sameVerification reports whether two statuses have the same verification in the same phase.
func sameVerification(a, b control.Status) bool {
	x, y := cmp.Or(a.Verification, &control.Verification{}), cmp.Or(b.Verification, &control.Verification{})
	return x.Number == y.Number && x.Running == y.Running
}

// Verify starts a verification of a VM's replicated disks, and returns the state before it.
func (c *Client) Verify(ctx context.Context, vm string, q VerifyRequest) (before Verification, err error) {
	return before, c.call(ctx, "POST", "/vms/"+url.PathEscape(vm)+"/verify", q, &before)
}

// StopVerifying aborts a verification.
func (c *Client) StopVerifying(ctx context.Context, vm string) error {
	return c.call(ctx, "DELETE", "/vms/"+url.PathEscape(vm)+"/verify", nil, nil)
}

// ScheduleVerifying changes how often a VM's replicated disks are verified.
func (c *Client) ScheduleVerifying(ctx context.Context, vm string, q VerifyScheduleRequest) (v Verification, err error) {
	return v, c.call(ctx, "PUT", "/vms/"+url.PathEscape(vm)+"/verify-schedule", q, &v)
}
