// SPDX-License-Identifier: Apache-2.0

package image

import (
	"bytes"
	"crypto/sha256"
	"encoding/binary"
	"fmt"
	"hash"
	"io"
	"os"

	"tandem/internal/base/sparse"
)

// An image's disk travels between hosts as a stream of extents in ascending order. What lies
// between them is zero. Numbers are big-endian.
//
//	offset uint64 · length uint32 · data · SHA-256 of all offsets, lengths and data so far
//
// The receiver checks each extent before it uses it. An extent without data shows that the sender
// is still reading zeros. The stream ends with such an extent at the size of the disk.
const (
	extentHeader = 12
	maxExtent    = 256 << 10
	maxSilence   = 64 << 20 // bytes of zeros that the sender reads between two extents
)

// SendDisk writes the stream of a disk of a size, from the offset from on.
func SendDisk(w io.Writer, disk *os.File, from, size uint64) error {
	sum := sha256.New()
	send := func(off uint64, data []byte) error {
		head := binary.BigEndian.AppendUint32(binary.BigEndian.AppendUint64(nil, off), uint32(len(data)))
		sum.Write(head)
		sum.Write(data)
		for _, part := range [][]byte{head, data, sum.Sum(nil)} {
			if _, err := w.Write(part); err != nil {
				return err
			}
		}
		return nil
	}
	block, zeros := make([]byte, maxExtent), make([]byte, maxExtent)
	silent := 0
	for off := sparse.Start(disk, from, size); off < size; {
		b := block[:min(maxExtent, size-off)]
		if _, err := disk.ReadAt(b, int64(off)); err != nil {
			return err
		}
		data := b
		if bytes.Equal(b, zeros[:len(b)]) {
			data, silent = nil, silent+len(b)
		}
		if data != nil || silent >= maxSilence {
			if err := send(off, data); err != nil {
				return err
			}
			silent = 0
		}
		off = sparse.Start(disk, off+uint64(len(b)), size)
	}
	return send(size, nil)
}

// DiskReceiver reads a disk from its stream, front to back.
type DiskReceiver struct {
	r    io.Reader
	size uint64
	sum  hash.Hash
	buf  []byte
	at   uint64 // offset of data, which is what is left of the current extent
	data []byte
}

// ReceiveDisk returns a receiver for the stream of a disk of a size.
func ReceiveDisk(r io.Reader, size uint64) *DiskReceiver {
	return &DiskReceiver{r: r, size: size, sum: sha256.New(), buf: make([]byte, maxExtent+sha256.Size)}
}

// advance returns the first offset from off on that has data, or the size of the disk. What lies
// before off can't be read any more.
func (d *DiskReceiver) advance(off uint64) (uint64, error) {
	for d.at < d.size && (len(d.data) == 0 || d.at+uint64(len(d.data)) <= off) {
		if err := d.receive(); err != nil {
			return 0, err
		}
	}
	return max(off, d.at), nil
}

// ReadAt fills b from the offset off on. Offsets must not go backwards.
func (d *DiskReceiver) ReadAt(b []byte, off uint64) error {
	if off > d.size || uint64(len(b)) > d.size-off {
		return fmt.Errorf("bytes %d to %d are out of range for a disk of %d bytes", off, off+uint64(len(b)), d.size)
	}
	for len(b) > 0 {
		next, err := d.advance(off)
		if err != nil {
			return err
		}
		n := int(min(next-off, uint64(len(b))))
		if n > 0 {
			clear(b[:n])
		} else {
			n = copy(b, d.data[off-d.at:])
		}
		b, off = b[n:], off+uint64(n)
	}
	return nil
}

// receive reads and checks the next extent.
func (d *DiskReceiver) receive() error {
	var head [extentHeader]byte
	if _, err := io.ReadFull(d.r, head[:]); err != nil {
		return fmt.Errorf("the transfer was interrupted: %w", err)
	}
	off, n := binary.BigEndian.Uint64(head[:]), uint64(binary.BigEndian.Uint32(head[8:]))
	if n > maxExtent || off < d.at+uint64(len(d.data)) || off > d.size || n > d.size-off {
		return fmt.Errorf("the transfer is damaged: %d bytes at offset %d are out of place", n, off)
	}
	d.at, d.data = d.at+uint64(len(d.data)), nil // buf is about to be overwritten
	b := d.buf[:n+sha256.Size]
	if _, err := io.ReadFull(d.r, b); err != nil {
		return fmt.Errorf("the transfer was interrupted: %w", err)
	}
	d.sum.Write(head[:])
	d.sum.Write(b[:n])
	if !bytes.Equal(d.sum.Sum(nil), b[n:]) {
		return fmt.Errorf("the transfer is damaged: the hash at offset %d does not match", off)
	}
	d.at, d.data = off, b[:n]
	return nil
}

// DataRanges returns the start and end of each part of a disk that is not a hole, rounded to whole
// MiB. If there are more than limit, the last one reaches to the end of the disk.
func DataRanges(disk *os.File, size uint64, limit int) (ranges [][2]uint64) {
	const unit = 1 << 20
	for start, end := sparse.Next(disk, 0, size); start < size; start, end = sparse.Next(disk, end, size) {
		if end = min(size, (end+unit-1)/unit*unit); len(ranges) >= limit-1 {
			end = size
		}
		ranges = append(ranges, [2]uint64{start / unit * unit, end})
	}
	return ranges
}
