// SPDX-License-Identifier: Apache-2.0

package records

import (
	"context"
	"slices"
	"time"

	"tandem/client"
	"tandem/internal/cluster/etcd"
	"tandem/internal/core/ft"
	"tandem/internal/host/control"
)

// A backup can't tell a test from a crash, which is the point of the test. So the request is stored before the primary is killed, with the
// epoch that it is to end. The daemon of the backup that takes over finds it there, and stores the verdict with the event.

// testTime is how long a request to test a failover stands. It ends sooner with its epoch, unless the daemon died before it killed the primary.
const testTime = 2 * time.Minute

// IsFailure reports whether an event is a takeover that nobody has asked for. A handover counts as asked for before it is marked as planned.
func IsFailure(e client.Event) bool {
	return e.To == control.Live && !e.Planned && e.Cause != string(ft.HandedOver)
}

// MarkPlanned decides whether a copy's event is a planned takeover.
func MarkPlanned(ctx context.Context, c *etcd.Client, vm string, e *client.Event) error {
	if !IsFailure(*e) {
		e.Planned = e.To == control.Live
		return nil
	}
	events, err := c.Events(ctx, vm)
	if e.Planned = isTest(events, *e); e.Planned {
		e.Text += " (a planned test)"
	}
	return err
}

// isTest reports whether a takeover ends an epoch whose primary was to be killed.
func isTest(events []client.Event, takeover client.Event) bool {
	standing := 0
	for _, e := range events {
		switch {
		case e.Epoch+1 != takeover.Epoch || takeover.Time.Sub(e.Time).Abs() > testTime:
		case e.Cause == CauseTestFailover:
			standing++
		case e.Cause == CauseNotTested:
			standing--
		}
	}
	return standing > 0
}

// changeTime is how soon a VM loses its backup after a request that needs a new backup.
const changeTime = 2 * time.Minute

// IsChanging reports whether a VM's events show that it has just been asked for a change that needs a new backup. A failure ends that.
func IsChanging(events []client.Event, now time.Time) bool {
	for _, e := range slices.Backward(events) {
		switch {
		case IsFailure(e):
			return false
		case e.Cause == CauseNewBackup, e.Cause == CauseTestFailover, e.Cause == CauseMove:
			return now.Sub(e.Time) < changeTime
		}
	}
	return false
}
