// SPDX-License-Identifier: Apache-2.0

package ext4

import "slices"

// Fork returns a copy of the file system, and the device that it is on. The copy shares the files' contents, and all that is written to it
// goes to scratch, at the same offsets. It is valid until fs changes.
func (fs *FS) Fork(scratch Device) (*FS, Device) {
	fork := *fs
	fork.dev = &copyOnWrite{fs.dev, scratch, map[int64]bool{}}
	fork.blocks.words = slices.Clone(fs.blocks.words)
	fork.root = fs.root.clone(map[*node]*node{})
	return &fork, fork.dev
}

func (n *node) clone(done map[*node]*node) *node {
	if done[n] != nil {
		return done[n]
	}
	c := new(*n)
	done[n] = c
	if n.kind == Dir {
		c.parent, c.names, c.children = done[n.parent], slices.Clone(n.names), map[string]*node{}
		for name, child := range n.children {
			c.children[name] = child.clone(done)
		}
	}
	return c
}

type copyOnWrite struct {
	base, scratch Device
	copied        map[int64]bool // by block
}

func (c *copyOnWrite) ReadAt(b []byte, at int64) (int, error) {
	return byBlock(b, at, func(b []byte, at int64) (int, error) {
		if c.copied[at/blockSize] {
			return c.scratch.ReadAt(b, at)
		}
		return c.base.ReadAt(b, at)
	})
}

func (c *copyOnWrite) WriteAt(b []byte, at int64) (int, error) {
	block := make([]byte, blockSize)
	return byBlock(b, at, func(b []byte, at int64) (int, error) {
		start := at &^ (blockSize - 1)
		if _, err := c.ReadAt(block, start); err != nil {
			return 0, err
		}
		copy(block[at-start:], b)
		c.copied[at/blockSize] = true
		_, err := c.scratch.WriteAt(block, start)
		return len(b), err
	})
}

// byBlock splits a transfer at the ends of blocks.
func byBlock(b []byte, at int64, transfer func([]byte, int64) (int, error)) (done int, err error) {
	for done < len(b) && err == nil {
		var n int
		n, err = transfer(b[done:min(len(b), done+blockSize-int(at%blockSize))], at)
		done, at = done+n, at+int64(n)
	}
	return done, err
}
