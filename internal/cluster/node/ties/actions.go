// SPDX-License-Identifier: Apache-2.0

package ties

import (
	"context"
	"encoding/json"
	"errors"
	"os"
	"slices"
	"time"

	"tandem/internal/cluster/etcd"
	"tandem/internal/cluster/node/local"
	"tandem/internal/cluster/node/records"
	"tandem/internal/cluster/observe"
	"tandem/internal/cluster/registry"
	"tandem/internal/cluster/specs"
	"tandem/internal/cluster/tiebreak"
)

// begin does the part of an action that depends on its order, and returns the rest. k.mu is held.
// unstored is why the server's memory could not be stored, if that is so.
func (k *Controller) begin(ctx context.Context, a tiebreak.Action, unstored error) func() tiebreak.Outcome {
	other := k.memory.Other
	switch {
	case unstored != nil && (a.Kind == tiebreak.Release || a.Kind == tiebreak.SwitchOff):
		return func() tiebreak.Outcome { return tiebreak.Outcome{Failed: true} }
	case a.Kind == tiebreak.Read:
		return func() tiebreak.Outcome { return k.read(ctx) }
	case a.Kind == tiebreak.AskPromise:
		return func() tiebreak.Outcome { return k.askPromise(ctx, other, a.Term) }
	case a.Kind == tiebreak.SwitchOff, a.Kind == tiebreak.Probe:
		return k.beginAgent(ctx, a)
	case a.Kind == tiebreak.Tell:
		k.tell(ctx, a.News)
		return func() tiebreak.Outcome { return tiebreak.Outcome{} }
	case a.Kind == tiebreak.AskWaiver:
		return func() tiebreak.Outcome { return tiebreak.Outcome{Failed: k.askWaiver(ctx, other, a.VM) != nil} }
	}
	return func() tiebreak.Outcome {
		err := k.carryOut(ctx, a, other.Name)
		if err != nil && !errors.Is(err, etcd.ErrChanged) && !records.Silent(err) && ctx.Err() == nil {
			k.complain(a.VM, err)
		}
		return tiebreak.Outcome{Failed: err != nil}
	}
}

// complain logs why an action has failed, unless that is the same as the last time for that VM.
func (k *Controller) complain(vm string, err error) {
	if last, _ := k.complaints.Swap(vm, err.Error()); last != err.Error() {
		k.Local.Log.Warn("the tie-breaker has failed to act", "vm", vm, "err", err)
	}
}

func (k *Controller) carryOut(ctx context.Context, a tiebreak.Action, other string) error {
	switch a.Kind {
	case tiebreak.Give:
		k.Local.Log.Info("the primary holds the tie-breaker, and continues alone", "vm", a.VM, "epoch", a.Claim.Epoch)
		return k.give(a.VM, a.Claim)
	case tiebreak.Forget:
		return k.dir.Forget(a.VM)
	case tiebreak.NoteBehind:
		k.Local.Log.Warn("the primary's server is only cut off, so this backup falls behind", "vm", a.VM, "host", other)
		return os.WriteFile(k.behindFile(a.VM), nil, 0o600)
	case tiebreak.Continue:
		ctx, cancel := context.WithTimeout(ctx, continueTime)
		defer cancel()
		return k.ContinueWithout(ctx, other)
	default:
		return k.write(ctx, a)
	}
}

// give notes the use of a reservation beside the VM's replicated disks first. The state directory may be restored
// without them, and the reservation would then be released although these disks have newer writes.
func (k *Controller) give(vm string, cl registry.Claim) error {
	if v, _ := k.Records.Last().VM(vm); v.Name == "" || len(specs.ReplicatedDisks(v.Spec)) > 0 {
		text, _ := json.Marshal(cl) // it has nothing that could fail
		if err := k.Local.OnDrive(func() error { return k.Local.DiskDir(vm).NoteAlone(text) }); err != nil {
			return err
		}
	}
	return k.dir.Give(vm, cl)
}

// continueTime bounds an attempt to continue without the other server.
const continueTime = 25 * time.Second

func (k *Controller) read(ctx context.Context) tiebreak.Outcome {
	c, err := k.Records.Connected()
	if err == nil {
		k.client = c
		k.view, err = c.View(ctx)
	}
	if err != nil {
		return tiebreak.Outcome{Failed: true} // the controller of the view reports that
	}
	k.endNews(k.view)
	return tiebreak.Outcome{Records: k.recordsOf(k.view)}
}

// eventTexts have a place for the host of a claim.
var eventTexts = map[tiebreak.Kind]string{
	tiebreak.Reserve:  "the primary on %s holds the tie-breaker: it may continue alone, and its backup may not",
	tiebreak.Release:  "%s has given up the tie-breaker",
	tiebreak.Record:   "the primary on %s has used the tie-breaker, and continues alone",
	tiebreak.Overrule: "%s is confirmed to be off, so it has lost the tie-breaker",
}

// write carries out an action that rests on the last Read.
func (k *Controller) write(ctx context.Context, a tiebreak.Action) error {
	c, s := k.client, k.view
	if a.Kind == tiebreak.EndBackup {
		return k.endBackup(ctx, c, a)
	}
	if a.Kind == tiebreak.Overrule {
		s = s.Clone()
		if err := k.fork(ctx, c, s, a.VM, a.Claim); err != nil {
			return err
		}
	}
	if err := c.ReplaceClaim(ctx, s, a.VM, a.Claim); err != nil {
		return err
	}
	k.Local.Go(func() {
		k.Records.Event(ctx, c, a.VM, records.KindTieBreaker, a.Claim.Epoch, eventTexts[a.Kind], a.Claim.Node)
	})
	return nil
}

func (k *Controller) endBackup(ctx context.Context, c *etcd.Client, a tiebreak.Action) error {
	p, runs := k.Table.ReplicaOf(a.VM)
	if !runs || !k.IsBehind(a.VM) {
		return nil
	}
	k.Records.Complain(ctx, c, a.VM, "the backup is ended, because "+a.Claim.Node+" was still running after they had lost each other, and may have acknowledged later writes")
	return k.Table.Kill(p)
}

// fork prepares the disks of a VM for the end of the other server's reservation. As on the last server, only a copy that waits
// continues by itself. It returns etcd.ErrChanged while the reservation must stay.
func (k *Controller) fork(ctx context.Context, c *etcd.Client, s *registry.Snapshot, vm string, cl registry.Claim) error {
	v, _ := s.VM(vm)
	if len(specs.ReplicatedDisks(v.Spec)) == 0 {
		return nil
	}
	if slices.ContainsFunc(observe.CurrentHosts(s, v), func(h string) bool { return h != k.Records.Self() && !isOff(s, h) }) {
		return etcd.ErrChanged // this server has joined since, and leaves the decision to the backup's server
	}
	if !k.Table.HasReplica(vm) {
		if err := errors.Join(local.CheckDriveMounted(k.Local.State), k.Local.OnDrive(k.Local.DiskDir(vm).Doubt)); err != nil {
			return err
		}
		if slices.Contains(observe.CurrentHosts(s, v), k.Records.Self()) {
			return etcd.ErrChanged // the planner would start the VM from these disks until this server has reported them again
		}
	}
	return c.AddFork(ctx, s, v, registry.Fork{Claims: k.SurvivingClaims(vm, cl)})
}
