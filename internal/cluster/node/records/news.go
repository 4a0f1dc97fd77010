// SPDX-License-Identifier: Apache-2.0

package records

import (
	"fmt"
	"slices"
	"sync"
	"time"

	"tandem/client"
	"tandem/internal/cluster/node/local"
	"tandem/internal/cluster/notify"
	"tandem/internal/core/ft"
)

// newsQueue holds this host's items for notifications, until they are in the ledger of package notify.
type newsQueue struct {
	mu    sync.Mutex
	items []notify.Item
}

func (q *newsQueue) Add(items ...notify.Item) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.items = local.Last(append(q.items, items...), notify.MaxNews)
}

func (q *newsQueue) Take() (items []notify.Item) {
	q.mu.Lock()
	defer q.mu.Unlock()
	items, q.items = q.items, nil
	return items
}

var newsKinds = map[string]notify.Kind{KindRestarted: notify.Restarted, KindDiverged: notify.Diverged, KindCrash: notify.Crashed, "disk-damaged": notify.DiskDamaged,
	KindSetAside: notify.SetAside, "guest-frozen": notify.GuestFrozen, KindRebootLoop: notify.RebootLoop}

func newsOf(vm string, e client.Event) (notify.Item, bool) {
	kind, text := newsKinds[e.Kind], vm+" on "+e.Node+": "+e.Text
	switch {
	case kind == notify.Restarted && e.Epoch == 0: // the guest has rebooted into another kernel
		kind = ""
	case e.Cause == CauseSnapshotFailed:
		kind = notify.SnapshotFailed
	case e.Cause == CauseColdRestart:
		kind, text = notify.Restarted, fmt.Sprintf("%s has lost all its copies, and boots from its disks on %s", vm, e.Node)
	case IsFailure(e):
		kind, text = notify.Failover, fmt.Sprintf("%s has failed over to %s, and continues there", vm, e.Node)
	case e.Planned && e.Cause != string(ft.HandedOver):
		test := notify.ItemOf(notify.Failover, vm, fmt.Sprintf("%s has failed over to %s in a planned test, and continues there", vm, e.Node), e.Time)
		test.Title, test.Planned = vm+" failed over in a test", true
		return test, true
	}
	return notify.ItemOf(kind, vm, text, e.Time), kind != ""
}

// isMuted reports whether news is about the inside of a guest whose VM is muted for planned work, or about a trial.
func (rc *Records) isMuted(news notify.Item) bool {
	s := rc.Newest()
	if s == nil {
		return false
	}
	v, _ := s.VM(news.Subject)
	return v.IsTrial() || (news.Kind == notify.Crashed || news.Kind == notify.RebootLoop) && s.Noted.SilencesVM(news.Subject, time.Now())
}

// stopTime is how long a guest may take to shut down, or to boot after a reset or a reboot, without counting as down.
const stopTime = 5 * time.Minute

// IsStopping reports whether a VM's events, the oldest first, show that it has just been asked to shut down or reset, or that
// its guest has just rebooted. A crash or a loop of reboots ends that.
func IsStopping(events []client.Event, now time.Time) bool {
	for _, e := range slices.Backward(events) {
		switch {
		case e.Cause == CauseShutdown, e.Cause == CauseReset, e.Kind == KindRebooted:
			return now.Sub(e.Time) < stopTime
		case e.Cause == CausePowerOn, e.Kind == KindCrash, e.Kind == KindRebootLoop:
			return false
		}
	}
	return false
}
