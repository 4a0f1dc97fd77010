// SPDX-License-Identifier: Apache-2.0

package tap

import (
	"slices"
	"time"

	"tandem/internal/core/vswitch"
)

const (
	echoEvery = 2 * time.Second
	// echoAgain is the distance between rounds at the start, and after one that was not answered.
	echoAgain = 250 * time.Millisecond
	// hurryTime is how long rounds stay that close without an answer.
	hurryTime = 10 * time.Second
	// discoverEvery is the time between broadcasts while some machine answers.
	discoverEvery = 30 * time.Second
	maxResponders = 4
)

// Echoes is what has come of a tap's test frames.
type Echoes struct {
	VLAN       uint16        // that the guest tags its frames with
	Size       int           // of a full IP packet
	Answered   time.Time     // when a full-sized one last came back; zero if none ever has
	Silent     time.Duration // for which they have been sent in vain since
	OnlySmall  bool          // small ones still come back
	Responders []Responder
}

// Responder is another machine that has sent a test frame back.
type Responder struct {
	Host  string
	Heard time.Time
	mac   vswitch.MAC
}

// echoer decides which test frames to send, and keeps their outcome. It touches neither the device nor the clock.
type echoer struct {
	Echoes
	host string
	mac  vswitch.MAC

	sent        time.Time // the last round
	full, small bool      // have come back in that round
	discovered  time.Time
}

// due reports whether it is time for the next round.
func (e *echoer) due(now time.Time) bool {
	if e.full || e.Silent >= hurryTime {
		return now.Sub(e.sent) >= echoEvery
	}
	return now.Sub(e.sent) >= echoAgain
}

// round ends the last round and returns the frames of the next. The last one does not count if frames
// were waiting unread: a guest that takes none keeps the answers from being seen.
func (e *echoer) round(now time.Time, unread bool) (out []vswitch.Echo) {
	missed := !e.full
	if missed && !unread && !e.sent.IsZero() {
		e.Silent += min(now.Sub(e.sent), echoEvery) // the process may have been stopped
		e.OnlySmall = e.small
	}
	e.sent, e.full, e.small = now, false, false
	if missed || now.Sub(e.discovered) >= discoverEvery {
		e.discovered, out = now, []vswitch.Echo{{To: vswitch.Broadcast, From: e.mac, Host: e.host, Size: min(vswitch.SmallEcho, e.Size)}}
	}
	for _, r := range e.Responders {
		out = append(out, vswitch.Echo{To: r.mac, From: e.mac, Host: e.host, Size: e.Size})
	}
	return out
}

// receive takes a test frame that has arrived, which may be anybody's.
func (e *echoer) receive(f vswitch.Echo, now time.Time) {
	if !f.Reply || f.To != e.mac || f.From[0]&1 != 0 {
		return
	}
	if e.small = true; f.Size >= e.Size {
		e.full, e.Answered, e.Silent, e.OnlySmall = true, now, 0, false
	}
	e.Responders = slices.DeleteFunc(e.Responders, func(r Responder) bool { return r.Host == f.Host })
	e.Responders = append(e.Responders[max(0, len(e.Responders)+1-maxResponders):], Responder{f.Host, now, f.From})
}
