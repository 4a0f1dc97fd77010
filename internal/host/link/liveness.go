// SPDX-License-Identifier: Apache-2.0

package link

import "time"

// A peer that says nothing may be dead, or its host, or the way there. Or its process
// waits for a CPU, or was stopped for a moment, while its host's kernel still takes what
// we send and acknowledges it. A dead process would have been answered for by a reset.
// So while nothing is heard frames without a packet are sent, and TCP is asked when it last had an
// acknowledgement: one that is newer than the last packet is reported as world.HostAlive.
const (
	livenessEvery = 40 * time.Millisecond
	quiet         = 3 * livenessEvery // heard of before that is no silence
)

// hostIsAlive asks for the peer's kernel, if it is time to.
func (c *conn) hostIsAlive(now time.Duration) bool {
	t := &c.link.times
	silence := now - t.heard
	if silence < quiet || now-t.livenessAt < livenessEvery {
		return false
	}
	t.livenessAt = now
	c.out.nudge()
	// TCP counts in milliseconds and ticks.
	since, ok := c.socket.acknowledged()
	return ok && since < silence-livenessEvery/2 && since < quiet
}

// nudge sends a frame without a packet, if nothing else waits to leave.
func (s *sender) nudge() {
	if s.failed.Load() || s.backlog() > 0 {
		return
	}
	s.append(noPacket, nil)
	s.flush()
}
