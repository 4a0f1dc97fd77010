// SPDX-License-Identifier: Apache-2.0

// Package blk is the virtio block device (Virtio 1.2 §5.2).
//
// A request's life, with the two moments at which guest memory is touched:
//
//	kick: header read, payload of a write copied ──► event.DiskRequest
//	entry applied: event.DiskDone ──► data of a read and status copied, used ring, interrupt
//
// In between only the device's own copy exists, the paper's bounce buffer
// (§3.4), and the request is listed by Pending, so that whoever goes live or
// restores a snapshot can issue it again. Requests may complete in any order.
//
// The world executes what it was asked even if the driver resets the device
// meanwhile: such a request stays pending until its completion, which then
// touches nothing in the guest. They count against the same bounds as others,
// so a driver can't pile them up; what doesn't fit waits in the ring.
//
// U-Boot reads a file of 30 MiB by one request. What exceeds MaxData is done in pieces,
// one after the other, so that an entry of the log and what a request holds in memory
// stay bounded.
//
// A driver that has not agreed on FLUSH, U-Boot again, can't ask for its writes to be on
// stable storage: they must be when they complete (§5.2.6.2). So a flush follows such a
// write, and its end is the write's.
package blk

import (
	"encoding/binary"
	"math"

	"tandem/internal/machine/bus"
	"tandem/internal/machine/disk"
	"tandem/internal/machine/event"
	"tandem/internal/machine/state"
	"tandem/internal/machine/virtio"
)

// Features (§5.2.3).
const (
	FeatureSizeMax     = 1 << 1
	FeatureSegMax      = 1 << 2
	FeatureReadOnly    = 1 << 5
	FeatureBlkSize     = 1 << 6
	FeatureFlush       = 1 << 9
	FeatureDiscard     = 1 << 13
	FeatureWriteZeroes = 1 << 14
)

// Types of request (§5.2.6).
const (
	typeIn          = 0
	typeOut         = 1
	typeFlush       = 4
	typeGetID       = 8
	typeDiscard     = 11
	typeWriteZeroes = 13
)

// Limits told to the driver.
const (
	sectorSize = disk.SectorSize
	queueSize  = 256
	headerSize = 16
	idSize     = 20

	segMax                = queueSize - 2 // without header and status
	sizeMax               = 16 << 10
	maxDiscardSectors     = disk.MaxDiscard / sectorSize
	maxWriteZeroesSectors = 64 << 20 / sectorSize
	discardAlignment      = 4096 / sectorSize

	// MaxData is the most bytes that one DiskRequest reads or writes.
	MaxData = disk.MaxData
)

// Config describes a disk.
type Config struct {
	virtio.Quirks

	Capacity uint64 // in bytes; what exceeds a multiple of 512 is out of reach
	ReadOnly bool
	Mode     event.DiskMode
	Serial   string // up to 20 bytes, Linux shows it as the disk's serial
	InFlight uint64 // a lower bound than the usual on the payload in flight, or 0

	// What disks of older machines do.
	SizeMax  bool // SIZE_MAX is offered, which FreeBSD refuses
	Volatile bool // a write is done before it is on stable storage, even if the driver can't flush
}

// Device is a virtio-blk device.
type Device struct {
	*virtio.Transport
	cfg  Config
	disk *disk.Disk[command]
}

// command is what the driver asked for: bytes start to end of the disk, of which a request may be a piece.
// The last writable byte of the chain is the status.
type command struct {
	chain      virtio.Chain
	start, end uint64
}

// request is a DiskRequest with the command that waits for it.
type request struct {
	event.DiskRequest
	command
}

// New returns the device for a slot of the board.
func New(slot event.DeviceID, mem bus.Memory, line bus.Line, emit bus.Emit, cfg Config) *Device {
	d := &Device{cfg: cfg, disk: disk.New[command](slot, emit, disk.Config{Capacity: cfg.Capacity, Mode: cfg.Mode, InFlight: cfg.InFlight})}
	d.Transport = virtio.New(backend{d}, mem, line, cfg.Quirks, queueSize)
	if !cfg.Strict {
		d.TakeLongChains() // older versions of viostor, the driver for Windows, ignore seg_max
	}
	return d
}

// Done applies the completion of a request. An error means that this machine
// never asked for it: the log is not this machine's.
func (d *Device) Done(in event.DiskDone) error {
	done, err := d.disk.Complete(in)
	if err != nil {
		return err
	}
	r, b := request{done.DiskRequest, done.Command}, backend{d}
	switch {
	case r.Offset+r.Length < r.end && in.Status == event.DiskOK:
		b.goOn(r, in.Data)
	case r.Changes() && in.Status == event.DiskOK && b.mustFlush(r.chain):
		b.submit(request{event.DiskRequest{Op: event.DiskFlush}, command{chain: r.chain}})
	default:
		b.finish(r.chain, r.written(), in.Data, in.Status)
	}
	b.Kick(0) // what found no room may go on
	return nil
}

// Pending lists the requests without a completion, in the order they were
// emitted. Payloads are shared, not copied: they never change.
func (d *Device) Pending() []event.DiskRequest { return d.disk.Pending() }

// Starts counts how often a driver has started the device.
func (d *Device) Starts() uint64 { return d.Queue(0).Life() }

// Resize gives the disk a new capacity in bytes, none if its drive is empty now, and tells
// the driver.
func (d *Device) Resize(capacity uint64) {
	d.disk.SetCapacity(capacity)
	d.ConfigChanged()
}

// SetMode changes the mode of the disk and of its requests in flight. The driver does not see it.
func (d *Device) SetMode(mode event.DiskMode) { d.disk.SetMode(mode) }

// limit is the most bytes that a request of this kind may be of; one that has no
// payload is as long as the driver made it.
func (r request) limit() uint64 {
	if r.Op == event.DiskRead || r.Op == event.DiskWrite {
		return MaxData
	}
	return math.MaxUint64
}

// written is how much earlier pieces have written to the guest.
func (r request) written() uint64 {
	if r.Op == event.DiskRead {
		return r.Offset - r.start
	}
	return 0
}

// backend is the side of the Device that its transport sees.
type backend struct{ *Device }

// DeviceID is 2, block device (§5).
func (b backend) DeviceID() uint32 { return 2 }

// Features offers RO only for a disk that is.
func (b backend) Features() uint64 {
	f := uint64(FeatureSegMax | FeatureBlkSize | FeatureFlush)
	if b.cfg.SizeMax {
		f |= FeatureSizeMax
	}
	if b.cfg.ReadOnly {
		return f | FeatureReadOnly
	}
	return f | FeatureDiscard | FeatureWriteZeroes
}

// Config is struct virtio_blk_config (§5.2.4).
func (b backend) Config() []byte {
	c := make([]byte, 60)
	le := binary.LittleEndian
	le.PutUint64(c[0:], b.disk.Sectors())
	if b.cfg.SizeMax {
		le.PutUint32(c[8:], sizeMax)
	}
	le.PutUint32(c[12:], segMax)
	le.PutUint32(c[20:], sectorSize)
	le.PutUint32(c[36:], maxDiscardSectors)
	le.PutUint32(c[40:], 1) // segments per discard, so that it is one DiskRequest
	le.PutUint32(c[44:], discardAlignment)
	le.PutUint32(c[48:], maxWriteZeroesSectors)
	le.PutUint32(c[52:], 1) // segments per write zeroes
	c[56] = 0               // write zeroes never deallocates
	return c
}

// StoreConfig has nothing to change: CONFIG_WCE is not offered.
func (b backend) StoreConfig(uint64, []byte) {}

// Reset keeps what is in flight: the world still works on it.
func (b backend) Reset() {}

// Kick takes requests until the ring is empty or there is no room.
func (b backend) Kick(int) {
	q := b.Queue(0)
	if b.disk.HasRoom() {
		q.Drain(b.take)
	}
	q.Flush()
}

// take starts one request, or finishes it at once where the world isn't needed.
func (b backend) take(c virtio.Chain) bool {
	q := b.Queue(0)
	if c.Readable.Len() < headerSize || c.Writable.Len() < 1 {
		b.Fail() // no place for an answer
		return false
	}
	h := make([]byte, headerSize)
	if !q.Gather(c, 0, h) {
		return false
	}
	kind := binary.LittleEndian.Uint32(h)
	switch {
	case kind == typeGetID:
		b.finish(c, 0, b.id(c.Writable.Len()-1), event.DiskOK)
		return true
	case kind == typeFlush && b.disk.Sectors() == 0: // an empty drive asks nobody
		b.finish(c, 0, nil, event.DiskOK)
		return true
	}
	r, status := b.decode(kind, binary.LittleEndian.Uint64(h[8:]), c)
	if status != event.DiskOK {
		b.finish(c, 0, nil, status)
		return true
	}
	return b.submit(request{r, command{c, r.Offset, r.Offset + r.Length}}) && b.disk.HasRoom()
}

// submit emits a request, or as much of it as one may carry, and holds its chain
// until it is done.
func (b backend) submit(r request) bool {
	r.Length = min(r.Length, r.limit())
	r.Data = nil
	if r.Op == event.DiskWrite {
		r.Data = make([]byte, r.Length)
		if !b.Queue(0).Gather(r.chain, headerSize+r.Offset-r.start, r.Data) {
			return false
		}
	}
	if r.Op != event.DiskWrite || r.Offset+r.Length == r.end {
		r.chain.Readable = nil // all of it is here
	}
	r.chain = r.chain.Keep()
	b.disk.Submit(r.DiskRequest, r.command)
	return true
}

// goOn continues with the next piece of a request whose last one is done, unless
// the driver has reset the device meanwhile.
func (b backend) goOn(r request, data []byte) {
	if !b.Queue(0).Scatter(r.chain, r.written(), data) {
		return
	}
	r.Offset += r.Length
	r.Length = r.end - r.Offset
	b.submit(r)
}

// mustFlush reports whether the driver waits for a change that it can't flush itself.
func (b backend) mustFlush(c virtio.Chain) bool {
	return !b.cfg.Volatile && !b.Has(FeatureFlush) && b.Queue(0).Scatter(c, 0, nil)
}

// decode turns a header into a request of any length, without Data.
func (b backend) decode(kind uint32, sector uint64, c virtio.Chain) (event.DiskRequest, event.DiskStatus) {
	switch kind {
	case typeIn:
		return b.transfer(event.DiskRead, sector, c.Writable.Len()-1)
	case typeOut:
		return b.transfer(event.DiskWrite, sector, c.Readable.Len()-headerSize)
	case typeFlush:
		return event.DiskRequest{Op: event.DiskFlush}, event.DiskOK
	case typeDiscard:
		return b.erase(event.DiskDiscard, maxDiscardSectors, 0, c)
	case typeWriteZeroes:
		return b.erase(event.DiskWriteZeroes, maxWriteZeroesSectors, flagUnmap, c)
	}
	return event.DiskRequest{}, event.DiskUnsupported
}

// transfer checks a read or a write of length bytes.
func (b backend) transfer(op event.DiskOp, sector, length uint64) (event.DiskRequest, event.DiskStatus) {
	if length == 0 || length%sectorSize != 0 ||
		op == event.DiskWrite && b.cfg.ReadOnly || !b.disk.Within(sector, length/sectorSize) {
		return event.DiskRequest{}, event.DiskIOError
	}
	return event.DiskRequest{Op: op, Offset: sector * sectorSize, Length: length}, event.DiskOK
}

const flagUnmap = 1

// erase checks a discard or write zeroes: one segment {sector u64, sectors u32,
// flags u32} of at most limit sectors (§5.2.6.2).
func (b backend) erase(op event.DiskOp, limit, flags uint32, c virtio.Chain) (event.DiskRequest, event.DiskStatus) {
	if b.cfg.ReadOnly {
		return event.DiskRequest{}, event.DiskIOError
	}
	s := make([]byte, 16)
	if c.Readable.Len() != headerSize+16 || !b.Queue(0).Gather(c, headerSize, s) {
		return event.DiskRequest{}, event.DiskIOError
	}
	sector, n := binary.LittleEndian.Uint64(s), binary.LittleEndian.Uint32(s[8:])
	if binary.LittleEndian.Uint32(s[12:])&^flags != 0 {
		return event.DiskRequest{}, event.DiskUnsupported
	}
	if n == 0 || n > limit || !b.disk.Within(sector, uint64(n)) {
		return event.DiskRequest{}, event.DiskIOError
	}
	return event.DiskRequest{Op: op, Offset: sector * sectorSize, Length: uint64(n) * sectorSize}, event.DiskOK
}

// id is the answer to GET_ID: the serial, padded with zeros to 20 bytes (§5.2.6).
func (b backend) id(room uint64) []byte {
	id := make([]byte, idSize)
	copy(id, b.cfg.Serial)
	return id[:min(room, idSize)]
}

// finish writes data behind the off bytes that earlier pieces wrote, and the
// status, and pushes the chain. The used length counts written bytes from the
// start of the buffer without a gap (§2.7.8.2).
func (b backend) finish(c virtio.Chain, off uint64, data []byte, status event.DiskStatus) {
	q := b.Queue(0)
	last := c.Writable.Len() - 1
	written := off + uint64(len(data))
	if written == last {
		written++
	}
	if q.Scatter(c, off, data) && q.Scatter(c, last, []byte{byte(status)}) {
		q.Push(c, uint32(written))
	}
}

// State visits capacity and what is in flight, payloads included.
func (b backend) State(c *state.Coder) {
	b.disk.State(c, func(q *disk.Request[command]) {
		q.Command.chain.State(c)
		state.U64(c, &q.Command.start)
		state.U64(c, &q.Command.end)
		if c.Loading() && !(request{q.DiskRequest, q.Command}).valid() {
			c.Fail("virtio-blk in slot %d: request %d can't be: op %d, %d bytes", q.Device, q.ID, q.Op, q.Length)
		}
	})
}

// valid reports whether a loaded request is one that take could have made.
func (r request) valid() bool {
	return r.chain.Writable.Len() > 0 && r.start <= r.Offset && r.Offset <= r.end && r.Length <= r.end-r.Offset &&
		(r.Offset+r.Length == r.end || r.Length == MaxData)
}
