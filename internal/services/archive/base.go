// SPDX-License-Identifier: Apache-2.0

package archive

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"tandem/internal/core/history"
	"tandem/internal/machine/event"
	"tandem/internal/machine/mem"
)

const (
	basesDir   = "bases/"
	partialDir = "partial/"
)

// Run identifies the time from a start of a VM to its end, in which its entries are numbered without a new beginning.
type Run uint64

// BaseName is what a listing says about a base.
type BaseName struct {
	Time   history.Millis `json:"time"`
	Run    Run            `json:"run"`
	Last   event.Seq      `json:"last"`   // the log continues after this entry
	Parent history.Millis `json:"parent"` // the time of the base with which it shares blocks, or 0

	stored
}

const baseForm = "%014d-%016x-%d-%d"

func (n BaseName) name() string { return fmt.Sprintf(baseForm, n.Time, n.Run, n.Last, n.Parent) }

// Postdated reports that the base's time was still in the future at its upload.
func (n BaseName) Postdated() bool { return n.credible(n.Time) != n.Time }

// Base is a whole VM at one moment.
type Base struct {
	BaseName
	VM         string           `json:"vm"`
	Seq        event.Seq        `json:"seq"` // the last entry in the machine; LogImage has the others up to Last
	Step       event.Step       `json:"step"`
	Definition json.RawMessage  `json:"definition"`
	Images     map[string]Image `json:"images"`
	Origin     history.Millis   `json:"origin"`    // when the work began on its oldest ancestor
	Compacted  history.Millis   `json:"compacted"` // see Builder.Compact
	Wrote      Written          `json:"wrote,omitzero"`
	Follows    Link             `json:"follows,omitzero"`
	Unread     []history.Extent `json:"unread,omitempty"`   // blocks with a sector that could not be read from its disk
	Compared   history.Millis   `json:"compared,omitempty"` // when the last finished comparison with the disks was asked for

	partial bool
}

// Written describes the packs that a base needs beside those of its parent, so that an audit can do without its trees.
type Written struct {
	Began history.Millis `json:"began"` // the time in their IDs
	Bytes int64          `json:"bytes"`
}

// Link says that the log of a run was uploaded without a gap, from its previous base up to an entry.
type Link struct {
	Base  history.Millis `json:"base"`
	After event.Seq      `json:"after"`
	Last  event.Seq      `json:"last"`
}

// The names of a base's images. The first three make a machine's snapshot.
const (
	HeadImage   = "head"
	MemoryImage = "memory"
	StateImage  = "state"
	LogImage    = "log"   // chunks
	FilePrefix  = "file." // and the SHA-256 in hex of a file that the VM boots
	diskPrefix  = "disk"
)

// DiskImage returns the name of the disk in a slot.
func DiskImage(slot event.DeviceID) string { return diskPrefix + strconv.Itoa(int(slot)) }

// IsDiskImage reports whether a name is one of DiskImage.
func IsDiskImage(name string) bool { return strings.HasPrefix(name, diskPrefix) }

// Limits of a base.
const (
	maxImages = 128
	maxMemory = 1 << 42
	maxFile   = 4 << 30
)

func blockSizeOf(image string) uint64 {
	if image == MemoryImage {
		return mem.PageSize
	}
	return history.BlockSize
}

func (b *Base) check() error {
	if len(b.Images) > maxImages {
		return fmt.Errorf("%d images", len(b.Images))
	}
	if slices.ContainsFunc(b.Unread, func(e history.Extent) bool {
		return e.Slot >= event.MaxSlots || e.First >= e.End || e.End > history.MaxBlocks
	}) {
		return errors.New("its unread blocks are on no disk")
	}
	for name, img := range b.Images {
		limit := uint64(maxFile)
		if name == MemoryImage {
			limit = maxMemory
		} else if IsDiskImage(name) {
			limit = history.MaxBlocks * history.BlockSize
		}
		if img.BlockSize != blockSizeOf(name) || img.Size > limit {
			return fmt.Errorf("%.80q has %d bytes in blocks of %d", name, img.Size, img.BlockSize)
		}
	}
	return nil
}

// DiskSize returns the size of the disk in a slot, or 0 if there is none.
func (b *Base) DiskSize(slot int) uint64 { return b.Images[diskPrefix+strconv.Itoa(slot)].Size }

// Partial reports that this is only the beginning of a base. It can be a parent, but can't be restored.
func (b *Base) Partial() bool { return b.partial }

// Bases lists the bases, the oldest first.
func (h *History) Bases(ctx context.Context) ([]BaseName, error) { return h.basesSince(ctx, 0) }

func (h *History) basesSince(ctx context.Context, t history.Millis) (list []BaseName, err error) {
	err = h.bucket.List(ctx, h.dir+basesDir, stamp(t), func(o Object) bool {
		n := BaseName{stored: o.stored()}
		if _, err := fmt.Sscanf(o.Name, "%d-%x-%d-%d", &n.Time, &n.Run, &n.Last, &n.Parent); err == nil && n.name() == o.Name && n.Time <= lastStamp {
			list = append(list, n)
		}
		return true
	})
	return list, err
}

// Base reads a base.
func (h *History) Base(ctx context.Context, n BaseName) (*Base, error) {
	b, err := h.readBase(ctx, basesDir+n.name())
	if err == nil {
		b.BaseName = n
	}
	return b, err
}

func (h *History) readBase(ctx context.Context, name string) (*Base, error) {
	b := new(Base)
	if err := h.getJSON(ctx, name, b); err != nil {
		return nil, err
	}
	if err := b.check(); err != nil {
		return nil, &DamageError{h.dir + name, fmt.Sprintf("is invalid: %v", err)}
	}
	return b, nil
}

// Newest returns the base on which the next one can build, or nil. It may be a partial one. It is one of another branch only if
// the author's own has none, and nothing that it needs is missing or was overwritten.
func (h *History) Newest(ctx context.Context) (b *Base, err error) {
	t, err := h.readTree(ctx)
	if err != nil {
		return nil, err
	}
	t.bases = slices.DeleteFunc(t.bases, BaseName.Postdated)
	own := t.byBranch()[h.own.Branch]
	if b, err = h.newestPartial(ctx, t, lastOf(own).Time); b == nil && err == nil && len(own) > 0 {
		b, err = h.Base(ctx, lastOf(own))
	} else if b == nil && err == nil && len(t.bases) > 0 {
		restored, _ := t.listedAs(h.restored)
		b, err = h.untouched(ctx, cmp.Or(restored, lastOf(t.bases)))
	}
	if IsDamage(err) {
		return nil, nil
	}
	return b, err
}

// newestPartial returns the newest partial base after a time if it is the author's, or nil. Release 0.5.0 gave those no run.
func (h *History) newestPartial(ctx context.Context, t *tree, after history.Millis) (*Base, error) {
	name := ""
	err := h.bucket.List(ctx, h.dir+partialDir, stamp(after), func(o Object) bool {
		if o.Name <= stamp(o.stored().uploaded+slack) {
			name = o.Name
		}
		return true
	})
	if err != nil || name == "" {
		return nil, err
	}
	b, err := h.readBase(ctx, partialDir+name)
	if err != nil || b.Run != 0 && t.branchOf(b.Run) != h.own.Branch {
		return nil, err
	}
	b.partial = true
	return b, nil
}

// lastOf returns the last element of a list, or the zero value.
func lastOf[T any](list []T) (last T) {
	if len(list) > 0 {
		last = list[len(list)-1]
	}
	return last
}

// lastStamp is the latest time that fits into a name.
const lastStamp = 1e14 - 1

// stamp is how a time begins a name.
func stamp(t history.Millis) string { return fmt.Sprintf("%014d", t) }
