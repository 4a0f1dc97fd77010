// SPDX-License-Identifier: Apache-2.0

package history

import (
	"bytes"

	"tandem/internal/core/replay"
	"tandem/internal/machine/event"
	"tandem/internal/machine/state"
)

// Resolution is the most time that a Chunk covers. Chunks end at its multiples, so a rewind to such a time is exact.
const Resolution Millis = 100

// Chunk is the entries after After, up to Last. It may have none, and then shows that none was made until its Time.
type Chunk struct {
	After, Last event.Seq
	Time        Millis   // these entries were made before it, and all others afterwards
	Busy        uint64   // nanoseconds for which the guest executed
	Urgent      bool     // the guest has written to a disk, or sent data
	Written     []Extent // by requests that began or ended
	Batch       []byte   // see package replay

	Packets []Packet
	Unnoted bool // Packets may lack some, as in all chunks of release 0.11
}

// Broken reports that the machine has changed in a way that no entry describes, so no replay can pass this chunk.
func (k *Chunk) Broken() bool { return k.Last > k.After && len(k.Batch) == 0 }

// fullBatch is the size at which a chunk ends early.
const fullBatch = 1 << 20

func (k *Chunk) state(c *state.Coder) {
	state.U64(c, &k.After)
	state.U64(c, &k.Last)
	state.U64(c, &k.Time)
	state.U64(c, &k.Busy)
	c.Bool(&k.Urgent)
	extentsState(c, &k.Written)
	c.Bytes(&k.Batch, fullBatch+replay.MaxEntry)
	if k.Last < k.After {
		c.Fail("entries from %d to %d", k.After, k.Last)
	}
}

// Append appends the chunk's encoding. Its packets come first, as the batch of a chunk without entries, which earlier releases skip.
func (k *Chunk) Append(b []byte) []byte {
	if !k.Unnoted && (k.Last > k.After || len(k.Packets) > 0) {
		notes := Chunk{After: k.After, Last: k.After, Time: k.Time, Batch: encodePackets(k.Packets, k.After)}
		b = encode(b, notes.state)
	}
	return encode(b, k.state)
}

// DecodeChunk reads a chunk from the start of b.
func DecodeChunk(b []byte) (k Chunk, rest []byte, err error) {
	rest, err = decode(b, k.state)
	if hasNotes := k.Last == k.After && len(k.Batch) > 0; err != nil || !hasNotes {
		k.Unnoted = k.Last > k.After
		return k, rest, err
	}
	packets, err := decodePackets(k.Batch, k.After)
	if k = (Chunk{Packets: packets}); err == nil {
		rest, err = decode(rest, k.state)
	}
	return k, rest, err
}

// Shape is what a base consists of, apart from the content.
type Shape struct {
	Time   Millis
	Memory uint64                 // bytes
	Disks  [event.MaxSlots]uint64 // bytes; 0 where there is none
}

func (s *Shape) state(c *state.Coder) {
	state.U64(c, &s.Time)
	state.U64(c, &s.Memory)
	for i := range s.Disks {
		if state.U64(c, &s.Disks[i]); s.Disks[i] > MaxBlocks*BlockSize {
			c.Fail("a disk of %d bytes", s.Disks[i])
		}
	}
}

// Encode encodes the shape.
func (s *Shape) Encode() []byte { return encode(nil, s.state) }

// DecodeShape reads what Encode wrote.
func DecodeShape(b []byte) (s Shape, err error) {
	_, err = decode(b, s.state)
	return s, err
}

func encode(b []byte, visit func(*state.Coder)) []byte {
	out := bytes.NewBuffer(b)
	visit(state.Saver(out))
	return out.Bytes()
}

func decode(b []byte, visit func(*state.Coder)) (rest []byte, err error) {
	in := bytes.NewReader(b)
	c := state.Loader(in)
	visit(c)
	return b[len(b)-in.Len():], c.Err()
}
