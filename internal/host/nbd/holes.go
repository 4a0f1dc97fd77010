// SPDX-License-Identifier: Apache-2.0

package nbd

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"sync/atomic"
	"time"

	"tandem/internal/services/store/wire"
)

const (
	statusSpan   = 1 << 30 // bytes of the export that one request asks about
	maxStatus    = 8<<20 + 4
	maxChunks    = 16 // of one reply
	statusTime   = time.Minute
	maxMetaLines = 16 // replies to one request for metadata contexts
)

// Holes finds the holes of an export by NBD's block status. It has a connection of its own,
// because block status would change the replies on the connection that carries the data.
type Holes struct {
	s      *session
	stop   func() bool
	cookie uint64
	at     uint64 // the offset that status begins with
	status []byte // descriptors that were received and not passed yet
}

// Holes connects again to what the disk reads, as a reader, until ctx ends. It fails if the
// server has no block status.
func (d *Disk) Holes(ctx context.Context) (*Holes, error) {
	if d.target.old {
		return nil, errors.New("the server does not support block status queries")
	}
	name := wire.Name{Export: d.target.export, Reader: d.reader || d.epoch > 0, Frozen: d.frozen}
	s, err := reach(ctx, d.target, func(s *session) error {
		if err := s.tell(wire.OptStructuredReply, nil); err != nil {
			return err
		}
		if err := s.selectAllocation(name.String()); err != nil {
			return err
		}
		return s.enter(wire.User{}, name)
	})
	if err != nil {
		return nil, fmt.Errorf("ask %s for block status: %w", d.target.address, err)
	}
	return &Holes{s: s, stop: context.AfterFunc(ctx, func() { s.raw.Close() })}, nil
}

// maxHoles bounds the memory of FindHoles. What lies beyond them counts as data.
const maxHoles = 1 << 20

// FindHoles implements mirror.HoleFinder. The search ends with the disk at the latest. After a
// failure it returns the holes that it has found so far.
func (d *Disk) FindHoles() (poll func() (holes [][2]uint64, ok bool)) {
	ctx, cancel := context.WithCancel(context.Background())
	go func() {
		select {
		case <-d.ended:
			cancel()
		case <-ctx.Done():
		}
	}()
	var found [][2]uint64
	var ended atomic.Bool
	go func() {
		defer cancel()
		found = d.listHoles(ctx)
		ended.Store(true)
	}()
	return func() ([][2]uint64, bool) {
		if !ended.Load() {
			return nil, false
		}
		return found, true
	}
}

func (d *Disk) listHoles(ctx context.Context) (list [][2]uint64) {
	h, err := d.Holes(ctx)
	if err != nil {
		return nil
	}
	defer h.Close()
	for off := uint64(0); off < h.s.size && len(list) < maxHoles; {
		start, end, err := h.NextData(off)
		if err != nil {
			break
		}
		if start > off {
			list = append(list, [2]uint64{off, start})
		}
		off = end
	}
	return list
}

// selectAllocation selects the one metadata context that replies will be about.
func (s *session) selectAllocation(export string) error {
	if _, err := s.nc.Write(wire.AppendOption(nil, wire.OptSetMetaContext, wire.AppendMetaQuery(nil, export, wire.AllocationContext))); err != nil {
		return err
	}
	selected := false
	for range maxMetaLines {
		kind, data, err := s.readOptReply(wire.OptSetMetaContext)
		switch {
		case err != nil:
			return err
		case kind == wire.RepMetaContext && len(data) >= 4 && string(data[4:]) == wire.AllocationContext:
			selected = true
		case kind == wire.RepAck && selected:
			return nil
		default:
			return refused(kind, data)
		}
	}
	return errors.New("the server sent too many replies")
}

// NextData returns the first range at or after off that may hold data. Everything between off
// and start reads as zeros. If only a hole is left, start and end are the size of the export.
func (h *Holes) NextData(off uint64) (start, end uint64, err error) {
	for off < h.s.size {
		if len(h.status) == 0 || off < h.at {
			if err := h.request(off); err != nil {
				return 0, 0, err
			}
		}
		length, state := binary.BigEndian.Uint32(h.status), binary.BigEndian.Uint32(h.status[4:])
		if length == 0 {
			return 0, 0, errStatus
		}
		end := min(h.at+uint64(length), h.s.size)
		if end > off && state&wire.StateZero == 0 {
			return off, end, nil
		}
		off, h.at, h.status = max(off, end), end, h.status[8:]
	}
	return h.s.size, h.s.size, nil
}

var errStatus = errors.New("the server sent no valid block status")

// request replaces h.status with at least one descriptor from off on.
func (h *Holes) request(off uint64) error {
	h.cookie++
	h.at, h.status = off, nil
	if err := h.s.raw.SetDeadline(time.Now().Add(statusTime)); err != nil {
		return err
	}
	req := wire.Request{Command: wire.CmdBlockStatus, Cookie: h.cookie, Offset: off, Length: uint32(min(statusSpan, h.s.size-off))}
	if _, err := h.s.nc.Write(req.Append(nil)); err != nil {
		return err
	}
	for range maxChunks {
		c, data, err := h.readChunk()
		switch {
		case err != nil:
			return err
		case c.Type == wire.ChunkBlockStatus && len(data)%8 == 4:
			h.status = data[4:]
		case c.Type != wire.ChunkNone:
			return errStatus
		}
		if c.Flags&wire.ChunkFlagDone != 0 && len(h.status) > 0 {
			return nil
		} else if c.Flags&wire.ChunkFlagDone != 0 {
			break
		}
	}
	return errStatus
}

func (h *Holes) readChunk() (c wire.Chunk, data []byte, err error) {
	magic, err := h.s.r.Peek(4)
	if err != nil {
		return c, nil, err
	}
	if binary.BigEndian.Uint32(magic) != wire.ChunkMagic { // A simple reply is an error, and is shorter.
		return c, nil, errStatus
	}
	var head [wire.ChunkSize]byte
	if _, err := io.ReadFull(h.s.r, head[:]); err != nil {
		return c, nil, err
	}
	if c, _ = wire.ParseChunk(head[:]); c.Cookie != h.cookie || c.Length > maxStatus {
		return c, nil, errStatus
	}
	data = make([]byte, c.Length)
	_, err = io.ReadFull(h.s.r, data)
	return c, data, err
}

// Close ends the connection.
func (h *Holes) Close() error {
	h.stop()
	_ = h.s.raw.SetDeadline(time.Now().Add(time.Second))
	_, _ = h.s.nc.Write(wire.Request{Command: wire.CmdDisc}.Append(nil)) // only a courtesy
	return h.s.raw.Close()
}
