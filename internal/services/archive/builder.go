// SPDX-License-Identifier: Apache-2.0

package archive

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"

	"tandem/internal/core/history"
)

// Builder makes a base from its parent and the blocks that may have changed. It uploads only content that is new.
// After an error it must not be used.
type Builder struct {
	packer
	base  Base
	trees map[string]*node // of the images that are being changed

	parent  string // the name of its object, if there is one
	resumed bool   // the parent is partial

	known  map[sum]Ref     // blobs that it has come across
	sparse map[packID]bool // packs that it no longer refers to
}

// node is a node of an image that is being changed, with those of its children that are loaded.
type node struct {
	refs children
	kids [fanout]*node
}

// Change replaces the blocks from First to just before End: one block with Data, or any number with zeros.
type Change struct {
	First, End uint64
	Data       []byte

	keep bool // it changes nothing, but loads the nodes above the block
}

// NewBuilder begins a base. The parent may be nil.
func (h *History) NewBuilder(parent *Base, now history.Millis) *Builder {
	b := &Builder{base: Base{BaseName: BaseName{Run: h.own.Run}, VM: h.vm, Images: map[string]Image{}, Origin: now, Compacted: now}, trees: map[string]*node{}, known: map[sum]Ref{}}
	if parent != nil {
		b.base.Parent, b.base.Origin, b.base.Compacted, now = parent.Time, parent.Origin, parent.Compacted, max(now, parent.Time+1)
		b.parent = basesDir + parent.name()
		if maps.Copy(b.base.Images, parent.Images); parent.partial {
			b.base.Parent, b.parent, b.resumed = parent.Parent, partialDir+stamp(parent.Time), true
		}
	}
	b.packer = packer{History: h, began: now}
	return b
}

// Has reports whether the base has an image.
func (b *Builder) Has(image string) bool { _, has := b.base.Images[image]; return has }

// Keep drops all images but some.
func (b *Builder) Keep(images []string) {
	maps.DeleteFunc(b.base.Images, func(name string, _ Image) bool { return !slices.Contains(images, name) })
	maps.DeleteFunc(b.trees, func(name string, _ *node) bool { return !slices.Contains(images, name) })
}

// Resize sets the size of an image, and drops the blocks beyond it.
func (b *Builder) Resize(ctx context.Context, image string, size uint64) error {
	blocks := (size + blockSizeOf(image) - 1) / blockSizeOf(image)
	if err := b.Apply(ctx, image, []Change{{First: blocks, End: span(topLevel + 1)}}); err != nil {
		return err
	}
	img := b.base.Images[image]
	img.Size = size
	b.base.Images[image] = img
	return nil
}

// Replace gives an image the content of a reader.
func (b *Builder) Replace(ctx context.Context, image string, from io.Reader) error {
	const step = 256 * history.BlockSize
	for size := uint64(0); ; {
		data, err := io.ReadAll(io.LimitReader(from, step))
		if err != nil {
			return err
		}
		var changes []Change
		for block := range slices.Chunk(data, history.BlockSize) {
			changes = append(changes, Change{First: size / history.BlockSize, End: size/history.BlockSize + 1, Data: block})
			size += uint64(len(block))
		}
		if err := b.Apply(ctx, image, changes); err != nil {
			return err
		}
		if len(data) < step {
			return b.Resize(ctx, image, size)
		}
	}
}

// Apply changes an image, which it creates if necessary. The changes are in order and do not overlap.
func (b *Builder) Apply(ctx context.Context, image string, changes []Change) error {
	img := b.base.Images[image]
	img.BlockSize = blockSizeOf(image)
	if i := len(changes) - 1; i >= 0 && changes[i].Data != nil {
		img.Size = max(img.Size, changes[i].First*img.BlockSize+uint64(len(changes[i].Data)))
	}
	b.base.Images[image] = img
	if b.trees[image] == nil {
		b.trees[image] = &node{refs: children{img.Root}} // above the root, so that the root is loaded like any child
	}
	return b.apply(ctx, b.trees[image], topLevel+1, 0, changes)
}

func (b *Builder) apply(ctx context.Context, n *node, level int, first uint64, changes []Change) (err error) {
	var parts [fanout][]Change
	var wanted []int
	for i := range fanout {
		from, to := first+uint64(i)*span(level), first+uint64(i+1)*span(level)
		for len(changes) > 0 && changes[0].End <= from {
			changes = changes[1:]
		}
		count, _ := slices.BinarySearchFunc(changes, to, func(c Change, to uint64) int { return int(int64(c.First - to)) })
		switch {
		case count == 0, changes[0].keep && level == 0:
		case changes[0].Data == nil && changes[0].First <= from && changes[0].End >= to:
			n.refs[i], n.kids[i] = Ref{}, nil
		case level == 0:
			if n.refs[i], err = b.store(ctx, changes[0].Data, n.refs[i]); err != nil {
				return err
			}
		default:
			parts[i], wanted = changes[:count], append(wanted, i)
		}
	}
	if err := b.loadKids(ctx, n, wanted); err != nil {
		return err
	}
	for _, i := range wanted {
		if err := b.apply(ctx, n.kids[i], level-1, first+uint64(i)*span(level), parts[i]); err != nil {
			return err
		}
	}
	return nil
}

func (b *Builder) loadKids(ctx context.Context, n *node, wanted []int) error {
	var places []int
	var refs []Ref
	for _, i := range wanted {
		if n.kids[i] != nil {
			continue
		}
		if n.kids[i] = new(node); !n.refs[i].isHole() {
			places, refs = append(places, i), append(refs, n.refs[i])
		}
	}
	loaded, err := b.loadNodes(ctx, refs)
	if err != nil {
		return err
	}
	for k, i := range places {
		n.kids[i].refs = *loaded[k]
		for _, r := range loaded[k] {
			b.remember(r)
		}
	}
	return nil
}

// maxKnown bounds the blobs among which a Builder looks for duplicates.
const maxKnown = 1 << 19

func (b *Builder) remember(r Ref) {
	if len(b.known) >= maxKnown {
		clear(b.known)
	}
	if b.usable(r) {
		b.known[r.sum] = r
	}
}

func (b *Builder) usable(r Ref) bool { return !r.isHole() && !b.sparse[r.pack] }

var zeros [maxBlob]byte

// store returns a blob with some content, which replaces old.
func (b *Builder) store(ctx context.Context, plain []byte, old Ref) (Ref, error) {
	if bytes.Equal(plain, zeros[:len(plain)]) {
		return Ref{}, nil
	}
	s := sum(mac(b.sumKey, plain))
	if old.sum == s && b.usable(old) {
		return old, nil
	}
	if r, known := b.known[s]; known {
		return r, nil
	}
	r, err := b.add(ctx, plain, s)
	b.remember(r)
	return r, err
}

// storeKids stores the loaded nodes below a node.
func (b *Builder) storeKids(ctx context.Context, n *node) (err error) {
	for i, kid := range n.kids {
		if kid == nil {
			continue
		}
		if err := b.storeKids(ctx, kid); err != nil {
			return err
		}
		if n.refs[i], err = b.store(ctx, kid.refs.encode(), n.refs[i]); err != nil {
			return err
		}
	}
	return nil
}

// write uploads all that has changed, and then the base itself. It frees the nodes.
func (b *Builder) write(ctx context.Context, name string) error {
	for image, top := range b.trees {
		if err := b.storeKids(ctx, top); err != nil {
			return err
		}
		img := b.base.Images[image]
		img.Root = top.refs[0]
		b.base.Images[image] = img
	}
	clear(b.trees)
	if err := b.flush(ctx); err != nil {
		return err
	}
	if !b.resumed {
		b.base.Wrote = Written{b.began, b.bytes}
	}
	if err := b.checkUnpruned(ctx); err != nil {
		return err
	}
	return b.putJSON(ctx, name, b.base)
}

// checkUnpruned returns a DamageError if the parent or a new pack is gone, as after the writer has been away for a day.
func (b *Builder) checkUnpruned(ctx context.Context) error {
	prefix, found := fmt.Sprintf("%016x", b.began), int64(0)
	err := b.bucket.List(ctx, b.dir+packsDir, prefix, func(o Object) bool {
		ours := strings.HasPrefix(o.Name, prefix)
		if ours {
			found += o.Size
		}
		return ours
	})
	if err == nil && found < b.bytes {
		return asDamage(b.dir+packsDir+prefix+"…", ErrMissing)
	}
	if err == nil && b.parent != "" { // pruning deletes a base before its packs
		_, err = b.get(ctx, b.parent)
	}
	return err
}

// Checkpoint saves the work so far as a partial base, from which another Builder can continue.
func (b *Builder) Checkpoint(ctx context.Context, now history.Millis) (*Base, error) {
	b.base.Time = max(now, b.began, b.base.Time+1)
	err := b.write(ctx, partialDir+stamp(b.base.Time))
	partial := b.base
	partial.Images, partial.partial = maps.Clone(partial.Images), true
	return &partial, err
}

// Commit completes the base. It takes the Time, Run, Seq, Last, Step, Follows, Unread, Compared and Definition of at.
func (b *Builder) Commit(ctx context.Context, at Base) (*Base, error) {
	at.VM, at.Parent, at.Images, at.Origin, at.Compacted = b.base.VM, b.base.Parent, b.base.Images, b.base.Origin, b.base.Compacted
	b.base = at
	if err := at.check(); err != nil {
		return nil, err
	}
	return &at, b.write(ctx, basesDir+at.name())
}
