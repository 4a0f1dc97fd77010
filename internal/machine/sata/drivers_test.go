// SPDX-License-Identifier: Apache-2.0

package sata

import (
	"testing"

	"tandem/internal/machine/ahci"
	"tandem/internal/machine/ahci/ahcitest"
	"tandem/internal/machine/disk"
	"tandem/internal/machine/event"
)

const pxIE, pxCMD, pxTFD = 0x114, 0x118, 0x120

// OpenBSD masks the interrupt for a PIO Setup FIS. It marks the last buffer of a PIO read instead, and waits for the
// interrupt for that buffer.
func TestOpenBSDPIORead(t *testing.T) {
	const enabled, marked = 0x6900_0039, 1 << 31
	for _, c := range []struct {
		strict bool
		mark   uint32
		raised bool
	}{{false, marked, true}, {false, 0, false}, {true, marked, false}} {
		r := newRig(t, 1<<16)
		r.Device = New(3, r.Guest, r.Emit, Config{Config: disk.Config{Capacity: capacity}, Strict: c.strict})
		r.Guest.Plug(r.Device)
		r.Restart()
		r.Put(pxIE, enabled)
		r.Issue(0, []byte{ataIdentify}, nil, (c.mark|511)+1)
		if r.Raised != c.raised || r.Get(ahcitest.PxCI) != 0 || len(r.Data()) != 512 {
			t.Errorf("%+v: the pin is %v, and the interrupts are %#x", c, r.Raised, r.Get(ahcitest.PxIS))
		}
	}
}

// OpenBSD sends SECURITY FREEZE LOCK to every disk. Like FreeBSD, it finds the failed command's slot in PxCMD, and
// goes on after it has restarted the port, without a reset of the disk.
func TestBSDErrorRecovery(t *testing.T) {
	const freezeLock, slot, busyOrData = 0xf5, 5, 0x88
	r := newRig(t, 1<<16)
	r.Issue(slot, []byte{freezeLock}, nil)
	if status := r.Get(pxTFD); r.Get(pxCMD)>>8&31 != slot || r.Get(ahcitest.PxCI) != 1<<slot || status&ahci.StatusError == 0 || status&busyOrData != 0 {
		t.Errorf("PxCMD is %#x, PxCI %#x and PxTFD %#x", r.Get(pxCMD), r.Get(ahcitest.PxCI), status)
	}
	r.Restart()
	r.Put(ahcitest.PxSACT, 1)
	r.Issue(0, fis(readQueued, 1, 9, 0, 0), nil, 512)
	r.Expect(event.DiskRead, 9*512, 512)
	r.ends(0)
}

// FreeBSD resets a disk with two control FISes, and takes the signature from the received FIS, not from PxSIG.
func TestFreeBSDSoftReset(t *testing.T) {
	const flags, control, reset = ahcitest.TableAt + 1, ahcitest.TableAt + 15, 4
	r := newRig(t, 1<<16)
	r.sectors() // fills in the command's header
	received := r.RAM[ahcitest.RegisterAt:][:20]
	for i := range received {
		received[i] = 0xff
	}
	for _, v := range []byte{reset, 0} {
		r.RAM[flags], r.RAM[control] = 0, v
		if r.Put(ahcitest.PxCI, 1); r.Get(ahcitest.PxCI) != 0 {
			t.Fatalf("the FIS with the control register %#x stays issued", v)
		}
	}
	if received[2] != ahci.StatusReady || string(received[4:7]) != "\x01\x00\x00" || received[12] != 1 {
		t.Errorf("the received FIS is % x", received)
	}
}
