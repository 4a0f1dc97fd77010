// SPDX-License-Identifier: Apache-2.0

package replica

import (
	"fmt"
	"math/bits"

	"tandem/internal/core/ft"
	"tandem/internal/core/replica/report"
	"tandem/internal/machine/crash"
	"tandem/internal/machine/event"
)

// The machine records that its guest has crashed, and when. The primary reports that, and resets the
// guest if its policy says so. All decisions follow from the machine's record, so a backup that takes
// over continues where the primary was.

// The delay before a crashed guest is reset. It lets the guest print its last messages, and doubles
// with each crash in a row.
const (
	firstResetDelay = 5 * ft.Second
	maxResetDelay   = 300 * ft.Second
)

// Crashes returns the history of the guest's crashes.
func (r *Replica) Crashes() crash.Record {
	if r.m == nil {
		return crash.Record{}
	}
	return r.m.Crashes()
}

// ResetsOnCrash reports whether this copy, as the primary, resets a guest that has crashed.
func (r *Replica) ResetsOnCrash() bool { return r.cfg.ResetOnCrash }

// SetResetOnCrash changes that for this copy alone.
func (r *Replica) SetResetOnCrash(reset bool) { r.cfg.ResetOnCrash = reset }

// knownCrashes is the number of crashes that a new primary does not report. A guest that is still down
// is reported again, because the previous primary may have failed before it could.
func knownCrashes(c crash.Record) uint64 {
	if c.Down {
		return c.Count - 1
	}
	return c.Count
}

// reportCrash reports a crash that is new.
func (r *primary) reportCrash() {
	c := r.m.Crashes()
	if c.Count > r.crashes && worthReporting(c) {
		r.report(Event{Kind: report.Crashed, Text: r.describeCrash(c)})
	}
	r.crashes = c.Count
}

// handleCrash reports a new crash, and resets the guest when that is due.
func (r *primary) handleCrash() {
	r.reportCrash()
	if r.now < r.resetDue() {
		return
	}
	r.wake(true)
	r.control(event.Reset, event.AfterCrash)
}

// worthReporting keeps a guest that crashes at every boot from flooding the events. Of the crashes in
// a row, only numbers 1, 2, 4, 8 and so on are reported.
func worthReporting(c crash.Record) bool { return bits.OnesCount64(c.InRow) == 1 }

func (r *primary) describeCrash(c crash.Record) string {
	text := "the guest has crashed: " + c.Cause.String()
	if c.InRow > 1 {
		text += fmt.Sprintf(" (%d times in a row; the next report comes after %d)", c.InRow, 2*c.InRow)
	}
	switch {
	case !c.Down:
		return text + "; it has restarted by itself"
	case c.Cause == crash.Dump:
		return text
	case r.cfg.ResetOnCrash:
		return fmt.Sprintf("%s; it will be reset in %ds", text, resetDelay(c)/ft.Second)
	}
	return text + "; it is not reset, because --on-crash is report"
}

func resetDelay(c crash.Record) ft.Time {
	return min(firstResetDelay<<min(c.InRow-1, 10), maxResetDelay)
}

// resetDue is when the guest is to be reset for a crash. A crash kernel is left to finish its dump.
func (r *primary) resetDue() ft.Time {
	c := r.m.Crashes()
	if !c.Down || c.Cause == crash.Dump || !r.cfg.ResetOnCrash || r.op.Under {
		return ft.Never
	}
	if _, ended := r.m.Exited(); ended {
		return ft.Never
	}
	return r.pace.hostTime(c.At) + resetDelay(c)
}

// allowance is the share of a CPU that the guest may use, in thousandths. Linux waits in a busy loop
// after a panic, which would occupy a CPU on both hosts. Less CPU time also stretches the
// kernel's own delay before it reboots (panic=N), so a guest that nobody else resets is left alone for longer.
func (r *Replica) allowance() int {
	unlimited := maxResetDelay
	if r.cfg.ResetOnCrash {
		unlimited = firstResetDelay
	}
	if c := r.Crashes(); c.Down && c.Cause == crash.Panic && r.now >= r.pace.hostTime(c.At)+unlimited {
		return LeastCPUShare
	}
	return r.limit
}
