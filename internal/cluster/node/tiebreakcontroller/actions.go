// SPDX-License-Identifier: Apache-2.0

package tiebreakcontroller

import (
	"context"
	"encoding/json"
	"errors"
	"slices"
	"time"

	"tandem/internal/cluster/etcd"
	"tandem/internal/cluster/node/local"
	"tandem/internal/cluster/node/records"
	"tandem/internal/cluster/observe"
	"tandem/internal/cluster/registry"
	"tandem/internal/cluster/tiebreak"
)

// begin does the part of an action that must happen in order, and returns a function that does the rest. ct.mu is held. storeErr
// is the error from storing the saved state. Release and SwitchOff must not begin after such an error.
func (ct *Controller) begin(ctx context.Context, a tiebreak.Action, storeErr error) func() tiebreak.Outcome {
	other := ct.saved.Other
	switch {
	case storeErr != nil && (a.Kind == tiebreak.Release || a.Kind == tiebreak.SwitchOff):
		return func() tiebreak.Outcome { return tiebreak.Outcome{Failed: true} }
	case a.Kind == tiebreak.Read:
		return func() tiebreak.Outcome { return ct.read(ctx) }
	case a.Kind == tiebreak.AskPromise:
		return func() tiebreak.Outcome { return ct.askPromise(ctx, other, a.Term) }
	case a.Kind == tiebreak.SwitchOff, a.Kind == tiebreak.Probe:
		return ct.beginAgent(ctx, a)
	case a.Kind == tiebreak.Notify:
		ct.notify(ctx, a.News)
		return func() tiebreak.Outcome { return tiebreak.Outcome{} }
	case a.Kind == tiebreak.AskWaiver:
		return func() tiebreak.Outcome { return tiebreak.Outcome{Failed: ct.askWaiver(ctx, other, a.VM) != nil} }
	}
	return func() tiebreak.Outcome {
		err := ct.carryOut(ctx, a, other.Name)
		if err != nil && !errors.Is(err, etcd.ErrChanged) && !records.Silent(err) && ctx.Err() == nil {
			ct.logFailure(a.VM, err)
		}
		return tiebreak.Outcome{Failed: err != nil}
	}
}

// logFailure logs why an action has failed, unless the last failure for that VM was the same.
func (ct *Controller) logFailure(vm string, err error) {
	if last, _ := ct.lastErrors.Swap(vm, err.Error()); last != err.Error() {
		ct.Local.Log.Warn("the tie-breaker has failed to act", "vm", vm, "err", err)
	}
}

func (ct *Controller) carryOut(ctx context.Context, a tiebreak.Action, other string) error {
	switch a.Kind {
	case tiebreak.Give:
		ct.Local.Log.Info("the primary holds the tie-breaker, and continues alone", "vm", a.VM, "epoch", a.Claim.Epoch)
		return ct.give(a.VM, a.Claim)
	case tiebreak.Forget:
		return ct.dir.Forget(a.VM)
	case tiebreak.NoteLeftBehind:
		ct.Local.Log.Warn("the primary's server is only cut off, so this backup falls behind", "vm", a.VM, "host", other)
		return ct.Table.NoteLeftBehind(a.VM)
	case tiebreak.Continue:
		ctx, cancel := context.WithTimeout(ctx, continueTime)
		defer cancel()
		return ct.Forks.ContinueWithout(ctx, other)
	default:
		return ct.write(ctx, a)
	}
}

// give lets a primary use its reservation. It first notes the use beside the VM's replicated disks, because the state directory
// may be restored from a backup without the disks. The reservation would then be released as unused, although the disks have
// newer writes.
func (ct *Controller) give(vm string, cl registry.Claim) error {
	if v, _ := ct.Records.Last().VM(vm); v.Name == "" || v.Spec.MayFork() {
		text, _ := json.Marshal(cl) // it has nothing that could fail
		if err := ct.Local.OnDrive(func() error { return ct.Local.DiskDir(vm).NoteAlone(text) }); err != nil {
			return err
		}
	}
	return ct.dir.Give(vm, cl)
}

// continueTime bounds an attempt to continue without the other server.
const continueTime = 25 * time.Second

func (ct *Controller) read(ctx context.Context) tiebreak.Outcome {
	c, err := ct.Records.Connected()
	if err == nil {
		ct.client = c
		ct.view, err = c.View(ctx)
	}
	if err != nil {
		return tiebreak.Outcome{Failed: true} // the controller of the view reports that
	}
	ct.expireLastOrder(ct.view)
	return tiebreak.Outcome{Records: ct.recordsOf(ct.view)}
}

// eventTexts are format strings that take the host of a claim.
var eventTexts = map[tiebreak.Kind]string{
	tiebreak.Reserve:  "the primary on %s holds the tie-breaker: it may continue alone, and its backup may not",
	tiebreak.Release:  "%s has given up the tie-breaker",
	tiebreak.Record:   "the primary on %s has used the tie-breaker, and continues alone",
	tiebreak.Overrule: "%s is confirmed to be off, so it has lost the tie-breaker",
}

// write carries out an action that was decided on the records of the last Read. It fails if the claim has changed since.
func (ct *Controller) write(ctx context.Context, a tiebreak.Action) error {
	c, s := ct.client, ct.view
	if a.Kind == tiebreak.EndBackup {
		return ct.endBackup(ctx, c, a)
	}
	if a.Kind == tiebreak.Overrule {
		s = s.Clone()
		if err := ct.fork(ctx, c, s, a.VM, a.Claim); err != nil {
			return err
		}
	}
	if err := c.ReplaceClaim(ctx, s, a.VM, a.Claim); err != nil {
		return err
	}
	ct.Local.Go(func() {
		ct.Records.Event(ctx, c, a.VM, records.KindTieBreaker, a.Claim.Epoch, eventTexts[a.Kind], a.Claim.Node)
	})
	return nil
}

func (ct *Controller) endBackup(ctx context.Context, c *etcd.Client, a tiebreak.Action) error {
	p, runs := ct.Table.ReplicaOf(a.VM)
	if !runs || !ct.Table.IsLeftBehind(a.VM) {
		return nil
	}
	ct.Records.Complain(ctx, c, a.VM, "the backup is ended, because "+a.Claim.Node+" was still running after they had lost each other, and may have acknowledged later writes")
	return ct.Table.Kill(p)
}

// fork prepares the disks of a VM before the other server's reservation is overruled. That server may have used the reservation,
// so idle disks here are marked as possibly stale, and only a backup that is still waiting continues by itself. It returns
// etcd.ErrChanged while the reservation must stay.
func (ct *Controller) fork(ctx context.Context, c *etcd.Client, s *registry.Snapshot, vm string, cl registry.Claim) error {
	v, _ := s.VM(vm)
	if !v.Spec.MayFork() {
		return nil
	}
	if slices.ContainsFunc(observe.CurrentHosts(s, v), func(h string) bool { return h != ct.Records.Self() && !isOff(s, h) }) {
		return etcd.ErrChanged // a third server has current disks, so it was the backup's server and makes the decision
	}
	if !ct.Table.HasReplica(vm) {
		if err := errors.Join(local.CheckDriveMounted(ct.Local.State), ct.Local.OnDrive(ct.Local.DiskDir(vm).Distrust)); err != nil {
			return err
		}
		if slices.Contains(observe.CurrentHosts(s, v), ct.Records.Self()) {
			return etcd.ErrChanged // the planner would boot the VM from these disks until this server has reported them as stale
		}
	}
	return c.AddFork(ctx, s, v, ct.Forks.ForkAt(vm, cl))
}
