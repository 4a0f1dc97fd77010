// SPDX-License-Identifier: Apache-2.0

package notify

import (
	"maps"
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
