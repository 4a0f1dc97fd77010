// SPDX-License-Identifier: Apache-2.0

package archive

import (
	"cmp"
	"context"
	"slices"
)

// maxChecked is how many nodes a checker remembers.
const maxChecked = 1 << 20

// checker reads the trees of bases, to find the packs that they need and whether those exist. It goes on after damage.
type checker struct {
	*History
	packs   map[packID]stored // that are listed
	used    map[packID]Ref    // with the last blob that is needed of each
	checked map[levelled]error
}

// levelled is a node at a level. A forged tree may use a real node at another level, which says nothing about the real tree.
type levelled struct {
	Ref
	level int
}

// newChecker lists the packs, so it can judge only the bases that were listed before.
func (h *History) newChecker(ctx context.Context) (*checker, error) {
	c := &checker{History: h, used: map[packID]Ref{}, checked: map[levelled]error{}}
	return c, c.listPacks(ctx)
}

func (c *checker) listPacks(ctx context.Context) error {
	c.packs = map[packID]stored{}
	return c.bucket.List(ctx, c.dir+packsDir, "", func(o Object) bool {
		if id, ok := parsePackID(o.Name); ok && id.name() == packsDir+o.Name {
			c.packs[id] = o.stored()
		}
		return true
	})
}

// checkObject checks the base or the partial base with a name.
func (c *checker) checkObject(ctx context.Context, name string) error {
	b, err := c.readBase(ctx, name)
	if err != nil {
		return err
	}
	return c.check(ctx, b)
}

func (c *checker) check(ctx context.Context, b *Base) error {
	if len(c.checked) > maxChecked {
		clear(c.checked)
	}
	return c.checkBlobs(ctx, b.roots(), topLevel)
}

func (b *Base) roots() (refs []Ref) {
	for _, img := range b.Images {
		refs = append(refs, img.Root)
	}
	return slices.DeleteFunc(refs, Ref.isHole)
}

// checkBlobs checks nodes of a level with all that is below them, or blocks at level -1.
func (c *checker) checkBlobs(ctx context.Context, refs []Ref, level int) (damage error) {
	var fresh []Ref
	for _, r := range refs {
		if r.isHole() {
			continue
		}
		if r.end() > c.used[r.pack].end() {
			c.used[r.pack] = r
		}
		if _, done := c.checked[levelled{r, level}]; level < 0 {
			damage = cmp.Or(damage, c.lacks(r))
		} else if !done && !slices.Contains(fresh, r) {
			fresh = append(fresh, r)
		}
	}
	if err := c.enter(ctx, fresh, level); err != nil {
		return err
	}
	for _, r := range refs {
		damage = cmp.Or(damage, c.checked[levelled{r, level}])
	}
	return damage
}

// enter finds the verdicts on some nodes. It fails only if the bucket can't be read.
func (c *checker) enter(ctx context.Context, refs []Ref, level int) error {
	nodes, failure := c.loadNodes(ctx, refs)
	for i, r := range refs {
		err := failure
		if nodes[i] != nil {
			err = c.checkBlobs(ctx, nodes[i][:], level-1)
		} else if IsDamage(failure) && len(refs) > 1 { // it may be another one's
			err = c.checkBlobs(ctx, refs[i:i+1], level)
		}
		if err != nil && !IsDamage(err) {
			return err
		}
		c.checked[levelled{r, level}] = err
	}
	return nil
}

// lacks returns the damage that the listing shows for a blob.
func (c *checker) lacks(r Ref) error {
	switch pack, listed := c.packs[r.pack]; {
	case !listed:
		return &PackError{asDamage(c.dir+r.pack.name(), ErrMissing), r.pack.time()}
	case pack.size < r.end():
		return &PackError{asDamage(c.dir+r.pack.name(), ErrSize), r.pack.time()}
	}
	return nil
}

// untouched returns a base if all its packs exist, and none was uploaded after it.
func (h *History) untouched(ctx context.Context, name BaseName) (*Base, error) {
	c, err := h.newChecker(ctx)
	if err == nil {
		err = c.checkObject(ctx, basesDir+name.name())
	}
	if err != nil {
		return nil, err
	}
	for id := range c.used {
		if c.packs[id].uploaded > name.uploaded {
			return nil, &DamageError{h.dir + id.name(), "is newer than its base"}
		}
	}
	return h.Base(ctx, name)
}
