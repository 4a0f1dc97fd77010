// SPDX-License-Identifier: Apache-2.0

package replica

import (
	"slices"

	"tandem/internal/core/ft"
	"tandem/internal/machine"
	"tandem/internal/machine/event"
	"tandem/internal/machine/screen"
)

// A picture of the screen is an output, but the machine does not emit it: the primary draws it when
// a viewer asks. The Output Rule (§2.2) applies all the same. The primary logs an entry at the
// picture's step, and shows the picture once the backup has acknowledged that entry.

// display is the part of a primary that shows the screen to viewers, and takes their input.
type display struct {
	displayNeeds
	m       *machine.Machine
	ft      *ft.Primary
	viewers Viewers
	keys    *keysDown
	pace    *pace

	viewing   viewing
	stuckKeys keysDown // were down when this copy went live, and are yet to be released
}

// Viewers are the people who watch a VM's screen. No method blocks.
type Viewers interface {
	// Input returns the next event.Key or event.Pointer, or nil if there is none.
	Input() event.Input
	// Wanted returns a picture to draw the screen into, or nil if nobody is waiting for one.
	// The picture belongs to the replica until it calls Show.
	Wanted() *screen.Picture
	// Show hands the picture back, and lets the viewers see it.
	Show()
}

const (
	// inputGap is the least time between two inputs. Firmware polls its keyboard, and drops
	// keys that arrive faster than anybody can type.
	inputGap = 4 * ft.Millisecond
	// keyTimeout is how long keys wait for a guest that does not read its keyboard. After that
	// the keyboard may drop them, so that they don't block the mouse.
	keyTimeout = 5 * ft.Second
	// drawShare limits drawing to a twentieth of the guest's thread. The pause is at most
	// maxDrawPause, because a drawing also seems slow if the process was stopped during it.
	drawShare    = 20
	maxDrawPause = ft.Second
)

// viewing is what a primary is doing for its viewers.
type viewing struct {
	input     event.Input // taken from the viewers, and not logged yet
	nextInput ft.Time     // no input is logged before this time
	fullSince ft.Time     // since when the keyboard has had no room, or 0

	wanted   *screen.Picture // not drawn yet
	nextDraw ft.Time         // no picture is drawn before this time
	held     event.Seq       // the entry that the drawn picture waits for, or 0
}

// due is when the viewers need a turn, even if nothing arrives.
func (v *viewing) due() ft.Time {
	if v.input != nil {
		return min(v.nextInput, v.drawDue())
	}
	return v.drawDue()
}

func (v *viewing) drawDue() ft.Time {
	if v.wanted == nil {
		return ft.Never
	}
	return v.nextDraw
}

// takeViewerInput logs the next key or movement of the mouse, if it is due.
func (r *display) takeViewerInput() {
	v := &r.viewing
	if v.input == nil {
		v.input = r.nextViewerInput()
	}
	if v.input == nil || r.turnTime() < v.nextInput {
		return
	}
	v.nextInput = r.turnTime() + inputGap
	if k, ok := v.input.(event.Key); ok {
		if r.keyMustWait() {
			return
		}
		r.keys.note(k)
	}
	if _, ended := r.m.Exited(); !ended {
		r.wake(true)
		r.record(v.input)
	}
	v.input = r.nextViewerInput()
}

func (r *display) nextViewerInput() event.Input {
	if n := len(r.stuckKeys); n > 0 {
		up := event.Key{Code: r.stuckKeys[n-1]}
		r.stuckKeys = r.stuckKeys[:n-1]
		return up
	}
	if r.viewers == nil {
		return nil
	}
	return r.viewers.Input()
}

func (r *display) keyMustWait() bool {
	v := &r.viewing
	if r.m.KeyRoom() > 0 {
		v.fullSince = 0
		return false
	}
	if v.fullSince == 0 {
		v.fullSince = r.turnTime()
	}
	return r.turnTime() < v.fullSince+keyTimeout
}

// drawScreen draws the picture that viewers are waiting for, if it is due.
func (r *display) drawScreen() {
	v := &r.viewing
	if v.wanted == nil && r.viewers != nil {
		v.wanted = r.viewers.Wanted()
	}
	if v.wanted == nil || r.turnTime() < v.nextDraw {
		return
	}
	r.markStep()
	began := r.clock()
	r.m.Screen(v.wanted)
	v.nextDraw = began + min(drawShare*(r.clock()-began), maxDrawPause)
	v.wanted = nil
	v.held, _ = r.executed()
	r.showScreen()
}

// markStep logs an entry at the current step, and sends it at once. A backup that has the entry
// executes up to this step before it goes live.
func (r *display) markStep() {
	r.ft.Hurry(max(r.pace.hurry, r.turnTime()+1))
	if _, ended := r.m.Exited(); ended {
		return // the mark of its exit is at this step
	}
	r.markLog()
}

// showScreen releases the drawn picture as soon as the Output Rule allows.
func (r *display) showScreen() {
	if v := &r.viewing; v.held != 0 && v.held <= r.ft.Durable() && r.ft.MayEmit(r.turnTime()) {
		v.held = 0
		r.viewers.Show()
	}
}

// keysDown lists the keys that the log has pressed and not released. Both copies keep the list. The
// viewers who held those keys are disconnected by a failover, so the new primary releases them.
type keysDown []uint16

func (d *keysDown) note(k event.Key) {
	*d = slices.DeleteFunc(*d, func(code uint16) bool { return code == k.Code })
	if k.Down {
		*d = append(*d, k.Code)
	}
}
