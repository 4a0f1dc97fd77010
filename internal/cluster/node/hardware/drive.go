// SPDX-License-Identifier: Apache-2.0

package hardware

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"time"

	"tandem/client"
	"tandem/internal/cluster"
	"tandem/internal/cluster/api"
	"tandem/internal/cluster/converge"
	"tandem/internal/cluster/etcd"
	"tandem/internal/cluster/node/local"
	"tandem/internal/cluster/node/records"
	"tandem/internal/cluster/observe"
	"tandem/internal/cluster/registry"
	"tandem/internal/host/control"
	"tandem/internal/host/volume"
)

// Keep starts a goroutine for each VM with a pending change that this host is responsible for.
func (ch *Changer) Keep(ctx context.Context, s *registry.Snapshot) {
	for _, v := range s.VMs {
		if c, pending := v.PendingChange(); !pending || driverOf(s, v, c) != ch.records.Self() {
			continue
		}
		if _, already := ch.driving.LoadOrStore(v.Name, true); !already {
			ch.local.Go(func() {
				ch.drive(ctx, v.Name)
				ch.driving.Delete(v.Name)
			})
		}
	}
}

// driverOf returns the one host that works on a change. That is the primary's host, because it sees the primary's state. If the VM
// is off, it is the host that received the request, or else the first host that is up.
func driverOf(s *registry.Snapshot, v registry.VM, c client.HardwareChange) string {
	if h, known := s.Node(s.Claims[v.Name].Node); known && !isOff(s, v) {
		return h.Name
	}
	_, up := s.Alive[c.Host]
	if h, _ := s.Node(c.Host); up || h.Witness && isOff(s, v) {
		return c.Host
	}
	for _, h := range s.Nodes {
		if _, up := s.Alive[h.Name]; up {
			return h.Name
		}
	}
	return c.Host
}

// attempt is what one primary has answered about one change. It is only in memory, so a restarted daemon asks again.
type attempt struct {
	change, primary string // the change's ID, and the primary's token
	accepted        bool
	refusal         error
	entry           *uint64 // a log entry by which the primary had made the change
}

// drive works on a VM's changes as long as one is pending and this host is responsible for it.
func (ch *Changer) drive(ctx context.Context, name string) {
	var a attempt
	for ctx.Err() == nil {
		c, s, err := ch.records.View(ctx)
		if err != nil {
			return // The controller calls Keep again.
		}
		v, _ := s.VM(name)
		change, pending := v.PendingChange()
		if !pending || driverOf(s, v, change) != ch.records.Self() {
			return
		}
		if owner := s.Claims[name].Owner; a.change != change.ID || a.primary != owner {
			a = attempt{change: change.ID, primary: owner}
		}
		report := ch.report(ctx, s, v, change, &a)
		step := ch.next(report)
		if step != converge.Wait {
			if c, s, v, err = ch.reload(ctx, s, name); err != nil {
				time.Sleep(local.LookTime)
				continue
			}
		}
		switch step {
		case converge.Order:
			err = ch.order(ctx, s, v, change, &a)
		case converge.Offline:
			err = ch.prepare(ctx, s, v, change, "")
			if err == nil || isRefusal(err) {
				err = ch.endOffline(ctx, v, change, err)
			}
		case converge.Commit:
			change.Holders = holdersOf(s, name, report.Holders)
			err = ch.end(ctx, c, s, v, change, nil)
		case converge.Undo:
			err = ch.end(ctx, c, s, v, change, a.refusal)
		case converge.Wait:
			if report.Run == converge.Running { // The primary can't notify us, so poll.
				time.Sleep(local.LookTime)
			} else {
				ch.records.AwaitChange(ctx, s)
			}
		}
		if err != nil {
			ch.local.Log.Debug("a change of a VM is tried again", "vm", name, "change", change.String(), "err", err)
			time.Sleep(local.Tick)
		}
	}
}

// reload reads the records before a step that changes something. It fails if the VM or its claim differs from that in view.
func (ch *Changer) reload(ctx context.Context, view *registry.Snapshot, name string) (*etcd.Client, *registry.Snapshot, registry.VM, error) {
	c, s, v, err := ch.records.LoadVM(ctx, name)
	if was, _ := view.VM(name); err == nil && (v.Revision != was.Revision || s.Claims[name] != view.Claims[name]) {
		err = etcd.ErrChanged
	}
	return c, s, v, err
}

// isRefusal reports whether an error means that an order was not carried out and never will be. After any other error, the outcome is unknown.
func isRefusal(err error) bool {
	f, is := errors.AsType[client.Failure](err)
	return is && f.Code != http.StatusServiceUnavailable && !records.Silent(err)
}

// report asks the primary about a change. If the primary is on another host, only its answers to orders are available.
func (ch *Changer) report(ctx context.Context, s *registry.Snapshot, v registry.VM, c client.HardwareChange, a *attempt) converge.Report {
	primary := observe.InstanceOf(s, v).Primary
	switch {
	case isOff(s, v):
		return converge.Report{Run: converge.Off}
	case primary.State != cluster.Running:
		return converge.Report{}
	}
	r := converge.Report{Run: converge.Running, Has: a.accepted, Logged: true, Refused: a.refusal != nil}
	here := primary.Host == ch.records.Self()
	if here {
		before, err := ch.relay.StatusHere(v.Name, a.primary)
		if err != nil {
			return converge.Report{}
		}
		r.Busy = before.Operation != ""
	}
	if c.SwapsDisk() && !r.Has { // the other orders can simply be repeated
		_, _, err := ch.relay.Send(ctx, v.Name, control.CheckDrive{Slot: c.Slot, Disk: diskAfter(c)})
		if err != nil && !isRefusal(err) {
			return converge.Report{}
		}
		r.Has = err == nil
	}
	if here && r.Has {
		after, err := ch.relay.StatusHere(v.Name, a.primary)
		if err != nil {
			return converge.Report{}
		}
		a.entry, r.Holders = cmp.Or(a.entry, &after.Last), after.Holders
		alone := after.State == control.Solo || after.State == control.Syncing && len(after.Backups) < 2
		r.Logged = alone || after.State == control.Protected && after.Acknowledged >= *a.entry
	}
	return r
}

// order has the primary make a change, and notes its answer.
func (ch *Changer) order(ctx context.Context, s *registry.Snapshot, v registry.VM, c client.HardwareChange, a *attempt) error {
	host := s.Claims[v.Name].Node
	err := ch.prepare(ctx, s, v, c, host)
	if err == nil && c.Kind == client.ChangeAttach {
		err = ch.relay.LendCertificates(ctx, s, v.Name, volume.Parse(c.Disk))
	}
	switch o := orderOf(c); {
	case err != nil:
	case o == nil:
		err = api.NotFound("order", string(c.Kind))
	case host == ch.records.Self(): // Send would follow a failover, after which another host is responsible for the change.
		err = ch.relay.OrderHere(v.Name, o)
	default:
		_, _, err = ch.relay.Send(ctx, v.Name, o)
	}
	if isRefusal(err) {
		a.refusal = err
		return nil
	}
	a.accepted = err == nil
	return err
}

// endOffline ends a change of a VM that is off. Its preparation may have taken a claim, so the records are read again.
func (ch *Changer) endOffline(ctx context.Context, was registry.VM, change client.HardwareChange, refusal error) error {
	c, s, v, err := ch.records.LoadVM(ctx, was.Name)
	if err != nil || v.Revision != was.Revision {
		return cmp.Or(err, etcd.ErrChanged)
	}
	return ch.end(ctx, c, s, v, change, refusal)
}

// end commits a change, or undoes it if it was refused.
func (ch *Changer) end(ctx context.Context, c *etcd.Client, s *registry.Snapshot, v registry.VM, change client.HardwareChange, refusal error) error {
	e := client.Event{Kind: "asked", Epoch: s.Claims[v.Name].Epoch, Text: change.String()}
	if change.By != "" {
		e.Text += " (by " + change.By + ")"
	}
	if change.SwapsDisk() {
		e.Cause = records.CauseNewBackup
	}
	if refusal != nil {
		failure, _ := errors.AsType[client.Failure](refusal)
		change.Error, change.Status = fmt.Sprintf("%.1000s", refusal), failure.Code
		e.Text += ": this was refused: " + change.Error
	} else {
		change.Done = true
		apply(s, &v, change, time.Now().UTC())
		v.NoteRequest(change.Request)
	}
	v.Revision++
	v.PutChange(change)
	if err := c.SaveVMOfClaim(ctx, s, v); err != nil {
		return err
	}
	ch.records.RecordEvent(ctx, c, v.Name, e)
	return nil
}
