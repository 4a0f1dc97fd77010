// SPDX-License-Identifier: Apache-2.0

package filedisk

import (
	"errors"
	"os"

	"golang.org/x/sys/unix"

	"tandem/internal/core/world/checksum"
)

// readableUnit is the least that a drive fails to read.
const readableUnit = 4096

// inspect does an event.DiskInspect. It reads past the page cache where it can, because a cached page
// would hide damage on the drive.
func (f *File) inspect(off, n uint64) (encoded []byte, next uint64, err error) {
	if err := f.check(off, n, false); err != nil {
		return nil, 0, err
	}
	if err := f.arrival.await(Span{off, off + n}); err != nil {
		return nil, 0, err
	}
	data, _, _ := f.NextData(off) // it never fails
	if next = min(data, f.sums.next(off, f.Size())); next >= off+n {
		return nil, next, nil
	}
	from := f.data
	if file, err := os.OpenFile(f.f.Name(), os.O_RDONLY|unix.O_DIRECT|unix.O_NONBLOCK, 0); err == nil {
		defer file.Close()
		id, _ := identify(int(file.Fd()), "", unix.AT_EMPTY_PATH) // the path may lead to another file by now
		if d, err := newDirect(file, &f.edges); err == nil && id == f.id && (off|n)%d.block == 0 {
			from = f.retained.over(d)
		}
	}
	p, encoded := checksum.NewPiece(n)
	f.sums.load(p.Sums, off)
	if _, err = from.ReadAt(p.Data, int64(off)); unreadable(err) {
		err = readAround(from, p, off)
	}
	return encoded, off + n, errors.Join(err, f.checkKept())
}

// readAround reads a piece in small parts, and notes those that the drive can't read.
func readAround(from accessor, p checksum.Piece, off uint64) error {
	for at := 0; at < len(p.Data); at += readableUnit {
		end := min(at+readableUnit, len(p.Data))
		_, err := from.ReadAt(p.Data[at:end], int64(off)+int64(at))
		if err != nil && !unreadable(err) {
			return err
		}
		for i := at; err != nil && i < end; i += checksum.Sector {
			p.SetUnreadable(i / checksum.Sector)
		}
	}
	return nil
}

// seal does an event.DiskSeal.
func (f *File) seal(list checksum.Sums, off uint64) error {
	n := uint64(list.Len()) * checksum.Sector
	if err := f.check(off, n, true); err != nil {
		return err
	}
	return f.sums.merge(list, off)
}
