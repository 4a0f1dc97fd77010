// SPDX-License-Identifier: Apache-2.0

package filedisk

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"os"

	"golang.org/x/sys/unix"

	"tandem/internal/core/world/checksum"
)

// Idle verifies a Tracked disk that no VM has open. It locks the disk only for the moment in which it changes something, so a VM
// can start at any time. All its methods then fail with ErrChanging.
type Idle struct {
	file     *File
	modified int64
	known    damagedPieces
	missing  map[uint64]checksum.Sums // by offset
}

// ErrUnclosed says that a disk's checksums can't be used before it has been opened as a Tracked disk, and closed.
var ErrUnclosed = errors.New("the disk is in use, or was not closed in order")

// untrusted are the flags for opening a file that a process with fewer rights has made.
const untrusted = unix.O_NOFOLLOW | unix.O_NONBLOCK

// OpenIdle opens one copy of a replicated disk.
func OpenIdle(path string) (*Idle, error) {
	file, err := os.OpenFile(path, os.O_RDONLY|untrusted, 0)
	if err != nil {
		return nil, err
	}
	d := &Idle{file: &File{f: file, data: file, readOnly: true, block: SectorSize}}
	d.file.id, _ = identify(int(file.Fd()), "", unix.AT_EMPTY_PATH) // without statx, atPath counts links
	if err = d.file.measure(); err == nil {
		_, d.modified, err = d.file.stamp()
	}
	if err == nil {
		if d.file.sums = NewChecker(file, d.Size()).sums; d.file.sums == nil {
			err = ErrUnclosed
		}
	}
	if err != nil {
		return nil, errors.Join(fmt.Errorf("disk %s: %w", path, err), d.Close())
	}
	return d, nil
}

// Size is the number of bytes.
func (d *Idle) Size() uint64 { return d.file.Size() }

// Close releases the files.
func (d *Idle) Close() error { return d.file.Close() }

func (d *Idle) checkUnchanged() error {
	_, modified, err := d.file.stamp()
	again := NewChecker(d.file.f, d.Size())
	defer again.Close()
	if err == nil && (modified != d.modified || again.sums == nil || !d.file.atPath()) {
		return ErrChanging
	}
	return err
}

// Recall takes the findings of an earlier verification, for the case that the disk has lost its checksums since.
func (d *Idle) Recall(known []Finding) { d.known = piecesOf(known, d.Size()) }

// Scan verifies the piece at an offset.
func (d *Idle) Scan(off uint64) (Scanned, error) {
	s, err := d.file.scan(off, d.known[off])
	s.Next = d.known.next(s)
	return s, cmp.Or(d.checkUnchanged(), err)
}

// Accept remembers the checksums that a piece lacks for Seal, and reports whether it has taken all. It leaves out each sector for which
// isRight is false, because a checksum of damaged data would contradict the other copies' checksums, and nothing could decide between them.
func (d *Idle) Accept(s Scanned, isRight func(at int, sector []byte) bool) (all bool) {
	list, all := checksum.Blank(s.Read), true
	for i := range s.missing.Len() {
		switch at := i * checksum.Sector; {
		case s.missing.At(i) == checksum.Unknown:
		case s.piece.Damaged(i), isRight(at, s.piece.Data[at:][:checksum.Sector]):
			list.Set(i, s.missing.At(i))
			d.missing = with(d.missing, s.Offset, list)
		default:
			all = false
		}
	}
	return all
}

// Unsealed returns the number of pieces that wait for Seal.
func (d *Idle) Unsealed() int { return len(d.missing) }

// Seal stores the checksums that Accept has taken.
func (d *Idle) Seal() error {
	return d.amend(SumsSuffix, func(f *os.File) error {
		for off, list := range d.missing {
			stored := make(checksum.Sums, len(list))
			d.file.sums.load(stored, off)
			stored.Merge(list)
			if _, err := f.WriteAt(stored, sumsPlace(off)); err != nil {
				return err
			}
		}
		clear(d.missing)
		return nil
	})
}

// Repair rewrites those damaged sectors of a piece for which the same piece of another copy matches the checksum, so that copy may be
// stale or damaged too. The disk keeps its time of modification, because it holds what it held then.
func (d *Idle) Repair(s Scanned, other []byte) error {
	if len(other) != len(s.piece.Data) {
		return fmt.Errorf("the other copy has %d bytes there instead of %d", len(other), len(s.piece.Data))
	}
	offered := checksum.Piece{Sums: checksum.Blank(s.Read), Data: other}
	d.file.sums.load(offered.Sums, s.Offset)
	for i, expected := range d.known[s.Offset].remaining(s.piece.Data, s.Offset) {
		offered.Sums.Set(i, cmp.Or(offered.Sums.At(i), expected))
	}
	return d.amend("", func(f *os.File) (err error) {
		for at := 0; at < len(other) && err == nil; at += readableUnit {
			if unit := repairUnit(s.piece, offered, at, min(at+readableUnit, len(other))); unit != nil {
				_, err = f.WriteAt(unit, int64(s.Offset)+int64(at))
			}
		}
		times := []unix.Timespec{{Nsec: unix.UTIME_OMIT}, unix.NsecToTimespec(d.modified)}
		return errors.Join(err, unix.UtimesNanoAt(unix.AT_FDCWD, f.Name(), times, unix.AT_SYMLINK_NOFOLLOW))
	})
}

// repairUnit returns what to write instead of some bytes of a piece, or nil. A drive can't write a part of a block that it can't read.
func repairUnit(ours, offered checksum.Piece, start, end int) []byte {
	unit, changed := bytes.Clone(ours.Data[start:end]), false
	for at := start; at < end; at += checksum.Sector {
		switch i := at / checksum.Sector; {
		case !ours.Damaged(i):
		case offered.Sums.At(i) != checksum.Unknown && !offered.Damaged(i):
			copy(unit[at-start:], offered.Data[at:at+checksum.Sector])
			changed = true
		case ours.Sums.At(i) == checksum.Unreadable: // no checksum would show that its zeros are wrong
			return nil
		}
	}
	if !changed {
		return nil
	}
	return unit
}

// amend changes one of the disk's files. The shared lock keeps writers out, and admits those who copy the disk.
func (d *Idle) amend(suffix string, change func(*os.File) error) error {
	if err := d.file.lock(); errors.Is(err, ErrInUse) {
		return ErrChanging
	} else if err != nil {
		return err
	}
	defer func() { _ = unix.Flock(int(d.file.f.Fd()), unix.LOCK_UN) }() // Close releases it too
	if err := d.checkUnchanged(); err != nil {
		return err
	}
	f, err := os.OpenFile(d.file.f.Name()+suffix, os.O_WRONLY|untrusted, 0)
	if err != nil {
		return err
	}
	return errors.Join(change(f), f.Sync(), f.Close())
}
