// SPDX-License-Identifier: Apache-2.0

package notify

import (
	"maps"
	"slices"
	"strings"
	"time"
)

// RetryEvery is how often a machine tries a target that has failed.
const RetryEvery = 30 * time.Second

// Failure says that a target has taken nothing since an attempt failed. It outlasts the messages that wait for the target.
type Failure struct {
	Since   time.Time `json:"since"`
	Trouble string    `json:"trouble"`
	// Lasting says that the other machines have had their turn, and a retry has failed too. Only such a failure is a condition.
	Lasting bool `json:"lasting,omitempty"`
	// Machines lists the machines whose heartbeats the target does not take.
	Machines []string `json:"machines,omitempty"`
}

// Text says what has gone wrong.
func (f Failure) Text() string {
	if len(f.Machines) > 0 {
		return "from " + strings.Join(f.Machines, ", ") + ": " + f.Trouble
	}
	return f.Trouble
}

// Delivered notes that a target has just taken a message.
func (l *Ledger) Delivered(target string) { delete(l.Failures, target) }

// undelivered notes that a target has not taken a message.
func (l *Ledger) undelivered(target, trouble string, now time.Time) {
	f, failing := l.Failures[target]
	if !failing {
		f.Since = now
	}
	f.Trouble, f.Lasting = trouble, f.Lasting || now.Sub(f.Since).Abs() >= RetryEvery
	l.setFailure(target, f)
}

// NoteHeartbeat records the outcome of one machine's heartbeat. trouble is empty if the target has taken it.
// The failure lasts if no machine that is up gets through. The ledger changes only when a machine's outcome does.
func (l *Ledger) NoteHeartbeat(target, machine, trouble string, up []string, now time.Time) {
	f, failing := l.Failures[target]
	if !failing {
		f = Failure{Since: now, Trouble: trouble}
	}
	others := slices.DeleteFunc(slices.Clone(f.Machines), func(m string) bool { return m == machine || !slices.Contains(up, m) })
	if trouble == "" {
		f.Machines, f.Lasting = others, false
	} else {
		f.Machines = slices.Sorted(slices.Values(append(others, machine)))
		getsThrough := func(m string) bool { return !slices.Contains(f.Machines, m) }
		if !f.Lasting && !slices.ContainsFunc(up, getsThrough) {
			f.Lasting, f.Trouble = true, trouble
		}
	}
	if len(f.Machines) == 0 {
		l.Delivered(target)
		return
	}
	l.setFailure(target, f)
}

func (l *Ledger) setFailure(target string, f Failure) {
	if _, known := l.Target(target); !known { // it was removed during the attempt
		return
	}
	if l.Failures == nil {
		l.Failures = map[string]Failure{}
	}
	l.Failures[target] = f
}

// Failing returns the failures that last, by target. It leaves out the targets that a daemon of release 0.7 has removed.
func (l *Ledger) Failing() map[string]Failure {
	failing := maps.Clone(l.Failures)
	maps.DeleteFunc(failing, func(target string, f Failure) bool {
		_, known := l.Target(target)
		return !known || !f.Lasting
	})
	return failing
}
