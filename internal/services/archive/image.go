// SPDX-License-Identifier: Apache-2.0

package archive

import (
	"context"
	"errors"
	"io"
	"slices"
	"sort"
	"sync"

	"tandem/internal/core/history"
)

// An image is a sparse array of blocks: a disk, a guest's memory, or a file. Its tree has a fixed depth. A node is a blob
// with the Refs of its children, so a base shares all subtrees that have not changed with the base before it, and
// nobody needs an index.
const (
	fanout   = 128
	topLevel = 4 // the nodes of level 0 refer to blocks

	// maxCached is how many nodes a Reader keeps.
	maxCached = 4096
)

// Image is the root of an image.
type Image struct {
	Size      uint64 `json:"size"`
	BlockSize uint64 `json:"block_size"`
	Root      Ref    `json:"root"`
}

// Blocks returns the number of its blocks.
func (i Image) Blocks() uint64 { return (i.Size + i.BlockSize - 1) / i.BlockSize }

// Whole returns a list with all of its blocks.
func (i Image) Whole() []history.Extent { return []history.Extent{{End: i.Blocks()}} }

type children [fanout]Ref

// span is how many blocks lie below each child of a node.
func span(level int) uint64 { return 1 << (7 * level) }

func (c *children) encode() []byte {
	b := make([]byte, 0, fanout*refSize)
	for _, r := range c {
		b = r.append(b)
	}
	return b
}

// loadNodes reads nodes.
func (h *History) loadNodes(ctx context.Context, refs []Ref) ([]*children, error) {
	nodes := make([]*children, len(refs))
	return nodes, h.fetch(ctx, refs, func(i int, b []byte) error {
		if len(b) != fanout*refSize {
			return &PackError{&DamageError{h.dir + refs[i].pack.name(), "has an invalid node"}, refs[i].pack.time()}
		}
		nodes[i] = new(children)
		for k := range nodes[i] {
			nodes[i][k] = readRef(b[k*refSize:])
		}
		return nil
	})
}

// Reader reads images, and keeps the nodes that it has seen. Several goroutines can use it.
type Reader struct {
	*History

	mu    sync.Mutex
	nodes map[Ref]*children
}

// NewReader returns a Reader.
func (h *History) NewReader() *Reader { return &Reader{History: h, nodes: map[Ref]*children{}} }

// placed is a Ref, with the first block below it.
type placed struct {
	Ref
	first uint64
}

func refsOf(list []placed) []Ref {
	refs := make([]Ref, len(list))
	for i, p := range list {
		refs[i] = p.Ref
	}
	return refs
}

// visitor is what a walk does. Either function may be nil.
type visitor struct {
	node   func(placed) (enter bool)
	blocks func([]placed) error // in order, and many at a time
}

// walk visits the parts of an image that are not holes, between two blocks.
func (r *Reader) walk(ctx context.Context, img Image, first, end uint64, v visitor) error {
	return r.walkExtents(ctx, img, []history.Extent{{First: first, End: end}}, v)
}

// walkExtents is walk for extents that are in order. Their slots do not matter.
func (r *Reader) walkExtents(ctx context.Context, img Image, list []history.Extent, v visitor) error {
	if len(list) == 0 || img.Root.isHole() || v.node != nil && !v.node(placed{img.Root, 0}) {
		return nil
	}
	wanted := func(first, end uint64) bool {
		i := sort.Search(len(list), func(i int) bool { return list[i].End > first })
		return first < img.Blocks() && i < len(list) && list[i].First < end
	}
	return r.walkNodes(ctx, []placed{{img.Root, 0}}, topLevel, wanted, v)
}

// walkNodes visits what is below some nodes of one level.
func (r *Reader) walkNodes(ctx context.Context, list []placed, level int, wanted func(first, end uint64) bool, v visitor) error {
	nodes, err := r.load(ctx, refsOf(list))
	if err != nil {
		return err
	}
	var below []placed
	for i, node := range nodes {
		for k, ref := range node {
			p := placed{ref, list[i].first + uint64(k)*span(level)}
			if !ref.isHole() && wanted(p.first, p.first+span(level)) && (level == 0 || v.node == nil || v.node(p)) {
				below = append(below, p)
			}
		}
		if level > 0 && len(below) > 0 {
			if err := r.walkNodes(ctx, below, level-1, wanted, v); err != nil {
				return err
			}
			below = nil
		}
	}
	if len(below) == 0 || v.blocks == nil {
		return nil
	}
	return v.blocks(below)
}

var emptyNode children

func (r *Reader) load(ctx context.Context, refs []Ref) ([]*children, error) {
	nodes := make([]*children, len(refs))
	var missing []Ref
	r.mu.Lock()
	if len(r.nodes) > maxCached {
		clear(r.nodes)
	}
	r.nodes[Ref{}] = &emptyNode
	for i, ref := range refs {
		if nodes[i] = r.nodes[ref]; nodes[i] == nil {
			missing = append(missing, ref)
		}
	}
	r.mu.Unlock()
	loaded, err := r.loadNodes(ctx, missing)
	if err != nil {
		return nil, err
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	for i, ref := range refs {
		if nodes[i] == nil {
			nodes[i], r.nodes[ref], loaded = loaded[0], loaded[0], loaded[1:]
		}
	}
	return nodes, nil
}

// Read calls each for the blocks from first to just before end that are not all zeros, in any order. A block may be short,
// and zeros follow it then.
func (r *Reader) Read(ctx context.Context, img Image, first, end uint64, each func(block uint64, data []byte) error) error {
	return r.walk(ctx, img, first, end, visitor{blocks: func(list []placed) error { return r.download(ctx, img, list, each) }})
}

func (r *Reader) download(ctx context.Context, img Image, list []placed, each func(block uint64, data []byte) error) error {
	return r.fetch(ctx, refsOf(list), func(i int, data []byte) error {
		return each(list[i].first, data[:min(uint64(len(data)), img.BlockSize, img.Size-list[i].first*img.BlockSize)])
	})
}

// Data returns how many bytes of an image are in blocks that are not all zeros.
func (r *Reader) Data(ctx context.Context, img Image) (bytes uint64, err error) {
	return r.DataIn(ctx, img, img.Whole())
}

// DataIn is Data for some extents, which are in order.
func (r *Reader) DataIn(ctx context.Context, img Image, wanted []history.Extent) (bytes uint64, err error) {
	err = r.walkExtents(ctx, img, wanted, visitor{blocks: func(list []placed) error {
		bytes += uint64(len(list)) * img.BlockSize
		return nil
	}})
	return min(bytes, img.Size), err
}

// Estimate is Data without reading the lowest nodes, which are over 99 % of the tree. It counts a node's blocks by its compressed
// size, so it is exact where an image is dense, and errs upwards elsewhere unless blocks are repeated.
func (r *Reader) Estimate(ctx context.Context, img Image) (bytes uint64, err error) {
	const leastRef = uint64(len(sum{})) // the bytes of a Ref that don't compress
	list := []Ref{img.Root}
	for level := topLevel; level > 0; level-- {
		nodes, err := r.load(ctx, list)
		if err != nil {
			return 0, err
		}
		list = nil
		for _, node := range nodes {
			list = append(list, slices.DeleteFunc(slices.Clone(node[:]), Ref.isHole)...)
		}
		if uint64(len(list)) > img.Blocks()/span(level)+1 {
			return 0, &PackError{&DamageError{r.dir + img.Root.pack.name(), "has a tree that is larger than its image"}, img.Root.pack.time()}
		}
	}
	for _, ref := range list {
		bytes += min(uint64(ref.length)/leastRef, fanout) * img.BlockSize
	}
	return min(bytes, img.Size), nil
}

var errFound = errors.New("found")

// NextData returns the first block from some block on that is not all zeros, or the number of blocks. It loads the nodes of the
// following blocks too, so it prepares for reading in order.
func (r *Reader) NextData(ctx context.Context, img Image, block uint64) (next uint64, err error) {
	next = img.Blocks()
	err = r.walk(ctx, img, block, next, visitor{blocks: func(list []placed) error { next = list[0].first; return errFound }})
	if errors.Is(err, errFound) {
		return next, nil
	}
	return next, err
}

// Copy writes a whole image in order, with its zeros.
func (r *Reader) Copy(ctx context.Context, to io.Writer, img Image) error {
	const step = 256 // blocks
	for first := uint64(0); first < img.Blocks(); first += step {
		b := make([]byte, min(step*img.BlockSize, img.Size-first*img.BlockSize))
		err := r.Read(ctx, img, first, first+step, func(block uint64, data []byte) error {
			copy(b[(block-first)*img.BlockSize:], data)
			return nil
		})
		if err != nil {
			return err
		}
		if _, err := to.Write(b); err != nil {
			return err
		}
	}
	return nil
}
