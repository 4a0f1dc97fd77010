// SPDX-License-Identifier: Apache-2.0

package ship

import (
	"context"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"fmt"

	"tandem/internal/core/history"
	"tandem/internal/machine/event"
	"tandem/internal/services/archive"
)

// The log says what the guest has written since a base, but not across a start of the VM or a gap. Replicated disks
// remember that themselves, under a name that they get when the base is stored.

// NamesOf returns the names of a base's disks. A base that is nil or partial has none.
func NamesOf(base *archive.Base) (names history.Names) {
	if base == nil || base.Partial() {
		return names
	}
	for slot := range names {
		sum := sha256.Sum256(fmt.Appendf(nil, "%q %d %d %d %d", base.VM, base.Run, base.Time, base.Last, slot))
		names[slot] = binary.LittleEndian.Uint64(sum[:]) | 1
	}
	return names
}

// askDisks returns the blocks that may differ from the parent: those that a disk lists, and all of any other disk.
func (a *attempt) askDisks(ctx context.Context) ([]history.Extent, error) {
	var lists [event.MaxSlots][]history.Extent
	for slot := range event.DeviceID(event.MaxSlots) {
		lists[slot] = []history.Extent{{Slot: slot, End: history.MaxBlocks}}
	}
	// Answers come in order. The one to a read beyond any disk ends them, also if the copy has nothing to say about the base.
	beyond := history.EncodeExtents([]history.Extent{{First: history.MaxBlocks - 1, End: history.MaxBlocks}})
	err := errors.Join(a.conn.Send(history.Message{Kind: history.Changes, Base: a.number, Data: a.bases.names.Encode()}),
		a.conn.Send(history.Message{Kind: history.Read, Base: a.number, Data: beyond}))
	for m := (history.Message{}); err == nil && m.Kind != history.Blocks; {
		if m, err = a.next(ctx); err == nil && m.Kind == history.Changed && m.Slot < event.MaxSlots {
			lists[m.Slot], err = history.DecodeExtents(m.Data)
		}
	}
	var todo history.Extents
	for _, list := range lists {
		todo.Add(list...)
	}
	return todo.List(), err
}

// nameDisks tells the disks that a base is stored. One that had an unreadable sector may differ from the base without
// having been written, so it gets no name.
func (a *attempt) nameDisks(base *archive.Base) {
	names := NamesOf(base)
	for _, s := range a.unreadable {
		names[s.slot] = 0
	}
	_ = a.conn.Send(history.Message{Kind: history.Named, Base: a.number, Data: names.Encode()}) // a broken connection shows at the next read
}
