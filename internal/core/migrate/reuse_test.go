// SPDX-License-Identifier: Apache-2.0

package migrate

import (
	"bytes"
	"encoding/binary"
	"errors"
	"slices"
	"testing"

	"tandem/internal/machine"
	"tandem/internal/machine/mem"
)

func memoryOf(m *machine.Machine) []byte {
	b := make([]byte, m.Config().RAM)
	for p := range m.Pages() {
		copy(b[int(p)*mem.PageSize:], m.Page(p))
	}
	return b
}

// cloneOnto clones a machine onto what a host has kept, and returns the clone, its memory and the bytes sent.
func cloneOnto(t *testing.T, m *machine.Machine, old []byte, boot []machine.Segment) (clone *machine.Machine, ram []byte, sent int) {
	check := func(err error) {
		if t.Helper(); err != nil {
			t.Fatal(err)
		}
	}
	ram = make([]byte, len(old))
	source, err := NewSource(m)
	check(err)
	defer source.Close()
	check(source.Compare(Key{1}))
	target, err := NewTarget(func(uint64) ([]byte, error) { return ram, nil })
	check(err)
	target.Kept = &Kept{Boot: boot, Adopt: func() (func(uint64) bool, error) {
		copy(ram, old)
		return func(uint64) bool { return true }, nil
	}}
	for clone == nil {
		switch part, ok := source.Next(); {
		case ok:
			clone, err = target.Part(part)
			check(err)
		case source.Waits():
			list, _ := target.Tags(nil)
			check(source.Tags(list))
		case source.Settled():
			check(source.Freeze())
		}
	}
	return clone, ram, source.Progress().Bytes
}

// A clone onto kept memory is exact whatever that memory holds, and sends only what differs.
func TestReuse(t *testing.T) {
	m, disk := running(t, 1, 50_000)
	earlier, boot := memoryOf(m), m.Config().Boot.Segments
	drive(t, m, disk, 100_000)
	flipped, otherBoot := memoryOf(m), slices.Clone(boot)
	for at := 0; at < len(flipped); at += mem.PageSize + 1 {
		flipped[at] ^= 1
	}
	otherBoot[len(boot)-1].Data = noise(300 << 10)
	for name, c := range map[string]struct {
		memory []byte
		boot   []machine.Segment
		most   int
	}{"earlier": {earlier, boot, 50 << 10}, "a bit in each page": {flipped, otherBoot, 600 << 10}, "zeros": {make([]byte, len(earlier)), nil, 900 << 10}} {
		clone, ram, sent := cloneOnto(t, m, c.memory, c.boot)
		var want, got bytes.Buffer
		if err := errors.Join(m.Save(&want), clone.Save(&got)); err != nil || !bytes.Equal(want.Bytes(), got.Bytes()) || !bytes.Equal(ram, memoryOf(m)) || sent > c.most {
			t.Errorf("%s: the clone differs, or %d bytes are too many: %v", name, sent, err)
		}
	}
}

// A list of tags is refused if it is cut off, out of order, or about pages that don't exist.
func TestBadTags(t *testing.T) {
	m, _ := running(t, 1, 0)
	list := func(end item, items ...item) []byte {
		b := binary.LittleEndian.AppendUint64(nil, uint64(end))
		for _, i := range items {
			b = append(binary.LittleEndian.AppendUint64(b, uint64(i)), make([]byte, 16)...)
		}
		return b
	}
	source, err := NewSource(m)
	if err != nil || source.Tags(list(9)) == nil || source.Compare(Key{}) != nil {
		t.Fatal("tags are taken without a comparison, or", err)
	}
	for _, b := range [][]byte{nil, list(0), list(9, 1)[:20], list(9, 2, 1), list(9, 9), list(2 * firstPage)} {
		if err := source.Tags(b); !errors.Is(err, ErrPart) {
			t.Errorf("%x: %v", b, err)
		}
	}
}
