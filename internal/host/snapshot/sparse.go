// SPDX-License-Identifier: Apache-2.0

package snapshot

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"os"
	"path/filepath"

	"tandem/client"
	"tandem/internal/host/nbd"
	"tandem/internal/services/filedisk"
)

const (
	copyBlock = 1 << 20 // bytes that are read at once
	pageSize  = 4096    // the smallest run of zeros that is left out when writing

	// maxExtents bounds the memory for the map of a disk. The rest of the disk counts as data.
	maxExtents = 1 << 20
)

// sparseSource is a Source that knows its holes, as filedisk.File.NextData describes.
type sparseSource interface {
	NextData(off uint64) (start, end uint64, err error)
}

// extent is a range of bytes of a disk, without its end.
type extent struct{ start, end uint64 }

// extents are the parts of a disk that may hold data, in order. Each begins at a multiple of copyBlock.
type extents []extent

// dataOf maps a disk. All of a disk that cannot report its holes counts as data.
func dataOf(from Source) (list extents, err error) {
	size := from.Size()
	if remote, ok := from.(*Remote); ok {
		holes, err := remote.Holes(remote.ctx)
		if err != nil { // Not every NBD server has block status. Any other failure shows when the disk is read.
			return extents{{0, size}}, nil
		}
		defer holes.Close()
		return walk(holes, size)
	}
	if holes, ok := from.(sparseSource); ok {
		return walk(holes, size)
	}
	return extents{{0, size}}, nil
}

// DataAt calls each for the ranges of bytes that may hold data, of a disk that a VM is using. The address is that of
// a store's disk, or the path of a file. Any other disk counts as all data.
func DataAt(ctx context.Context, address string, each func(start, end uint64)) error {
	var from Source
	var err error
	switch {
	case nbd.IsURL(address):
		from, err = Look(ctx, address)
	case filepath.IsAbs(address):
		from, err = openPlain(address, nil)
	default:
		each(0, maxDiskSize)
		return nil
	}
	if err != nil {
		return err
	}
	defer from.Close()
	list, err := dataOf(from)
	for _, e := range list {
		each(e.start, e.end)
	}
	return err
}

func walk(holes sparseSource, size uint64) (list extents, err error) {
	for off := uint64(0); off < size; {
		start, end, err := holes.NextData(off)
		if err != nil {
			return nil, fmt.Errorf("find the holes of the disk: %w", err)
		}
		if start >= size {
			break
		}
		if len(list) >= maxExtents {
			end = size
		}
		start, off = start/copyBlock*copyBlock, min(size, (end+copyBlock-1)/copyBlock*copyBlock)
		if last := len(list) - 1; last >= 0 && list[last].end == start {
			list[last].end = off
		} else {
			list = append(list, extent{start, off})
		}
	}
	return list, nil
}

func (list extents) bytes() (n uint64) {
	for _, e := range list {
		n += e.end - e.start
	}
	return n
}

// blocks yields the offset and length of each block to read.
func (list extents) blocks() iter.Seq2[uint64, uint64] {
	return func(yield func(uint64, uint64) bool) {
		for _, e := range list {
			for off := e.start; off < e.end; off += copyBlock {
				if !yield(off, min(copyBlock, e.end-off)) {
					return
				}
			}
		}
	}
}

// runs yields each run of pages of b that are not all zeros, with its offset in b.
func runs(b []byte) iter.Seq2[uint64, []byte] { return runsOf(b, false) }

// runsOf yields the runs of pages that are all zeros, or else those of the other pages.
func runsOf(b []byte, zeros bool) iter.Seq2[uint64, []byte] {
	wanted := func(at int) bool { return filedisk.IsZero(b[at:min(at+pageSize, len(b))]) == zeros }
	return func(yield func(uint64, []byte) bool) {
		for at := 0; at < len(b); at += pageSize {
			start := at
			for at < len(b) && wanted(at) {
				at += pageSize
			}
			if at > start && !yield(uint64(start), b[start:min(at, len(b))]) {
				return
			}
		}
	}
}

// copyDisk copies a disk to a new sparse file. It neither reads holes nor writes zeros.
func copyDisk(ctx context.Context, to *os.File, from Source, progress *meter, sum *summer) error {
	if err := to.Truncate(int64(from.Size())); err != nil {
		return err
	}
	data, err := dataOf(from)
	if err != nil {
		return err
	}
	progress.add(client.Progress{Total: data.bytes()})
	b := make([]byte, copyBlock)
	for off, length := range data.blocks() {
		if err := errors.Join(ctx.Err(), checkWrite(to, length)); err != nil {
			return err
		}
		if err := from.ReadAt(b[:length], off); err != nil {
			return err
		}
		for at, run := range runs(b[:length]) {
			if _, err := to.WriteAt(run, int64(off+at)); err != nil {
				return err
			}
		}
		sum.add(b[:length], off)
		progress.add(client.Progress{Done: length})
	}
	sum.add(nil, from.Size())
	return errors.Join(to.Sync(), filedisk.KeepRaw(to.Name()))
}
