// SPDX-License-Identifier: Apache-2.0

package guestfiles

import (
	"bytes"
	"cmp"
	"io"
)

// Each read of a disk is a download. Small ones get a whole piece, because inodes and small files lie together.
const (
	pieceSize = 256 << 10
	maxAhead  = 15
	maxPieces = 256 // in each generation of the cache
)

// blockCache keeps the pieces of some disks that were used last, and the first error of a disk.
type blockCache struct {
	recent, older map[piece][]byte
	err           error
}

type piece struct {
	disk   *io.SectionReader
	offset int64
}

func newBlockCache() *blockCache { return &blockCache{recent: map[piece][]byte{}} }

func (c *blockCache) inFrontOf(disks []*io.SectionReader) (cached []*io.SectionReader) {
	for _, d := range disks {
		cached = append(cached, io.NewSectionReader(cachedDisk{c, d}, 0, d.Size()))
	}
	return cached
}

func (c *blockCache) get(p piece) ([]byte, error) {
	if data := c.recent[p]; data != nil {
		return data, nil
	}
	if data := c.older[p]; data != nil {
		c.put(p, data)
		return data, nil
	}
	all := make([]byte, min((1+c.runBefore(p))*pieceSize, p.disk.Size()-p.offset))
	if err := c.read(p.disk, all, p.offset); err != nil {
		return nil, err
	}
	for at := 0; at < len(all); at += pieceSize {
		c.put(piece{p.disk, p.offset + int64(at)}, bytes.Clone(all[at:min(at+pieceSize, len(all))]))
	}
	return all[:min(pieceSize, len(all))], nil
}

// runBefore returns how many pieces to read ahead: half as many as were just read in a row.
func (c *blockCache) runBefore(p piece) int64 {
	run := int64(0)
	for run < 2*maxAhead && c.recent[piece{p.disk, p.offset - (run+1)*pieceSize}] != nil {
		run++
	}
	return run / 2
}

func (c *blockCache) put(p piece, data []byte) {
	if len(c.recent) >= maxPieces {
		c.recent, c.older = map[piece][]byte{}, c.recent
	}
	c.recent[p] = data
}

func (c *blockCache) read(disk io.ReaderAt, b []byte, at int64) error {
	if n, err := disk.ReadAt(b, at); n < len(b) {
		c.err = cmp.Or(c.err, err)
	}
	return c.err
}

type cachedDisk struct {
	cache *blockCache
	disk  *io.SectionReader
}

// ReadAt is only called for ranges within the disk.
func (d cachedDisk) ReadAt(b []byte, at int64) (n int, err error) {
	if len(b) >= 2*pieceSize {
		return len(b), d.cache.read(d.disk, b, at)
	}
	for n < len(b) {
		skip := (at + int64(n)) % pieceSize
		data, err := d.cache.get(piece{d.disk, at + int64(n) - skip})
		if err != nil {
			return n, err
		}
		n += copy(b[n:], data[skip:])
	}
	return n, nil
}
