// SPDX-License-Identifier: Apache-2.0

package e1000e

import (
	"bytes"
	"slices"
	"testing"

	"tandem/internal/machine/event"
	"tandem/internal/machine/packet"
	"tandem/internal/machine/state"
)

// nanoseconds is the value of TIMINCA with which the clock counts those.
const nanoseconds = 1<<24 | 40

func (r *rig) getTime(off uint64) uint64 { return uint64(r.Get(off)) | uint64(r.Get(off+4))<<32 }

// The clock runs at the rate that a driver has set, keeps its time when the rate changes, and can be set and adjusted.
func TestClock(t *testing.T) {
	r := newRig(t, 0)
	for i, c := range []struct {
		writes []uint64
		want   uint64 // ten seconds later
	}{
		{nil, 0},
		{[]uint64{regTIMINCA, nanoseconds}, 10e9},
		{[]uint64{regTIMINCA, 2<<24 | 40}, 15e9},
		{[]uint64{regSYSTIM, 7, regSYSTIM + 4, 0}, 5e9 + 7},
		{[]uint64{regTIMADJ, 7, regTIMADJ + 4, 1 << 31}, 10e9},
		{[]uint64{regTIMADJ, 1, regTIMADJ + 4, 1}, 15e9 + 1<<32 + 1},
	} {
		r.Put(c.writes...)
		r.restore()
		r.ticks += 10 * event.TicksPerSecond
		if got := r.getTime(regSYSTIM); got != c.want {
			t.Errorf("step %d: the time is %d, want %d", i, got, c.want)
		}
	}
	if got := r.Get(regTIMINCA); got != 2<<24|40 {
		t.Errorf("TIMINCA reads %#x", got)
	}
}

// Each filter stamps the PTP messages that it names, and a stamp stays until the driver has read it.
func TestReceiveStamps(t *testing.T) {
	ptp := func(kind, version byte) []byte { return []byte{kind, version, 43: 0} }
	direct := func(m []byte) []byte { return slices.Concat(mac[:], mac[:], []byte{0x88, 0xf7}, m) }
	inUDP := func(m []byte) []byte {
		return slices.Concat(mac[:], mac[:], []byte{8, 0, 0x45, 11: packet.UDP, 24: portPTP >> 8, portPTP & 0xff, 29: 0}, m)
	}
	frames := [][]byte{direct(ptp(0, 2)), inUDP(ptp(0, 2)), inUDP(ptp(0, 1)), direct(ptp(1, 2)), direct(ptp(8, 2)), slices.Concat(mac[:], make([]byte, 54))}
	for filter, want := range map[uint64][]int{stampV2Ethernet: {0}, stampV1UDP: {2}, stampV2: {0, 1}, stampV2Events: {0, 1, 3}, stampAll: {0, 1, 2, 3, 4, 5}} {
		var got []int
		for i, f := range frames {
			r := newRig(t, 0)
			r.Put(regTIMINCA, nanoseconds, regTSYNCRXCTL, stampEnabled|filter, regRFCTL, rfctlExtended, rxRing+ringTail, 4)
			for r.ticks = 10; r.ticks <= 20; r.ticks += 10 {
				r.arrive(f)
			}
			if r.Get(regTSYNCRXCTL)&stampValid == 0 {
				continue
			}
			got = append(got, i)
			first, second := le.Uint16(r.RAM[rxAt+8:]), le.Uint16(r.RAM[rxAt+descriptorSize+8:])
			if at := r.getTime(regRXSTMP); at != 1000 || first&stamped == 0 || second&stamped != 0 || r.Get(regTSYNCRXCTL)&stampValid != 0 {
				t.Errorf("filter %#x, frame %d: the stamp is %d, and the statuses are %#x and %#x", filter, i, at, first, second)
			}
		}
		if !slices.Equal(got, want) {
			t.Errorf("filter %#x stamps the frames %v, want %v", filter, got, want)
		}
	}
}

// A sent frame is stamped only if its descriptor asks for that.
func TestTransmitStamp(t *testing.T) {
	r := newRig(t, 0)
	r.Put(regTIMINCA, nanoseconds, regTSYNCTXCTL, stampEnabled)
	for _, ask := range []uint64{0, extendedStamp} {
		r.ticks += 10
		r.queue(sendAt, ask<<32|(cmdExtended|cmdEndOfFrame)<<24|1<<20|60)
	}
	if valid, at := r.Get(regTSYNCTXCTL)&stampValid, r.getTime(regTXSTMP); valid == 0 || at != 2000 || len(r.Out) != 2 {
		t.Errorf("the stamp is %d, and its valid bit %d, after %d frames", at, valid, len(r.Out))
	}
}

// The frames of a self-test come back, are counted, and do not reach the network.
func TestLoopback(t *testing.T) {
	r := newRig(t, rctlBroadcast)
	r.Put(rxRing+ringTail, 1, regMDIC, mdicWrite|1<<21|phyLoopback)
	copy(r.RAM[sendAt:], broadcast+"a test")
	r.queue(sendAt, cmdEndOfFrame<<24|60)
	r.queue(sendAt, cmdEndOfFrame<<24|60)
	counts := []uint32{r.Get(regBroadcastsOut), r.Get(regBroadcastsIn), r.Get(regMissed)}
	if len(r.Out) != 0 || !bytes.HasPrefix(r.RAM[buffersAt:], []byte(broadcast+"a test")) || !slices.Equal(counts, []uint32{2, 1, 1}) {
		t.Errorf("%d frames left, the buffer has %q, and the counts are %v", len(r.Out), r.RAM[buffersAt:][:12], counts)
	}
}

// Reserved bits read as zero, as a driver's self-test expects.
func TestReservedBits(t *testing.T) {
	r := newRig(t, 0)
	for off, want := range map[uint64]uint32{regVET: 0xffff, rxRing: 0xffff_fff0, txRing + ringLength: 0xf_ff80, regRA + 12: 0x8003_ffff, regMTA: 0xffff_ffff} {
		if r.Put(off, 0xffff_ffff); r.Get(off) != want {
			t.Errorf("register %#x reads %#x, want %#x", off, r.Get(off), want)
		}
	}
}

// The card of machine version 14 has none of that, and its saved state keeps its size.
func TestMinimal(t *testing.T) {
	r := newRig(t, 0)
	r.Device = r.newDevice(Quirks{Minimal: true})
	r.Plug(r.Device)
	r.Put(regTIMINCA, nanoseconds, txRing, txAt, txRing+ringLength, 128, regTCTL, tctlEnable, regMDIC, mdicWrite|1<<21|phyLoopback)
	copy(r.RAM[sendAt:], broadcast)
	r.queue(sendAt, cmdEndOfFrame<<24|60)
	var saved bytes.Buffer
	r.State(state.Saver(&saved))
	if rate, count := r.Get(regTIMINCA), r.Get(regBroadcastsOut); rate != 0 || count != 0 || len(r.Out) != 1 || saved.Len() != 5793 {
		t.Errorf("TIMINCA is %#x, %d broadcasts are counted, %d frames left, and the state has %d bytes", rate, count, len(r.Out), saved.Len())
	}
}
