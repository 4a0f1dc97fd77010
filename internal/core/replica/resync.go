// SPDX-License-Identifier: Apache-2.0

package replica

import (
	"bytes"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"fmt"

	"tandem/internal/core/ft"
	"tandem/internal/core/replica/report"
	"tandem/internal/core/world"
	"tandem/internal/core/world/changes"
	"tandem/internal/core/world/checksum"
	"tandem/internal/machine"
	"tandem/internal/machine/event"
)

// A new backup of a VM whose disks are replicated (paper §4.1) gets what its disk
// lacks while the guest runs:
//
//	primary                                              backup
//	reads a piece, hashes its blocks  ── hashes ──►      reads the same piece
//	marks what differs                ◄── wanted ──
//	reads what is marked              ── block … ──►     writes it
//	                                  ◄── stored ──
//
// A disk that was this VM's before differs in what was written since; one that is
// new and empty in all that isn't zero. A block that the guest changes is marked again
// as the completion of that write is logged: what was read of it may be older. When
// few are left the memory is cloned (clone.go), and from the clone's step on nothing
// is marked: a write whose completion is in the log from there on is done by the
// backup itself, again if need be. All blocks leave before the clone's last part, so
// before the backup executes anything.
//
// Of a tracked disk only some blocks are compared: see offer.go. A guest that writes
// faster than its blocks leave is slowed down: see resyncpace.go.

const (
	diskBlock = changes.BlockSize
	diskPiece = changes.RegionBlocks // blocks that are read at a time

	resyncReads  = 8                // pieces being read
	resyncAsked  = 32               // pieces being compared by the backup
	resyncOnWay  = 256              // blocks that the backup has not stored yet
	resyncLeft   = 16               // blocks with which the clone may begin, or end
	hashSize     = sha256.Size / 2  // of a block
	resyncReport = 5 * 1000_000_000 // ns between two reports
)

// What follows the packet's kind.
const (
	resyncHashes = 1 // to the backup: slot, first block, hashes
	resyncBlock  = 2 // to the backup: slot, block, bytes; none if all are zero
	resyncWanted = 3 // slot, first block, a byte for each: 1 if it differs
	resyncStored = 4 // slot, block
	resyncOffer  = 5 // to the backup: slot, size, number of pairings, pairings, address
	resyncScope  = 6 // slot, 1 if the copies share a pairing, a bit for each region

	resyncPairing = 7 // to each protected backup: slot, pairing, epoch

	resyncSettle  = 8  // to the backup: slot, pairing, floor
	verifyInspect = 9  // to the backup: slot, offset, an inspectRequest
	verifyReply   = 10 // slot, the request's ID, an inspectReply
	repairWrite   = 11 // to the backup: slot, offset, bytes
	repairSeal    = 12 // to the backup: slot, offset, checksums

	resyncFlush   = 13 // to the backup: slot, the request's ID
	resyncFlushed = 14 // slot, that ID
	resyncMark    = 15 // to the backup: slot, mark
	resyncBase    = 16 // to the backup: slot, mark, the base's name
)

// resyncer is the part of a primary that brings the disks of a new backup up to date.
type resyncer struct {
	resyncerNeeds
	m          *machine.Machine
	site       world.Site
	disks      *[event.MaxSlots]world.Disk
	tracked    *[event.MaxSlots]tracked
	stats      *Stats
	cloneShare int

	resyncing resyncing
	damage    *damage
}

// resyncing is what a primary does for the disks of a backup that is being made.
type resyncing struct {
	disks  []*resync // none: there is nothing to do, or not any more
	lastID uint64
	owed   int // bytes of memory that go before the next piece of a disk
}

// resync is the copying of one disk to a backup.
type resync struct {
	slot     event.DeviceID
	size     uint64
	blocks   uint64
	agreeing *agreement     // until the scope is known
	scope    changes.Bitmap // blocks to be compared
	blank    bool           // the backup's disk had no data when the scope was agreed
	next     uint64         // in scope
	marked   changes.Bitmap // blocks to be sent
	read     uint64         // blocks, to be compared or sent
	cursor   uint64         // in marked
	reads    []resyncRead
	arrived  []event.DiskDone
	asked    int    // pieces
	onWay    int    // blocks
	packet   []byte // the buffer for sending a block
	frozen   bool
	sent     uint64 // bytes
	began    ft.Time
	told     ft.Time
	due      ft.Time // of the next piece
	credit   int     // in half blocks: what the guest may still change
	stored   ft.Time // when the backup last stored a block
}

// resyncRead is a piece being read, to be compared or sent.
type resyncRead struct {
	event.DiskRequest
	compare  bool
	ontoHole bool // the backup has zeros there, so only other blocks are sent
}

// newResyncs returns the copying of all disks that each copy has for itself.
func (r *resyncer) newResyncs() (list []*resync) {
	for i, d := range r.m.Config().Devices {
		disk := r.disks[i]
		if !d.Disk.Own() || disk == nil {
			continue
		}
		n := (disk.Size() + diskBlock - 1) / diskBlock
		c := &resync{slot: event.DeviceID(i), size: disk.Size(), blocks: n, marked: changes.NewBitmap(disk.Size()), began: r.turnTime(), told: r.turnTime()}
		list = append(list, c)
		if t := &r.tracked[i]; t.disk != nil {
			*t, c.agreeing = tracked{disk: t.disk}, &agreement{}
			continue
		}
		c.scope = changes.NewBitmap(c.size)
		c.scope.SetRange(0, c.size)
		r.report(Event{Kind: report.ResyncBegan, Text: fmt.Sprintf("the disk in slot %d (%d MiB) is being compared with the backup's", i, c.size>>20)})
	}
	return list
}

// changed marks what a completed request of the guest has changed.
func (c *resync) changed(q event.DiskRequest) {
	if c.frozen || !q.Changes() || q.Length == 0 || q.Offset >= c.size {
		return
	}
	last := (min(q.Offset+q.Length, c.size) - 1) / diskBlock
	for b := q.Offset / diskBlock; b <= last; b++ {
		if !c.scope.Has(b) {
			c.marked.Set(b)
		}
	}
}

// nearlyDone reports whether nothing is under way, and few blocks are left.
func (c *resync) nearlyDone() bool {
	return c.compared() && c.marked.Count() <= resyncLeft
}

// compared reports whether the backup has answered for the whole scope.
func (c *resync) compared() bool { return c.agreeing == nil && c.scope.Count() == 0 && c.asked == 0 }

// gone reports whether the backup was sent all.
func (c *resync) gone() bool {
	return c.compared() && len(c.reads) == 0 && c.marked.Count() == 0
}

// are reports whether something is so of all disks.
func (x *resyncing) are(what func(*resync) bool) bool {
	for _, c := range x.disks {
		if !what(c) {
			return false
		}
	}
	return true
}

// changed marks what a completed request of the guest has changed.
func (x *resyncing) changed(q event.DiskRequest) {
	for _, c := range x.disks {
		if c.slot == q.Device {
			c.changed(q)
		}
	}
}

// done takes a request of ours that a disk has done.
func (x *resyncing) done(done event.DiskDone) {
	for _, c := range x.disks {
		if c.slot == done.Device {
			c.arrived = append(c.arrived, done)
		}
	}
}

// freeze ends the marking: the clone's step is reached.
func (x *resyncing) freeze() {
	for _, c := range x.disks {
		c.frozen = true
	}
}

// sendDisks goes on with the disks. due is when it has more to do by itself; packets
// and completions wake it.
func (r *resyncer) sendDisks() (due ft.Time) {
	if len(r.resyncing.disks) == 0 {
		return ft.Never
	}
	if r.cloneLine().Backlog() >= r.resyncing.backlog() {
		return r.turnTime() + ft.Millisecond
	}
	due = ft.Never
	for _, c := range r.resyncing.disks {
		if r.cloneLine() == nil { // it was given up for the disk before
			return ft.Never
		}
		if c.agreeing != nil {
			if r.agree(c); c.agreeing != nil {
				continue
			}
		}
		r.readPieces(c)
		due = min(due, c.renewCredit(r.turnTime()))
		if len(c.arrived) > 0 && r.turnTime() >= c.due {
			done := c.arrived[0]
			c.arrived = c.arrived[1:]
			began := r.clock()
			r.sendPiece(c, done)
			r.refreshTime()
			c.due = r.turnTime()
			if share := ft.Time(r.cloneShare); !r.isIdle() { // as a clone does
				c.due += (r.turnTime() - began) * (1000 - share) / share
			}
		}
		if len(c.arrived) > 0 {
			due = min(due, c.due)
		}
		r.noteResync(c)
	}
	r.stats.ResyncDone, r.stats.ResyncLeft = r.resyncing.progress()
	return due
}

// readPieces begins what may be read.
func (r *resyncer) readPieces(c *resync) {
	for len(c.reads) < resyncReads && c.onWay+c.reading() < resyncOnWay {
		switch {
		case c.scope.Count() > 0 && c.asked < resyncAsked:
			first, n := takePiece(&c.scope, &c.next)
			// A tracked disk lists whole regions where it is unsure. A shorter run was written for
			// certain, so comparing it would only read it twice.
			compare := r.tracked[c.slot].disk == nil || !c.blank && n == min(diskPiece, c.blocks)
			if compare {
				c.asked++
			}
			r.readPiece(c, first, n, resyncRead{compare: compare, ontoHole: c.blank})
		case c.marked.Count() > 0:
			first, n := takePiece(&c.marked, &c.cursor)
			c.credit += int(n)
			r.readPiece(c, first, n, resyncRead{})
		default:
			return
		}
	}
}

// takePiece removes the next run of blocks from a set that is not empty.
func takePiece(set *changes.Bitmap, cursor *uint64) (first, n uint64) {
	first, _ = set.Next(*cursor)
	for ; n < diskPiece && set.Has(first+n); n++ {
		set.Clear(first + n)
	}
	*cursor = first + n
	return first, n
}

// reading is how many blocks are being read in order to be sent, at most.
func (c *resync) reading() (n int) {
	for _, x := range c.reads {
		if !x.compare {
			n += diskPiece
		}
	}
	return n
}

func (r *resyncer) readPiece(c *resync, first, n uint64, x resyncRead) {
	c.read += n
	off := first * diskBlock
	x.DiskRequest = event.DiskRequest{Device: c.slot, Op: event.DiskRead,
		Offset: off, Length: min(n*diskBlock, c.size-off), Mode: event.ReplicatedDisk}
	r.submitRead(c, x)
}

func (r *resyncer) submitRead(c *resync, x resyncRead) {
	r.resyncing.lastID++
	x.ID = forResync.number(r.resyncing.lastID)
	c.reads = append(c.reads, x)
	r.disks[c.slot].Submit(x.DiskRequest)
}

// sendPiece sends the hashes or the blocks of a piece that was read.
func (r *resyncer) sendPiece(c *resync, done event.DiskDone) {
	for i, x := range c.reads {
		if x.ID != done.ID {
			continue
		}
		c.reads = append(c.reads[:i], c.reads[i+1:]...)
		switch {
		case done.Status != event.DiskOK && x.Op == event.DiskRead && r.tracked[c.slot].disk != nil:
			if x.compare {
				c.asked--
			}
			x.Op, x.compare = event.DiskInspect, false
			r.submitRead(c, x)
		case done.Status != event.DiskOK:
			r.giveUpBackup(fmt.Sprintf("the disk in slot %d can't be copied to the backup: reading at %d failed%s", c.slot, x.Offset, r.fault(c.slot)))
		case x.Op == event.DiskInspect:
			piece, _ := checksum.Decode(done.Data, x.Length) // our own disk has encoded it
			r.salvage(c, x.DiskRequest, piece)
		case x.compare:
			b := resyncHead(resyncHashes, c.slot, x.Offset/diskBlock)
			for piece := done.Data; len(piece) > 0; piece = piece[min(diskBlock, len(piece)):] {
				b = append(b, blockHash(piece[:min(diskBlock, len(piece))])...)
			}
			r.cloneLine().Send(b)
		default:
			r.sendBlocks(c, x.Offset/diskBlock, done.Data, x.ontoHole)
		}
		return
	}
}

func (r *resyncer) sendBlocks(c *resync, block uint64, piece []byte, ontoHole bool) {
	for ; len(piece) > 0; block++ {
		data := piece[:min(diskBlock, len(piece))]
		piece = piece[len(data):]
		b := append(c.packet[:0], resyncHead(resyncBlock, c.slot, block)...)
		if !allZero(data) {
			b = append(b, data...)
			c.sent += uint64(len(data))
			r.stats.ResyncBytes += uint64(len(data))
		} else if ontoHole {
			continue
		}
		c.onWay, c.packet = c.onWay+1, b
		r.cloneLine().Send(b)
		r.resyncing.diskSent(len(b))
	}
}

// blockHash is all zeros for a block of zeros, of which most disks have many.
func blockHash(b []byte) []byte {
	if allZero(b) {
		return make([]byte, hashSize)
	}
	h := sha256.Sum256(b)
	return h[:hashSize]
}

func resyncHead(op byte, slot event.DeviceID, block uint64) []byte {
	return binary.LittleEndian.AppendUint64([]byte{packetDisk, op, byte(slot)}, block)
}

func allZero(b []byte) bool {
	var zero [4096]byte
	for ; len(b) > 0; b = b[min(len(b), len(zero)):] {
		if n := min(len(b), len(zero)); !bytes.Equal(b[:n], zero[:n]) {
			return false
		}
	}
	return true
}

// resyncReply takes what the backup says of its disks.
func (r *resyncer) resyncReply(b []byte) error {
	op, slot, block, rest, err := parseResync(b)
	if err != nil {
		return err
	}
	for _, c := range r.resyncing.disks {
		if c.slot != slot {
			continue
		}
		n := uint64(len(rest))
		switch {
		case op == resyncScope && r.takeScope(c, block == 1, rest):
			return nil
		case op == resyncStored && n == 0 && c.onWay > 0:
			c.onWay, c.stored = c.onWay-1, r.turnTime()
			return nil
		case op == resyncWanted && c.asked > 0 && n <= diskPiece && block <= c.blocks && n <= c.blocks-block:
			c.asked--
			for i, differs := range rest {
				if differs != 0 {
					c.marked.Set(block + uint64(i))
				}
			}
			return nil
		}
		return fmt.Errorf("unexpected answer %d about block %d of the disk in slot %d", op, block, slot)
	}
	return nil // of a copying that has ended
}

func parseResync(b []byte) (op byte, slot event.DeviceID, block uint64, rest []byte, err error) {
	if len(b) < 10 || b[1] >= event.MaxSlots {
		return 0, 0, 0, nil, errors.New("malformed resync data")
	}
	return b[0], event.DeviceID(b[1]), binary.LittleEndian.Uint64(b[2:]), b[10:], nil
}

// giveUpBackup ends the making of a backup.
func (r *leader) giveUpBackup(why string) {
	r.report(Event{Kind: report.Trouble, Text: why})
	if err := r.cloning.follower.Detach(r.now, why); err != nil {
		r.report(Event{Kind: report.Trouble, Text: err.Error()})
	}
	r.act()
}

// left is how many bytes are still to be compared or sent.
func (c *resync) left() uint64 { return uint64(c.scope.Count()+c.marked.Count()) * diskBlock }

// progress is how many bytes of all disks have been compared or sent, and how many are left.
func (x *resyncing) progress() (done, left uint64) {
	for _, c := range x.disks {
		done, left = done+c.read*diskBlock, left+c.left()
	}
	return done, left
}

// noteResync reports progress.
func (r *resyncer) noteResync(c *resync) {
	if c.frozen && c.gone() && c.told != ft.Never {
		c.told = ft.Never
		r.report(Event{Kind: report.ResyncEnded, Text: fmt.Sprintf("the disk in slot %d: %d MiB read, %d KiB sent in %.2f s",
			c.slot, c.read*diskBlock>>20, c.sent>>10, float64(r.turnTime()-c.began)/float64(ft.Second))})
		return
	}
	if c.told != ft.Never && r.turnTime() >= c.told+resyncReport {
		c.told = r.turnTime()
		r.report(Event{Kind: report.ResyncRound, Text: fmt.Sprintf("the disk in slot %d: %d MiB read, %d MiB sent, %d MiB left",
			c.slot, c.read*diskBlock>>20, c.sent>>20, c.left()>>20)})
	}
}
