// SPDX-License-Identifier: Apache-2.0

package nvme

import (
	"testing"

	"tandem/internal/machine/event"
)

// FreeBSD panics if it gets another number of queues after a reset. It warns if the temperature threshold is 0, and
// sets interrupt coalescing and its events without asking whether the controller has them.
func TestFreeBSDStart(t *testing.T) {
	const coalescing, allEvents = 8, 0x31f
	r := newRig(t, 1<<16)
	before := le.Uint32(r.admin(success, adminSetFeature, buffer{}, featureQueues, 63<<16|63))
	r.enable()
	if after := le.Uint32(r.admin(success, adminSetFeature, buffer{}, featureQueues, before)); after != before {
		t.Errorf("the queues are %#x, and %#x after a reset", before, after)
	}
	if kelvin := le.Uint16(r.admin(success, adminGetFeature, buffer{}, featureTemperature)); kelvin == 0 || kelvin == 0xffff {
		t.Errorf("the temperature threshold is %#x", kelvin)
	}
	r.admin(success, adminSetFeature, buffer{}, featureEvents, allEvents)
	r.admin(success, adminSetFeature, buffer{}, coalescing, 0)
}

// OpenBSD's I/O queue shares the admin queue's vector.
func TestOpenBSDQueues(t *testing.T) {
	r := newRig(t, 1<<16)
	r.admin(success, adminDeleteSubmissions, buffer{}, 1)
	r.admin(success, adminDeleteCompletions, buffer{}, 1)
	r.admin(success, adminCreateCompletions, buffer{first: 3 * pageSize}, (depth-1)<<16|1, 3)
	r.admin(success, adminCreateSubmissions, buffer{first: 2 * pageSize}, (depth-1)<<16|1, 1<<16|1)
	r.MSIX = true
	r.submit(1, ioFlush, buffer{})
	r.Expect(event.DiskFlush, 0, 0)
	if r.completes(1, success); len(r.Vectors) != 1 || r.Vectors[0] != 0 {
		t.Errorf("the vectors are %v", r.Vectors)
	}
}

// FreeBSD disables the controller after a shutdown with the request for the shutdown still in CC, and waits until the
// controller is no longer ready.
func TestFreeBSDDetach(t *testing.T) {
	const normalShutdown = 1 << 14
	r := newRig(t, 1<<16)
	r.Put(regCC, uint64(r.Get(regCC))|normalShutdown)
	r.Expect(event.DiskFlush, 0, 0)
	if r.Put(regCC, uint64(r.Get(regCC))&^ccEnable); r.Get(regCSTS)&cstsReady != 0 {
		t.Errorf("the status is %#x", r.Get(regCSTS))
	}
	r.enable()
}
