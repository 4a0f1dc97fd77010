// SPDX-License-Identifier: Apache-2.0

package replica

import (
	"encoding/binary"
	"errors"
	"slices"

	"tandem/internal/core/ft"
	"tandem/internal/machine"
	"tandem/internal/machine/event"
)

// # Why does a primary keep its list of changed blocks for a day after a copy has left?
//
// The list lets that copy return without a comparison of the whole disk, as after a reboot of its host. But while it is
// kept, the remaining backup would also have to compare all of it after a reboot of its own. The primary cannot know
// whether the copy will return, so it waits for a day. It does not wait after a move, which it recognizes by the new
// backup that it got just before.
//
// # Why do all copies of a replicated disk share one pairing?
//
// A block may leave a list of changes only when every copy with that pairing is known to have it. A pairing for each
// two copies would take a list for each pair of hosts, including pairs that have never been resynchronized with each
// other. With several backups a flush waits for all copies anyway, so one pairing and one list serve them all.
//
// # Why does a pairing change while the VM runs?
//
// A file system that is rolled back takes the bitmap and the mark with it, so nothing in those files shows the loss.
// The other host does not go back. The copies therefore keep agreeing on new pairings, and one that returns with an old
// pairing is compared in full.

// A resynchronization pairs the disks of two copies (package changes). With several backups that is not
// enough, because a copy that shortens its list of changes keeps only its newest pairing. So whenever the
// set of backups has changed and all of them are protected, the primary gives all copies one new pairing.
//
// That pairing stays true while every copy that has it does every flush, and with several backups a
// flush waits for all of them (flushEverywhere). When a backup leaves, the copies that remain keep their
// changes until the next pairing.

// awaitReturn is how long a primary keeps its changes for a copy that has left while another backup remains. If the
// copy returns later, all of its data is compared. A primary without a backup keeps them without a limit.
const awaitReturn = 24 * 3600 * ft.Second

// replacedWithin is for how many periods of Config.SettleEvery (a minute) after a new pairing a copy that
// leaves on purpose counts as replaced. That is the end of a move, and such a copy is not awaited.
const replacedWithin = 12

// sharedPairing is what a copy knows about the pairing of several copies.
type sharedPairing struct {
	since      ft.Time // when it was made
	due        bool    // the primary must make a new one
	awaited    ft.Time // until when the primary keeps its changes for a copy that has left
	handedOver bool    // this copy's primary has left on purpose
}

// pairer is the part of a primary that keeps the pairings and the lists of changes of the tracked disks.
type pairer struct {
	pairerNeeds
	m           *machine.Machine
	ft          *ft.Primary
	tracked     *[event.MaxSlots]tracked
	pairing     *sharedPairing
	op          *Operation
	settleEvery ft.Time
}

// keepChanges stops the tracked disks from shortening their lists of changes, until they have a new pairing.
func (r *pairer) keepChanges() {
	for i := range r.tracked {
		r.tracked[i].due = ft.Never
	}
}

// regroupDisks notes that the set of copies is changing.
func (r *pairer) regroupDisks() {
	r.keepChanges()
	r.pairing.due = true
}

// copyLeft notes that the VM has lost one of several copies, or has given it up on purpose.
func (r *pairer) copyLeft(planned bool) {
	r.regroupDisks()
	if !planned || r.turnTime() > r.pairing.since+replacedWithin*r.settleEvery {
		r.pairing.awaited = r.turnTime() + awaitReturn
	}
}

// backupChanged keeps the pairing in step with the states of the backups.
func (r *pairer) backupChanged(c ft.FollowerChanged) {
	for i := range r.tracked {
		t := &r.tracked[i]
		t.unflushed = unflushed{any: true, due: r.turnTime() + unflushedFor*r.settleEvery}
		if c.From == ft.Syncing && c.To == ft.Protected { // its list has all that was sent to it, even if the guest writes nothing more
			t.durable, t.ripe, t.settled = 0, 0, 0
		}
	}
	switch {
	case c.To == ft.Claiming && r.ft.Backups() > 1 && c.From == ft.Syncing:
		r.regroupDisks()
	case c.To == ft.Claiming && r.ft.Backups() > 1:
		r.copyLeft(r.op.Under && r.op.Name == DetachOperation && slices.Contains(r.op.whom, c.Follower))
	case c.From == ft.Syncing && c.To == ft.Protected:
		r.pairing.awaited = 0 // it has returned, or was replaced
	}
	if backups, ready := r.readyBackups(); r.pairing.due && ready && len(backups) > 0 {
		r.sharePairing(backups)
	}
}

// readyBackups returns the backups, and reports whether all of them are protected and connected.
func (r *leader) readyBackups() (backups []*ft.Follower, ready bool) {
	backups, _ = r.choose("")
	return backups, !slices.ContainsFunc(backups, func(f *ft.Follower) bool { return f.State() != ft.Protected || r.lineOf(f) == nil })
}

// sharePairing gives the disks of all copies a new pairing.
func (r *pairer) sharePairing(backups []*ft.Follower) {
	r.pairing.due, r.pairing.since = false, r.turnTime()
	for slot := range r.tracked {
		if t := &r.tracked[slot]; t.disk != nil && !t.failed {
			t.due = max(r.turnTime()+r.settleEvery, r.pairing.awaited)
			r.newPairing(event.DeviceID(slot), backups, r.ft.Status().Epoch)
		}
	}
}

// newPairing gives one disk of all copies a new pairing. The epoch is 0 unless the set of copies has changed.
func (r *pairer) newPairing(slot event.DeviceID, backups []*ft.Follower, epoch event.Epoch) {
	pairing := r.session()
	r.tracked[slot].disk.Pair(pairing)
	r.tracked[slot].pairedAt = r.ft.Status().Last
	for _, f := range backups {
		r.lineOf(f).Send(binary.LittleEndian.AppendUint64(resyncHead(resyncPairing, slot, pairing), uint64(epoch)))
	}
}

// takePairing takes the primary's new pairing for a disk.
func (r *backup) takePairing(slot event.DeviceID, pairing uint64, epoch []byte) error {
	if len(epoch) != 8 || r.rep == nil {
		return errors.New("a pairing that is malformed, or came before the VM's state")
	}
	if t := &r.tracked[slot]; t.disk != nil && !t.failed {
		t.disk.Pair(pairing)
	}
	if binary.LittleEndian.Uint64(epoch) != 0 {
		r.pairing.since = r.now
	}
	return nil
}
