// SPDX-License-Identifier: Apache-2.0

package replica

import (
	"encoding/binary"
	"errors"
	"fmt"
	"slices"

	"tandem/internal/core/replica/report"
	"tandem/internal/core/world"
	"tandem/internal/core/world/changes"
	"tandem/internal/machine/event"
)

// Before a tracked disk is resynchronized, the two copies agree on the blocks to compare:
//
//	primary                                                   backup
//	adds a new pairing    ── offer: size, address, pairings ──►  opens or creates its copy
//	                      ◄── scope: paired?, regions ──         surveys it
//	surveys its own copy
//	compares the blocks that either survey found (resync.go)     adds the pairing once all is durable
//
// If the copies share an earlier pairing, a survey finds the changed blocks. Otherwise it finds
// all blocks that hold data, because two holes are equal. If the backup has only holes, those blocks are sent without a comparison.

// offer is what a primary says about one of its tracked disks.
type offer struct {
	slot     event.DeviceID
	size     uint64
	pairings []uint64 // the last one is new
	source   string
}

func (o offer) encode() []byte {
	b := append(resyncHead(resyncOffer, o.slot, o.size), byte(len(o.pairings)))
	for _, p := range o.pairings {
		b = binary.LittleEndian.AppendUint64(b, p)
	}
	return append(b, o.source...)
}

func decodeOffer(slot event.DeviceID, size uint64, b []byte) (offer, error) {
	o := offer{slot: slot, size: size}
	if len(b) == 0 || b[0] == 0 || b[0] > changes.MaxPairings || len(b) < 1+8*int(b[0]) || size == 0 || size > changes.MaxDisk {
		return o, errors.New("a malformed resync offer")
	}
	for i := range int(b[0]) {
		o.pairings = append(o.pairings, binary.LittleEndian.Uint64(b[1+8*i:]))
	}
	if o.source = string(b[1+8*len(o.pairings):]); !isAddress(o.source) || !world.IsReplicated(o.source) {
		return o, errors.New("a resync offer for a disk that is not replicated")
	}
	return o, nil
}

// agreement is how far a primary has come with the offer of a disk.
type agreement struct {
	offered bool
	survey  world.Pending[changes.Bitmap] // of the primary's copy, once the backup has answered
	theirs  []byte                        // the regions that the backup named
	paired  bool
}

// agree takes the next step towards the scope of a resynchronization.
func (r *resyncer) agree(c *resync) {
	a, disk := c.agreeing, r.tracked[c.slot].disk
	if !a.offered {
		a.offered = true
		disk.Pair(r.session())
		r.cloneLine().Send(offer{c.slot, c.size, disk.Pairings(), r.site.Medium(c.slot)}.encode())
	}
	if a.survey == nil {
		return
	}
	scope, err, ok := a.survey.Poll()
	switch {
	case !ok:
	case err != nil:
		r.giveUpBackup(fmt.Sprintf("the disk in slot %d can't be scanned for changed blocks: %v", c.slot, err))
	default:
		scope.SetRegions(a.theirs)
		c.scope, c.agreeing, c.blank = scope, nil, !a.paired && allZero(a.theirs)
		what := "all of its data"
		if a.paired {
			what = "the changed regions"
		}
		r.report(Event{Kind: report.ResyncBegan, Text: fmt.Sprintf("disk %d is being resynchronized: %d MiB of %d are compared (%s)",
			c.slot, uint64(scope.Count())*diskBlock>>20, c.size>>20, what)})
	}
}

// takeScope takes the backup's answer to an offer, and reports whether one was expected.
func (r *resyncer) takeScope(c *resync, paired bool, regions []byte) bool {
	a := c.agreeing
	if a == nil || !a.offered || a.survey != nil || len(regions) != changes.RegionBytes(c.size) {
		return false
	}
	a.paired, a.theirs, a.survey = paired, slices.Clone(regions), r.tracked[c.slot].disk.Survey(paired)
	return true
}

// accepted is an offer that a backup has taken.
type accepted struct {
	offer
	opening world.Pending[world.TrackedDisk]
	survey  world.Pending[changes.Bitmap]
	paired  bool
}

// accept begins to open this host's copy of an offered disk.
func (r *backup) accept(slot event.DeviceID, size uint64, b []byte) error {
	o, err := decodeOffer(slot, size, b)
	if err != nil {
		return err
	}
	if slices.ContainsFunc(r.resynced.offers, func(a *accepted) bool { return a.slot == slot }) {
		return fmt.Errorf("a second resync offer for the disk in slot %d", slot)
	}
	r.resynced.offers = append(r.resynced.offers, &accepted{offer: o, opening: r.w.Site.Replicate(slot, o.source, size)})
	// Blocks that turn out to be equal may be only in this host's page cache.
	r.resynced.written = true
	return nil
}

// pollOffers goes on with the disks that are being opened or surveyed.
func (r *backup) pollOffers() {
	for _, a := range r.resynced.offers {
		if err := errors.Join(r.pollOpening(a), r.pollSurvey(a)); err != nil {
			r.fail(fmt.Errorf("this host's copy of disk %d: %w", a.slot, err))
		}
	}
}

func (r *backup) pollOpening(a *accepted) error {
	if a.opening == nil {
		return nil
	}
	disk, err, ok := a.opening.Poll()
	if ok {
		a.opening = nil
	}
	if !ok || err != nil {
		return err
	}
	if reader := r.devices.Disks[a.slot]; reader != nil { // the disk was a shared one when this copy started
		reader.Close()
	}
	r.devices.Disks[a.slot], r.tracked[a.slot] = disk, tracked{disk: disk}
	a.paired = slices.ContainsFunc(disk.Pairings(), func(p uint64) bool { return slices.Contains(a.pairings, p) })
	a.survey = disk.Survey(a.paired)
	return nil
}

func (r *backup) pollSurvey(a *accepted) error {
	if a.survey == nil {
		return nil
	}
	blocks, err, ok := a.survey.Poll()
	if ok {
		a.survey = nil
	}
	if !ok || err != nil {
		return err
	}
	paired := uint64(0)
	if a.paired {
		paired = 1
	}
	r.w.Channel.Send(append(resyncHead(resyncScope, a.slot, paired), blocks.Regions()...))
	return nil
}

// pair gives each offered disk its new pairing, once all that the primary sent is durable.
func (r *backup) pair() {
	for _, a := range r.resynced.offers {
		if disk := r.tracked[a.slot].disk; disk != nil {
			disk.Pair(a.pairings[len(a.pairings)-1])
		}
	}
}
