// SPDX-License-Identifier: Apache-2.0

package replica

import (
	"fmt"

	"tandem/internal/core/ft"
	"tandem/internal/core/replica/report"
	"tandem/internal/core/world"
	"tandem/internal/machine"
)

// A PC may have installed another kernel before it is reset. So its machine stands still there
// until the world has read what the disk starts:
//
//	reset ─► its disk requests end ─► Starts ─┬─ what the machine has: it goes on, and its backup too
//	                                          └─ another: the backup is dismissed, the machine is
//	                                             switched off and on with it, and the next backup
//	                                             is a clone of that
//
// A copy that goes live at this very step does the same.

// Start is what a VM's disk starts.
type Start struct {
	Boot   *machine.Boot // nil: what the machine has
	Append string
	Text   string // for people, if there is something to tell
}

// startTime is how long the disk may take to provide a kernel, before the machine boots the one that it has.
const startTime = 60 * ft.Second

// starting is a machine that stands at a reset.
type starting struct {
	under   bool
	until   ft.Time
	reading world.Pending[Start]
	found   *Start
}

// await begins it.
func (s *starting) await(now ft.Time) {
	if !s.under {
		*s = starting{under: true, until: now + startTime}
	}
}

// needsSolo reports whether the machine waits to boot another kernel, which no follower could follow.
func (s *starting) needsSolo() bool { return s.found != nil && s.found.Boot != nil }

// startAgain lets a machine go on that stands at a reset, once it is known with what.
func (r *leader) startAgain() {
	s := &r.starting
	if !s.under || r.ft.Leaving() {
		return
	}
	if s.found == nil {
		s.found = r.readStart()
	}
	if s.found == nil || s.found.Boot != nil && !r.dismissAll("the VM is booting another kernel, and needs a new backup") {
		return
	}
	found := *s.found
	*s = starting{}
	if found.Boot != nil {
		r.archiver.unlogged()
		if err := r.m.Reboot(*found.Boot, found.Append); err != nil {
			found.Boot, found.Text = nil, keepsOn(err)
		}
	}
	r.m.Start()
	switch {
	case found.Boot != nil:
		r.report(Event{Kind: report.Restarted, Text: found.Text})
	case found.Text != "":
		r.report(Event{Kind: report.Trouble, Text: found.Text})
	}
	r.catchUpWall()
	r.idle = true
	r.wake(true)
}

func keepsOn(err error) string {
	return fmt.Sprintf("the boot configuration on the VM's disk is unusable, so the VM boots its previous kernel: %v", err)
}

// readStart asks the world, once the disks are at rest; nil while there is no answer.
func (r *leader) readStart() *Start {
	s := &r.starting
	if r.w.Starts == nil { // it stands for the date alone (wall.go)
		return &Start{}
	}
	if r.now >= s.until {
		return &Start{Text: keepsOn(fmt.Errorf("the disk has not answered for %d s", startTime/ft.Second))}
	}
	if s.reading == nil {
		if len(r.m.PendingDisk()) > 0 {
			return nil
		}
		s.reading = r.w.Starts(r.m.Config())
	}
	found, err, ok := s.reading.Poll()
	switch {
	case !ok:
		return nil
	case err != nil:
		return &Start{Text: keepsOn(err)}
	}
	return &found
}

// dismissAll detaches all followers, which could not follow the next change, and reports whether none is left.
func (r *leader) dismissAll(why string) bool {
	for _, f := range r.ft.Followers() {
		_ = f.Detach(r.now, why) // an error: it is being dismissed
		r.act()
	}
	return r.ft.State() == ft.Solo && len(r.ft.Followers()) == 0
}
