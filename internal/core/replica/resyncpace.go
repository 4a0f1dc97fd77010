// SPDX-License-Identifier: Apache-2.0

package replica

import (
	"slices"

	"tandem/internal/core/ft"
	"tandem/internal/machine/event"
)

// A guest may write to its disk faster than the network carries the blocks to a new backup. So once all blocks have
// been compared, it may change only one block for every two that are sent, and further writes are parked.

const (
	// burstBlocks may be changed at once, whenever few are left to be sent.
	burstBlocks = 256
	// dearestWrite bounds the blocks that one request is charged for, because a discard can cover the whole disk.
	dearestWrite = 64
	// resyncPatience is how long writes wait for a backup that stores nothing.
	resyncPatience = 250 * ft.Millisecond
	// memoryWeight is how many bytes of memory are sent for a byte of the disks, if both are waiting.
	memoryWeight = 3
)

// renewCredit lifts the limit while it is not needed. It returns when parked writes stop waiting for the backup.
func (c *resync) renewCredit(now ft.Time) (due ft.Time) {
	if !c.compared() || c.nearlyDone() {
		c.credit = 2 * burstBlocks
	}
	if !c.slows(now) {
		return ft.Never
	}
	return c.stored + resyncPatience
}

func (c *resync) slows(now ft.Time) bool {
	return c.credit < 0 && !c.frozen && now < c.stored+resyncPatience
}

// slows reports whether a request of the guest must wait until more blocks have been sent.
func (x *resyncing) slows(q event.DiskRequest, now ft.Time) bool {
	return q.Changes() && slices.ContainsFunc(x.disks, func(c *resync) bool { return c.slot == q.Device && c.slows(now) })
}

// charge counts the blocks that a request of the guest adds to those to be sent.
func (x *resyncing) charge(q event.DiskRequest) {
	for _, c := range x.disks {
		if c.slot != q.Device || !q.Changes() || q.Length == 0 || c.credit < 0 {
			continue
		}
		first := q.Offset / diskBlock
		for b := first; b < first+dearestWrite && b <= (q.Offset+q.Length-1)/diskBlock; b++ {
			if !c.marked.Has(b) {
				c.credit -= 2
			}
		}
	}
}

// backlog is how many bytes may wait for the network when a piece of a disk is sent. With a lower limit than the
// clone's, the memory goes first.
func (x *resyncing) backlog() int {
	if x.owed > 0 {
		return cloneBacklog / 2
	}
	return cloneBacklog
}

func (x *resyncing) diskSent(bytes int) { x.owed = min(x.owed+memoryWeight*bytes, cloneBacklog) }

func (x *resyncing) memorySent(bytes int) { x.owed = max(x.owed-bytes, 0) }

// flushPace is how far the guest and the backup's disks had come when the last flush ended. Less CPU time does not slow down a guest
// that waits for its disk, so a new backup with a slower disk would fall behind for ever. Then it is the flushes that are slowed down.
type flushPace struct{ guest, backup event.OutputID }

// allows reports whether the backup has come twice as far as the guest since then.
func (p flushPace) allows(guest, backup event.OutputID) bool {
	return backup+2*p.guest >= p.backup+2*guest
}
