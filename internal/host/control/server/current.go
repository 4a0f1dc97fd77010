// SPDX-License-Identifier: Apache-2.0

package server

import (
	"time"

	"tandem/internal/core/replica"
	"tandem/internal/host/control"
)

// Only the replica's loop can take the status, and that interrupts the guest. So it is taken when somebody asks.
const (
	freshFor    = 5 * time.Millisecond   // a status that is younger is not taken again
	loopWait    = 20 * time.Millisecond  // a loop that takes longer is busy, and the last status is the answer
	renewAnyway = 100 * time.Millisecond // so that this one is not old
)

// current returns the status.
func (s *Server) current() control.Status {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.ended || time.Since(s.taken) < freshFor {
		return s.status
	}
	if s.renewed == nil {
		s.renewed = make(chan struct{})
	}
	renewed := s.renewed
	s.mu.Unlock()
	s.wake()
	select {
	case <-renewed:
	case <-time.After(loopWait):
	}
	s.mu.Lock()
	return s.status
}

// renew takes the status if somebody waits for it, or it is old. mu is held.
func (s *Server) renew(r *replica.Replica) {
	if s.renewed == nil && time.Since(s.taken) < renewAnyway {
		return
	}
	s.taken, s.status = time.Now(), take(r)
	if s.renewed != nil {
		close(s.renewed)
		s.renewed = nil
	}
}
