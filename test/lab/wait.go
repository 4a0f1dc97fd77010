// SPDX-License-Identifier: Apache-2.0

package lab

import (
	"time"
)

// Until waits for a condition.
func (l *Lab) Until(what string, limit time.Duration, ok func() bool) {
	l.T.Helper()
	for end := time.Now().Add(limit); !ok(); time.Sleep(100 * time.Millisecond) {
		if time.Now().After(end) {
			l.Fatalf("%s: not within %v", what, limit)
		}
	}
}

// Patience bounds one command; it is no measure of anything.
const Patience = 15 * time.Minute
