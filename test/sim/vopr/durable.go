// SPDX-License-Identifier: Apache-2.0

package vopr

import (
	"encoding/binary"

	"tandem/internal/machine/event"
	"tandem/test/sim"
)

// A power cut reveals a missing flush only if it comes at just the right moment. So these checks inspect stable storage at every
// moment at which it matters. The layout is that of machinetest/testdata/service.c.
const (
	slotBytes = 1024
	slots     = 16

	sLSN        = 0
	sClients    = 1 + keys // the last request of each, which begins with its number
	clientWords = 7
)

// stored is one of the states that the guest keeps on its disk.
type stored [slotBytes / 8]uint64

// decodeStored returns the state at the start of b, which is all zeros if it is torn.
func decodeStored(b []byte) (s stored) {
	for i := range s {
		s[i] = binary.LittleEndian.Uint64(b[8*i:])
	}
	if last := len(s) - 1; s[last] != checksum(s[:last]) {
		return stored{}
	}
	return s
}

// newestStable returns the state from which the guest would start if the disk lost power now.
func newestStable(disk *sim.Storage) (newest stored) {
	for i := range slots {
		if s := decodeStored(disk.Stable()[i*slotBytes:]); s[sLSN] > newest[sLSN] {
			newest = s
		}
	}
	return newest
}

// checkDurable is called when an answer leaves for the first time. If it acknowledges a store, each disk from which the VM may
// boot must have flushed that store.
func (c *cluster) checkDurable(v *vm, p *sim.Process, m message) {
	record, err := v.Arbiter.Read()
	if err != nil || m[wOp] != 1 || !c.plan.managed {
		return
	}
	for i, disk := range v.own {
		if !disk.Mark.Is(record) {
			continue
		}
		if has := newestStable(disk)[sClients+m[wClient]*clientWords]; has < m[wN] {
			c.w.Breach("%s answers request %d of client %d, and the current disk on %s has flushed only request %d", p.Name, m[wN], m[wClient], c.hosts[i].name, has)
		}
	}
}

// checkOrder is called when a write begins on one host's disk. The guest writes a state only after it has flushed the previous
// one.
func (c *cluster) checkOrder(disk *sim.Storage, p *sim.Process, q event.DiskRequest) {
	if q.Op != event.DiskWrite || q.Length != slotBytes || q.ID >= 1<<61 { // higher IDs are a replica's own
		return
	}
	if lsn, has := decodeStored(q.Data)[sLSN], newestStable(disk)[sLSN]; has+1 < lsn {
		c.w.Breach("%s writes state %d, and its disk has flushed only state %d", p.Name, lsn, has)
	}
}
