// SPDX-License-Identifier: Apache-2.0

package lab

import (
	"testing"
	"time"
)

// Patience bounds one command; it is no measure of anything.
const Patience = 15 * time.Minute

// Eventually checks a condition at an interval, and reports whether it has held within a limit.
// It is how tests wait. They sleep only for a time that is a part of their scenario.
func Eventually(limit, interval time.Duration, ok func() bool) bool {
	for end := time.Now().Add(limit); !ok(); time.Sleep(interval) {
		if time.Now().After(end) {
			return false
		}
	}
	return true
}

// Until waits for a condition in a test without a Lab, and fails the test after Patience.
func Until(t *testing.T, what string, ok func() bool) {
	t.Helper()
	if !Eventually(Patience, 20*time.Millisecond, ok) {
		t.Fatalf("%s: not within %v", what, Patience)
	}
}

// Until waits for a condition, and fails the test with the hosts' logs after a limit.
func (l *Lab) Until(what string, limit time.Duration, ok func() bool) {
	l.T.Helper()
	l.UntilEvery(what, limit, 100*time.Millisecond, ok)
}

// UntilEvery is Until for a condition that is expensive to check, or whose moment is measured.
func (l *Lab) UntilEvery(what string, limit, interval time.Duration, ok func() bool) {
	l.T.Helper()
	if !Eventually(limit, interval, ok) {
		l.Fatalf("%s: not within %v", what, limit)
	}
}
