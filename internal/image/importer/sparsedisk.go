// SPDX-License-Identifier: Apache-2.0

package importer

import (
	"cmp"
	"fmt"
	"io"
	"os"

	"tandem/internal/base/sparse"
	"tandem/internal/image"
	"tandem/internal/image/qcow2"
)

func checkDiskSize(size int64) error {
	if size == 0 || size%512 != 0 || size > qcow2.MaxSize {
		return fmt.Errorf("its size of %d bytes is not valid for a disk (a multiple of 512, at most %s): give a raw disk or qcow2 file", size, image.Bytes(qcow2.MaxSize))
	}
	return nil
}

// skipHole returns the first offset from off on at which a disk may have data, or its size. Without it, a
// large empty disk would take hours to copy.
func skipHole(d disk, off int64) (int64, error) {
	if holes, ok := d.(interface{ NextData(int64) (int64, error) }); ok {
		return holes.NextData(off)
	}
	return off, nil
}

// rawDisk is a file or a device that holds a disk byte for byte.
type rawDisk struct {
	*io.SectionReader
	file *os.File
}

func newRawDisk(f *os.File, size int64) rawDisk { return rawDisk{io.NewSectionReader(f, 0, size), f} }

// openRaw takes a file for a raw disk whatever its first bytes are, because its guest may have written any format's header.
func openRaw(f *os.File) (storedDisk, error) {
	size, err := f.Seek(0, io.SeekEnd)
	return storedRaw(newRawDisk(f, size), ""), cmp.Or(err, checkDiskSize(size))
}

func (d rawDisk) NextData(off int64) (int64, error) {
	return int64(sparse.Start(d.file, uint64(off), uint64(d.Size()))), nil
}

// blankDisk is a disk of this many zeros.
type blankDisk int64

func (d blankDisk) Size() int64                   { return int64(d) }
func (d blankDisk) NextData(int64) (int64, error) { return int64(d), nil }

func (d blankDisk) ReadAt(b []byte, off int64) (int, error) {
	n := int(max(0, min(int64(len(b)), int64(d)-off)))
	if clear(b[:n]); n < len(b) {
		return n, io.EOF
	}
	return n, nil
}
