// SPDX-License-Identifier: Apache-2.0

package replica

import (
	"fmt"
	"math/bits"

	"tandem/internal/core/ft"
	"tandem/internal/core/replica/report"
)

const (
	// rebootCalm is how long a guest must run for its next reboot to be the first in a row.
	rebootCalm = 10 * 60 * ft.Second
	// rebootsOfLoop in a row are a loop. An upgrade may well need two.
	rebootsOfLoop = 3
)

// reboots follows the reboots that the guest asks for. A new primary begins a new row.
type reboots struct {
	seen  uint64 // of machine.Machine.Reboots
	inRow uint64
	last  ft.Time
}

// note takes the machine's count, and returns the event that is due. Of a loop, only its start and the reboots
// number 4, 8, 16 and so on are reported.
func (b *reboots) note(count uint64, now ft.Time) (e Event, due bool) {
	if count == b.seen {
		return e, false
	}
	if now-b.last >= rebootCalm {
		b.inRow = 0
	}
	b.seen, b.last, b.inRow = count, now, b.inRow+1
	if b.inRow < rebootsOfLoop {
		return Event{Kind: report.Rebooted, Text: "the guest is rebooting at its own request"}, true
	}
	text := fmt.Sprintf("the guest has rebooted %d times in a row, less than ten minutes apart", b.inRow)
	return Event{Kind: report.RebootLoop, Text: text}, b.inRow == rebootsOfLoop || bits.OnesCount64(b.inRow) == 1
}

// PowerOns is a number that changes with every reset of the guest.
func (r *Replica) PowerOns() uint64 {
	if r.m == nil {
		return 0
	}
	return r.m.PowerOns()
}

func (r *primary) reportReboot() {
	if e, due := r.reboots.note(r.m.Reboots(), r.now); due {
		r.report(e)
	}
}
