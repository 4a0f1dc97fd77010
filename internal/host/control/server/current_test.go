// SPDX-License-Identifier: Apache-2.0

package server

import (
	"testing"
	"time"

	"tandem/internal/host/control"
)

// Whoever asks gets a new status from the loop, or the last one if the loop is busy.
func TestStatusIsTakenOnRequest(t *testing.T) {
	idle := newPair(t, false).b // it is never started
	s := &Server{wake: func() {}, status: control.Status{Role: "old"}, taken: time.Now().Add(-freshFor)}
	if got := s.current().Role; got != "old" {
		t.Errorf("without the loop, the role is %q", got)
	}
	s.wake = func() { s.Serve(idle) }
	if got := s.current().Role; got != "backup" {
		t.Errorf("after a turn of the loop, the role is %q", got)
	}
}
