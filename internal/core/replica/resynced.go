// SPDX-License-Identifier: Apache-2.0

package replica

import (
	"bytes"
	"errors"
	"fmt"

	"tandem/internal/machine/event"
)

// The backup's side of a resync: see resync.go. Blocks go through the same queue as
// what the machine asks later, so none overtakes another; the machine begins only
// when all of them are on stable storage.

// resynced is what a backup does with its disks before it has a machine.
type resynced struct {
	early   [][]byte // parts that came before the disks were open
	under   []resyncedOp
	offers  []*accepted
	written bool // blocks, since the last flush
	lastID  uint64
}

// resyncedOp is a request of ours.
type resyncedOp struct {
	event.DiskRequest
	hashes []byte // that the piece is compared with
}

// diskPart takes a part from the primary.
func (r *backup) diskPart(b []byte) error {
	op, slot, block, rest, err := parseResync(b)
	switch {
	case err != nil:
		return err
	case op == resyncPairing:
		return r.takePairing(slot, block, rest)
	case op == resyncSettle:
		return r.takeSettle(slot, block, rest)
	case op == resyncFlush:
		return r.takeFlush(slot, block)
	case op == resyncMark, op == resyncBase:
		return r.takeBaseMark(op, slot, block, rest)
	case op == verifyInspect:
		return r.takeInspect(Place{slot, block}, rest)
	case len(r.resynced.early)+len(r.resynced.under) > 8*(resyncOnWay+diskPiece+resyncAsked+maxRepairing):
		return errors.New("more resync data arrived than was agreed")
	case op == repairWrite, op == repairSeal:
		return r.takeRepair(op, Place{slot, block}, rest)
	case r.follower.told:
		return errors.New("resync data arrived after the state transfer began")
	case r.follower.opening != nil:
		r.resynced.early = append(r.resynced.early, b)
		return nil
	case op == resyncOffer:
		return r.accept(slot, block, rest)
	}
	d := r.devices.Disks[slot]
	if d == nil {
		return r.noOwnDisk(slot)
	}
	size := d.Size()
	if block >= (size+diskBlock-1)/diskBlock {
		return fmt.Errorf("block %d is outside the disk in slot %d, which has %d bytes on this host: make it as large as the primary's", block, slot, size)
	}
	q := event.DiskRequest{Device: slot, Offset: block * diskBlock, Mode: event.ReplicatedDisk}
	left := size - q.Offset
	switch n := uint64(len(rest)); {
	case op == resyncHashes && n > 0 && n <= diskPiece*hashSize && n%hashSize == 0 && (n/hashSize-1)*diskBlock < left:
		q.Op, q.Length = event.DiskRead, min(n/hashSize*diskBlock, left)
		r.resyncOp(q, rest)
	case op == resyncBlock && n == 0:
		q.Op, q.Length = event.DiskDiscard, min(diskBlock, left)
		r.resyncOp(q, nil)
	case op == resyncBlock && n == min(diskBlock, left):
		q.Op, q.Length, q.Data = event.DiskWrite, n, rest
		r.resyncOp(q, nil)
	default:
		return fmt.Errorf("invalid resync data of kind %d with %d bytes for block %d of the disk in slot %d", op, n, block, slot)
	}
	return nil
}

func (r *backup) noOwnDisk(slot event.DeviceID) error {
	if r.follower.err != nil {
		return r.follower.err
	}
	return fmt.Errorf("the VM's disk in slot %d is replicated, and this copy has none: give it with --disk FILE,mode=replicated", slot)
}

func (r *backup) resyncOp(q event.DiskRequest, hashes []byte) {
	x := &r.resynced
	x.lastID++
	q.ID = forResync.number(x.lastID)
	x.written = x.written || q.Changes()
	x.under = append(x.under, resyncedOp{q, hashes})
	r.devices.Disks[q.Device].Submit(q)
}

// resyncDone takes a request of ours that is done.
func (r *backup) resyncDone(done event.DiskDone) {
	x := &r.resynced
	for i, o := range x.under {
		if o.ID != done.ID || o.Device != done.Device {
			continue
		}
		x.under = append(x.under[:i], x.under[i+1:]...)
		if done.Status != event.DiskOK && o.Op != event.DiskRead {
			r.fail(fmt.Errorf("the disk in slot %d failed at byte %d while it was being resynchronized: fix the disk, then start this backup again", o.Device, o.Offset))
			return
		}
		block := o.Offset / diskBlock
		switch {
		case done.Status != event.DiskOK: // damaged data differs, and is overwritten
			r.w.Channel.Send(append(resyncHead(resyncWanted, o.Device, block), bytes.Repeat([]byte{1}, len(o.hashes)/hashSize)...))
		case o.Op == event.DiskRead:
			r.w.Channel.Send(append(resyncHead(resyncWanted, o.Device, block), differing(done.Data, o.hashes)...))
		case o.Changes():
			r.w.Channel.Send(resyncHead(resyncStored, o.Device, block))
		}
		r.tellLoaded()
		return
	}
}

// differing compares the blocks of a piece with hashes: 1 for each that has another.
func differing(piece, hashes []byte) (wanted []byte) {
	for ; len(hashes) > 0; hashes = hashes[hashSize:] {
		block := piece[:min(diskBlock, len(piece))]
		piece = piece[len(block):]
		differs := byte(0)
		if !bytes.Equal(blockHash(block), hashes[:hashSize]) {
			differs = 1
		}
		wanted = append(wanted, differs)
	}
	return wanted
}

// disksReady reports whether all that the primary sent is durable; it sees to that.
func (r *backup) disksReady() bool {
	x := &r.resynced
	if len(x.under) > 0 {
		return false
	}
	if !x.written {
		return true
	}
	x.written = false
	for i, d := range r.m.Config().Devices {
		if d.Disk.Own() && r.devices.Disks[i] != nil {
			r.resyncOp(event.DiskRequest{Device: event.DeviceID(i), Op: event.DiskFlush, Mode: event.ReplicatedDisk}, nil)
		}
	}
	return len(x.under) == 0
}
