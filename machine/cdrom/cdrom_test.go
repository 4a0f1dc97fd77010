// SPDX-License-Identifier: Apache-2.0

package cdrom

import (
	"bytes"
	"slices"
	"testing"

	"tandem/machine/event"
	"tandem/machine/state"
)

// Where the test's driver keeps things in guest memory.
const (
	listAt     = 0x0000
	receivedAt = 0x0400
	tableAt    = 0x0800
	bufferAt   = 0x1000
	testSlot   = 3
	testDisc   = 1000 * SectorSize
)

// rig is a drive with guest memory, an interrupt line and a driver.
type rig struct {
	*Device
	t        *testing.T
	ram      []byte
	raised   bool
	requests []event.DiskRequest
}

func newRig(t *testing.T, ram int, capacity uint64) *rig {
	r := &rig{t: t, ram: make([]byte, ram)}
	r.Device = New(testSlot, r, r, func(o event.OutputBody) { r.requests = append(r.requests, o.(event.DiskRequest)) }, capacity)
	r.Reset()
	r.set(regPxFB, receivedAt, regPxIE, ieWritable, regGHC, ghcInterrupts, regPxCMD, cmdReceive|cmdStart)
	return r
}

func (r *rig) Set(level bool) { r.raised = level }

func (r *rig) has(pa uint64, b []byte) bool {
	return pa <= uint64(len(r.ram)) && uint64(len(b)) <= uint64(len(r.ram))-pa
}
func (r *rig) Read(pa uint64, b []byte) bool  { return r.has(pa, b) && copy(b, r.ram[pa:]) >= 0 }
func (r *rig) Write(pa uint64, b []byte) bool { return r.has(pa, b) && copy(r.ram[pa:], b) >= 0 }

// set stores pairs of a register and its value.
func (r *rig) set(pairs ...uint64) {
	for p := range slices.Chunk(pairs, 2) {
		r.Store(p[0], 4, p[1])
	}
}

// issue restarts the port and sends a command, with adjacent buffers of some sizes.
func (r *rig) issue(ata byte, p packet, buffers ...uint32) {
	r.set(regPxCMD, cmdReceive, regPxIS, 1<<32-1, regIS, 1, regPxCMD, cmdReceive|cmdStart)
	le.PutUint32(r.ram[listAt:], uint32(len(buffers))<<16|5)
	le.PutUint64(r.ram[listAt+8:], tableAt)
	copy(r.ram[tableAt:], []byte{fisCommand, fisHasCommand, ata})
	copy(r.ram[tableAt+tablePacket:], p[:])
	at := uint64(bufferAt)
	for i, size := range buffers {
		b := r.ram[tableAt+tableBuffer+i*bufferSize:]
		le.PutUint64(b, at)
		le.PutUint32(b[12:], size-1)
		at += uint64(size)
	}
	r.set(regPxCI, 1)
}

func discData(offset, length uint64) []byte {
	b := make([]byte, length)
	for i := range b {
		b[i] = byte((offset + uint64(i)) % 251)
	}
	return b
}

// answer completes the pending request.
func (r *rig) answer(status event.DiskStatus) {
	r.t.Helper()
	q := r.Pending()[0]
	done := event.DiskDone{Device: q.Device, ID: q.ID, Status: status}
	if status == event.DiskOK {
		done.Data = discData(q.Offset, q.Length)
	}
	if err := r.Done(done); err != nil {
		r.t.Fatal(err)
	}
}

func (r *rig) data() []byte {
	return slices.Clone(r.ram[bufferAt:][:le.Uint32(r.ram[listAt+headerCount:])])
}

// expect checks how the last SCSI command has ended, as a driver finds that out.
func (r *rig) expect(want sense) {
	r.t.Helper()
	if !r.raised {
		r.t.Fatal("there is no interrupt")
	}
	got := good
	if r.register(regPxIS)&isTaskFile != 0 {
		r.issue(ataPacket, packet{0x03, 4: 18}, 18)
		b := r.data()
		got = sense(number([]byte{b[2], b[12], b[13]}))
	}
	if got != want || r.register(regPxCI) != 0 {
		r.t.Fatalf("the sense is %06x, want %06x; issued commands: %#x", got, want, r.register(regPxCI))
	}
}

// ask runs a SCSI command that reads nothing from the disc.
func (r *rig) ask(p packet, want sense) []byte {
	r.t.Helper()
	r.issue(ataPacket, p, 256)
	data := r.data()
	r.expect(want)
	return data
}

var (
	testUnitReady = packet{}
	pollEvents    = packet{0x4a, 1, 4: 0x10, 8: 8}
	ejectTray     = packet{0x1b, 4: 2}
	closeTray     = packet{0x1b, 4: 3}
	readSector    = packet{0x28, 8: 1}
)

// The drive identifies itself to ATA and to SCSI drivers, and describes its disc.
func TestDescriptions(t *testing.T) {
	r := newRig(t, 1<<16, testDisc)
	r.issue(ataIdentifyPacket, packet{}, 512)
	if id := r.data(); len(id) != 512 || le.Uint16(id) != 0x85c0 || string(id[54:60]) != "ATDNME" || r.register(regPxIS) != isPIOSetupFIS {
		t.Errorf("IDENTIFY PACKET DEVICE: interrupts %#x, data %q", r.register(regPxIS), id)
	}
	r.issue(0xec, packet{}, 512)
	if f := r.ram[receivedAt+receivedRegister:]; f[fisStatus]&statusError == 0 || f[5] != 0x14 || f[6] != 0xeb {
		t.Errorf("IDENTIFY DEVICE is not aborted with the signature: % x", f[:20])
	}
	for name, c := range map[string]struct {
		packet
		want string
	}{
		"INQUIRY":           {packet{0x12, 4: 16}, "\x05\x80\x05\x32\x1f\x00\x00\x00TANDEM  "},
		"READ CAPACITY":     {packet{0x25}, "\x00\x00\x03\xe7\x00\x00\x08\x00"},
		"READ TOC":          {packet{0x43, 2, 8: 99}, "\x00\x12\x01\x01" + "\x00\x14\x01\x00\x00\x00\x02\x00" + "\x00\x14\xaa\x00\x00\x00\x0f\x19"},
		"GET CONFIGURATION": {packet{0x46, 2, 3: 0x1e, 8: 99}, "\x00\x00\x00\x0c\x00\x00\x00\x08" + "\x00\x1e\x01\x04\x00\x00\x00\x00"},
	} {
		if got := r.ask(c.packet, good); string(got) != c.want {
			t.Errorf("%s: got % x, want % x", name, got, c.want)
		}
	}
	r.ask(packet{0x2a}, invalidCommand) // WRITE
	r.ask(packet{0x28, 4: 0x03, 5: 0xe7, 8: 2}, outOfRange)
}

// A large read is done in pieces, fills buffers of any sizes, and continues in a restored copy.
func TestRead(t *testing.T) {
	const first, count = 7, 600
	r := newRig(t, 2<<20, testDisc)
	r.issue(ataPacket, packet{0x28, 5: first, 7: count >> 8, 8: count & 0xff}, 100, maxPiece, count*SectorSize-maxPiece-100)
	r.answer(event.DiskOK)
	if r.raised || len(r.requests) != 2 {
		t.Fatalf("after the first piece: interrupt %v, requests %v", r.raised, r.requests)
	}
	r = r.restored()
	r.answer(event.DiskOK)
	r.expect(good)
	if !bytes.Equal(r.data(), discData(first*SectorSize, count*SectorSize)) {
		t.Error("the buffers differ from the disc")
	}
	r.issue(ataPacket, readSector, SectorSize)
	r.answer(event.DiskIOError)
	r.expect(readError)
}

func (r *rig) restored() *rig {
	var saved bytes.Buffer
	r.State(state.Saver(&saved))
	twin := newRig(r.t, len(r.ram), 0)
	copy(twin.ram, r.ram)
	loader := state.Loader(&saved)
	if twin.State(loader); loader.Err() != nil {
		r.t.Fatal(loader.Err())
	}
	return twin
}

// A read that the driver has given up writes nothing into the guest, and the next command waits for it.
func TestResetDuringRead(t *testing.T) {
	r := newRig(t, 1<<16, testDisc)
	r.issue(ataPacket, readSector, SectorSize)
	r.issue(ataPacket, testUnitReady)
	if r.raised {
		t.Fatal("a command ran while a request was in flight")
	}
	r.answer(event.DiskOK)
	r.expect(good)
	if !bytes.Equal(r.ram[bufferAt:][:SectorSize], make([]byte, SectorSize)) {
		t.Error("the abandoned read was copied to the guest")
	}
	if r.Done(event.DiskDone{Device: testSlot, ID: 1}) == nil {
		t.Error("a second completion was accepted")
	}
}

// The guest learns of each change of discs once, and a read in progress fails.
func TestChange(t *testing.T) {
	r := newRig(t, 1<<16, 0)
	r.ask(testUnitReady, noDisc)
	r.Change(testDisc)
	if a, b := r.ask(pollEvents, good), r.ask(pollEvents, good); a[4] != eventNewDisc || a[5] != 2 || b[4] != eventNone {
		t.Errorf("the events are % x and % x", a, b)
	}
	r.ask(testUnitReady, discChanged)
	r.ask(testUnitReady, good)
	r.issue(ataPacket, readSector, SectorSize)
	r.Change(0)
	r.expect(noDisc)
	if e := r.ask(pollEvents, good); e[4] != eventRemoval || len(r.Pending()) > 0 {
		t.Errorf("the event is % x, and %v is pending", e, r.Pending())
	}
}

// The guest can eject a tray that is not locked. It stays open through a reset, until the guest closes it.
func TestGuestEjects(t *testing.T) {
	r := newRig(t, 1<<16, testDisc)
	r.ask(packet{0x1e, 4: 1}, good)
	r.ask(ejectTray, trayLocked)
	r.ask(packet{0x1e}, good)
	r.ask(ejectTray, good)
	r.Reset()
	r.set(regPxFB, receivedAt, regPxIE, ieWritable, regGHC, ghcInterrupts)
	r.ask(readSector, trayOpen)
	r.ask(closeTray, good)
	r.ask(testUnitReady, discChanged)
	r.ask(testUnitReady, good)
}

// Whatever a guest stores and sends, the drive reads only within the disc, and its state can be restored.
func FuzzDevice(f *testing.F) {
	for op := range commands {
		if commands[op].run != nil {
			f.Add([]byte{0, 9, byte(op), 1, 0, 0, 0, 1, 0, 0, 1, 0x10, 0, 0, 4, 28: 5})
		}
	}
	f.Add([]byte{1, ataIdentifyPacket, 14: 3, 8, 0, 0xff, 0xff, 28: 2, regPxCI / 4, 0xff, 0xff, 42: 6})
	f.Fuzz(func(t *testing.T, script []byte) {
		r, capacity := newRig(t, 1<<16, testDisc), uint64(testDisc)
		for part := range slices.Chunk(script[:min(len(script), 1024)], 14) {
			var step [14]byte
			copy(step[:], part)
			switch arg, rest := step[1], step[2:]; step[0] % 7 {
			case 0:
				r.issue(ataPacket, packet(rest), uint32(arg)+1, uint32(arg)<<9+1)
			case 1:
				r.issue(arg, packet(rest), identitySize)
			case 2:
				r.Store(uint64(arg)*4, 1<<(rest[8]%4), le.Uint64(rest))
				r.Load(uint64(arg)*4, 1<<(rest[8]%4))
			case 3:
				copy(r.ram[int(rest[0]%2)*tableAt+int(arg):], rest[1:])
			case 4:
				if len(r.Pending()) > 0 {
					r.answer(event.DiskStatus(arg % 3))
				}
			case 5:
				capacity = uint64(arg) * SectorSize
				r.Change(capacity)
			case 6:
				r.Reset()
			}
			for _, q := range r.Pending() {
				if q.Offset+q.Length > capacity || q.Length > maxPiece {
					t.Fatalf("a request for %d bytes at %d, of a disc of %d bytes", q.Length, q.Offset, capacity)
				}
			}
		}
		if twin := r.restored(); twin.port != r.port || twin.drive != r.drive || twin.current != r.current || twin.pending != r.pending {
			t.Fatal("the restored drive differs")
		}
	})
}
