// SPDX-License-Identifier: Apache-2.0

package records

import (
	"context"
	"fmt"
	"time"

	"tandem/client"
	"tandem/internal/cluster/api"
	"tandem/internal/cluster/etcd"
	"tandem/internal/cluster/node/local"
)

// ClusterEvents returns the events that belong to the whole cluster: its outages.
func (rc *Records) ClusterEvents(ctx context.Context) ([]client.Event, error) {
	c, err := rc.Connected()
	if err != nil {
		return nil, err
	}
	list, err := c.Events(ctx, "")
	return append([]client.Event{}, list...), err
}

// Warn records warnings as events of a VM.
func (rc *Records) Warn(ctx context.Context, c *etcd.Client, vm string, warnings []string) {
	for _, text := range warnings {
		rc.Event(ctx, c, vm, client.Warning, 0, "%s", text)
	}
}

// KindDiverged is report.Diverged.
const KindDiverged = "diverged"

// The kinds of report.Crashed, report.Rebooted and report.RebootLoop.
const (
	KindCrash      = "crash"
	KindRebooted   = "rebooted"
	KindRebootLoop = "reboot-loop"
)

// KindRestarted is the kind of the event about a guest that was started or rebooted, and no operator did that.
const KindRestarted = "restarted"

// KindSetAside is the kind of the event about a copy of a disk that may be newer than the VM's.
const KindSetAside = "set-aside"

// KindTieBreaker is the kind of the events about a primary's right to continue alone.
const KindTieBreaker = "tie-breaker"

// KindFenced is the kind of the events about a server that was switched off through its fence device.
const KindFenced = "fenced"

// KindAddress is the kind of the events about the agent of a routed address.
const KindAddress = "address"

// KindRejoined is the kind of the event about a server that has given up its own records, because the cluster had gone on without it.
const KindRejoined = "rejoined"

// KindRotation is the kind of the events about a new CA.
const KindRotation = "rotation"

// KindRepaired is the kind of the event about something on a host that the daemon has put back.
const KindRepaired = "repaired"

// Causes of the daemon's own events. Those of a copy's events are ft.Cause.
const (
	CauseMove            = "move"
	CausePowerOn         = "power-on"
	CausePowerOff        = "power-off"
	CauseSnapshotFailed  = "snapshot-failed"
	CauseClusterShutdown = "cluster-shutdown"
	CauseShutdown        = "shutdown"
	CauseColdRestart     = "cold-restart"
	CauseNewBackup       = "new-backup" // a request that costs the VM its backup for a moment
	CauseTestFailover    = "test-failover"
	CauseNotTested       = "not-tested" // takes a CauseTestFailover back
	CauseReset           = "reset"
)

// Events returns the events of a VM, the oldest first.
func (rc *Records) Events(ctx context.Context, name string) ([]client.Event, error) {
	c, err := rc.Connected()
	if err != nil {
		return nil, err
	}
	list, err := c.Events(ctx, name)
	if list == nil {
		list = []client.Event{}
	}
	return list, err
}

// RecordRequest records a change that somebody has asked for as an event of the VM.
func (rc *Records) RecordRequest(ctx context.Context, c *etcd.Client, vm string, epoch uint64, format string, args ...any) {
	rc.RecordRequestFor(ctx, c, vm, client.Event{Epoch: epoch, Text: fmt.Sprintf(format, args...)})
}

// RecordRequestFor is RecordRequest for an event that has a cause.
func (rc *Records) RecordRequestFor(ctx context.Context, c *etcd.Client, vm string, e client.Event) {
	if who := api.Who(ctx); who.By != "" && who.By != api.BySocket {
		e.Text += " (by " + who.String() + ")"
	}
	e.Kind = "asked"
	rc.RecordEvent(ctx, c, vm, e)
}

// AddEvent records an event of a VM, and has the operator notified if it deserves that.
func (rc *Records) AddEvent(ctx context.Context, c *etcd.Client, vm string, e client.Event) error {
	err := c.AddEvent(ctx, vm, e)
	if err == nil {
		select {
		case rc.Recorded <- client.VMEvent{VM: vm, Event: e}:
		default:
		}
	}
	if item, ok := newsOf(vm, e); ok && err == nil && !rc.isMuted(item) {
		rc.News.Add(item)
	}
	return err
}

// Event records an event of a VM.
func (rc *Records) Event(ctx context.Context, c *etcd.Client, vm, kind string, epoch uint64, format string, args ...any) {
	rc.RecordEvent(ctx, c, vm, client.Event{Kind: kind, Epoch: epoch, Text: fmt.Sprintf(format, args...)})
}

// RecordEvent is Event for an event that has more fields.
func (rc *Records) RecordEvent(ctx context.Context, c *etcd.Client, vm string, e client.Event) {
	e.Time, e.Node = time.Now().UTC(), rc.Self()
	rc.local.Log.Info(e.Text, "vm", vm, "kind", e.Kind, "epoch", e.Epoch)
	if err := rc.AddEvent(ctx, c, vm, e); err != nil {
		rc.local.Log.Warn("could not record an event", "vm", vm, "err", err)
	}
}

// eventTime is how long EventSoon waits for etcd.
const eventTime = 5 * time.Minute

// EventSoon records an event of a VM, or of the cluster if vm is empty, without waiting for etcd.
func (rc *Records) EventSoon(ctx context.Context, vm, kind, text string) {
	e := client.Event{Time: time.Now().UTC(), Node: rc.Self(), Kind: kind, Text: text}
	rc.local.Log.Warn(text, "vm", vm, "kind", kind)
	rc.local.Go(func() {
		ctx, cancel := context.WithTimeout(ctx, eventTime)
		defer cancel()
		_ = local.RetryWhile(ctx, func(error) bool { return true }, func() error { // the log has it in any case
			c, err := rc.Connected()
			if err != nil {
				return err
			}
			return rc.AddEvent(ctx, c, vm, e)
		})
	})
}

// Complain records trouble with a VM, unless it is the same as the last time.
func (rc *Records) Complain(ctx context.Context, c *etcd.Client, vm, text string) {
	if last, _ := rc.complaints.Swap(vm, text); last != text {
		rc.Event(ctx, c, vm, "trouble", 0, "%s", text)
	}
}

// ForgetComplaint lets Complain record a VM's last trouble again.
func (rc *Records) ForgetComplaint(vm string) { rc.complaints.Delete(vm) }
