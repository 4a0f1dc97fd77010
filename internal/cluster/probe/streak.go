// SPDX-License-Identifier: Apache-2.0

package probe

import (
	"time"

	"tandem/internal/cluster/condition"
	"tandem/internal/cluster/registry"
	"tandem/internal/core/ft"
	"tandem/internal/host/control"
)

// OverdueTime is how long a check must fail without a break before the guest may be reset for it.
const OverdueTime = time.Minute

// streak is an unbroken run of failures that are the guest's own fault. It decides whether a guest may be rebooted (judge/restart.go).
// It is only in memory, so a daemon never reboots a guest for failures that it has not seen itself.
type streak struct {
	count       int
	first, last time.Time
	held        time.Duration // the primary's heldTime before the first failure
}

func (s *streak) note(failed bool, now time.Time) {
	if !failed {
		s.count = 0
		return
	}
	if s.count == 0 {
		s.first = now
	}
	s.count, s.last = s.count+1, now
}

// markOverdue sets f.Overdue and f.Expired from the streak of a check. The streak starts again if the failures may not be the guest's fault,
// because the primary has held the guest up or the check is muted.
func (w *watch) markOverdue(s *streak, check string, failures int, f *registry.Finding) {
	if !w.here.Primary {
		return
	}
	held := heldTime(w.here.Status)
	slowed := held-s.held > max(w.now.Sub(s.first), OverdueTime)/2
	excused := slowed || w.isHeldUp() || w.records.Noted.Silences(condition.CheckFailing, w.vm.Name, check, w.now)
	if s.count == 0 || excused {
		*s = streak{held: held}
	}
	lasted := s.last.Sub(s.first)
	f.Overdue = s.count >= failures && lasted >= OverdueTime
	f.Expired = f.Overdue && lasted >= w.vm.Spec.Timers().Start
}

// heldTime is how long a primary has made its guest wait for a backup.
func heldTime(s *control.Status) time.Duration {
	return time.Duration((s.WaitTime + s.Slowed) * float64(time.Second))
}

// isHeldUp reports whether the primary on this host keeps its guest from answering. Unlike the conditions, this needs no etcd.
func (w *watch) isHeldUp() bool {
	s := w.here.Status
	return s.State == ft.Claiming.String() || s.DiskTrouble != "" || w.now.Sub(w.here.Heard) > askEvery
}
