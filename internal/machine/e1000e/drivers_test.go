// SPDX-License-Identifier: Apache-2.0

package e1000e

import "testing"

// FreeBSD and OpenBSD poll these bits when they reset the card.
func TestBSDReset(t *testing.T) {
	const regEXTCNF, ownsMDIO, eepromRead, configured = 0x0f00, 1 << 5, 1 << 9, 1 << 18
	r := newRig(t, 0)
	for _, c := range []struct {
		what       string
		stores     []uint64
		register   uint64
		mask, want uint32
	}{
		{"bus mastering stops", []uint64{regCTRL, ctrlNoMaster}, regSTATUS, statusMaster, 0},
		{"the driver gets the MDIO semaphore", []uint64{regEXTCNF, ownsMDIO}, regEXTCNF, ownsMDIO, ownsMDIO},
		{"the EEPROM has been read", []uint64{regCTRL, ctrlReset}, regEECD, eepromRead, eepromRead},
		{"the reset has released the semaphore", nil, regEXTCNF, ownsMDIO, 0},
		{"the transceiver is configured", []uint64{regCTRL, ctrlResetPHY}, regEEMNGCTL, configured, configured},
	} {
		if r.Put(c.stores...); r.Get(c.register)&c.mask != c.want {
			t.Errorf("%s: register %#x is %#x", c.what, c.register, r.Get(c.register))
		}
	}
}

// FreeBSD's handler for the link's vector raises all vectors again, its own too, unless ICR was 0. That must come to an end.
func TestFreeBSDLinkInterrupt(t *testing.T) {
	const link = 2
	r := newRig(t, 0)
	r.MSIX = true
	r.Put(regIMC, 1<<32-1, regIVAR, 0x800a_9898, regICS, causeLink, regEIAC, vectorCauses, regIMS, vectorCauses|causeLink|causeSent|causeReceived)
	var seen []uint32
	for i := 0; i < len(r.Vectors) && len(seen) < 10; i++ {
		if r.Vectors[i] == link {
			causes := r.Get(regICR)
			seen = append(seen, causes)
			if r.Put(regIMS, causeLink|causeOther); causes != 0 {
				r.Put(regICS, vectorCauses)
			}
		}
	}
	if len(seen) != 2 || seen[0]&causeLink == 0 {
		t.Errorf("the handler has read %#x", seen)
	}
}

// FreeBSD sends on both queues.
func TestFreeBSDSecondQueue(t *testing.T) {
	const second = txRing + ringStride
	r := newRig(t, 0)
	le.PutUint64(r.RAM[txAt:], sendAt)
	le.PutUint64(r.RAM[txAt+8:], (cmdEndOfFrame|cmdReport)<<24|minFrame)
	if r.Put(second, txAt, second+ringLength, 128, second+ringTail, 1); len(r.Out) != 1 || r.RAM[txAt+12] != done {
		t.Errorf("%d frames were sent, and the status is %#x", len(r.Out), r.RAM[txAt+12])
	}
}
