// SPDX-License-Identifier: Apache-2.0

package filedisk

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"

	"golang.org/x/sys/unix"

	"tandem/internal/base/atomicfile"
)

// ArrivedSuffix ends the name of the file that lists what an arriving disk has got so far. The disk is complete without that file.
//
// The file consists of records. The first one has the span that the origin has to provide, and each other one a span that
// no longer needs to be fetched. A record is appended only after the span's data is durable, so each is true by itself, and a
// crash may lose any of those that were not synced. No record crosses a sector, so it is either whole or zeros.
const ArrivedSuffix = ".arrived"

const (
	recordMagic = "tandem span1"
	recordSize  = 32 // the magic, Start, End, and the CRC-32 of those
)

// ErrArriving is the error for opening an arriving disk without its origin. Its missing parts would read as zeros.
var ErrArriving = errors.New("a part of it is still only in the archive: start its VM, and try again when tandem info shows that the disks have arrived")

// IsArriving reports whether the disk at a path may lack some of its data.
func IsArriving(path string) bool {
	_, err := os.Lstat(path + ArrivedSuffix)
	return err == nil || errors.Is(err, unix.EIO)
}

// Arrival describes a new disk that has only a part of its data.
type Arrival struct {
	Size    uint64 // the origin has the bytes up to here
	Present []Span // the disk has these
	Base    uint64 // the name of the archive's base that is the origin (since.go)
	Changed []Span // the disk differs from that base only in these
}

// Await makes the disk an arriving one. It comes after the last write, and before Close.
func (t Tracked) Await(a Arrival) error {
	t.intents.mu.Lock()
	t.intents.since = since{base: a.Base, needed: true}
	for _, s := range a.Changed {
		t.intents.since.add(s.Start, s.length())
	}
	t.intents.mu.Unlock()
	return atomicfile.Write(t.path+ArrivedSuffix, 0o600, encodeSpans(Span{0, a.Size}), encodeSpans(a.Present...))
}

func encodeSpans(list ...Span) (b []byte) {
	for _, s := range list {
		b = binary.LittleEndian.AppendUint64(binary.LittleEndian.AppendUint64(append(b, recordMagic...), s.Start), s.End)
		b = binary.LittleEndian.AppendUint32(b, crc32.ChecksumIEEE(b[len(b)-recordSize+crc32.Size:]))
	}
	return b
}

// arrivedList is that file.
type arrivedList struct {
	file *os.File
	end  int64
}

// openArrived opens the list of a disk, and returns the size of the origin and what is missing.
func openArrived(path string) (l *arrivedList, size uint64, missing spans, err error) {
	file, err := os.OpenFile(path+ArrivedSuffix, os.O_RDWR, 0)
	if err != nil {
		return nil, 0, nil, err
	}
	err = file.Sync() // an earlier process may have left records in the page cache, and we rely on them from now on
	b, unread := io.ReadAll(file)
	b = b[:len(b)/recordSize*recordSize] // a full drive may have cut the last one
	list, damage := decodeSpans(b)
	if err = cmp.Or(err, unread, damage); err != nil {
		return nil, 0, nil, errors.Join(fmt.Errorf("%s: %w", file.Name(), err), file.Close())
	}
	missing = spans{list[0]}
	slices.SortFunc(list[1:], func(a, b Span) int { return cmp.Compare(a.Start, b.Start) }) // so each removal is at the end
	for _, s := range list[1:] {
		missing.remove(s)
	}
	return &arrivedList{file, int64(len(b))}, list[0].End, missing, nil
}

// decodeSpans refuses a damaged record, because without it the origin's data could replace a write.
func decodeSpans(b []byte) (list []Span, err error) {
	damaged := errors.New("the file is damaged, so it is unknown which blocks the disk lacks: restore the VM again")
	for record := range slices.Chunk(b, recordSize) {
		numbers := record[len(recordMagic):]
		switch s := (Span{binary.LittleEndian.Uint64(numbers), binary.LittleEndian.Uint64(numbers[8:])}); {
		case bytes.Equal(record, encodeSpans(s)):
			list = append(list, s)
		case len(list) == 0 || !IsZero(record):
			return nil, damaged
		}
	}
	if len(list) == 0 {
		return nil, damaged
	}
	return list, nil
}

// add makes some spans durable. After a failure, the next call writes to the same place.
func (l *arrivedList) add(list []Span) error {
	n, err := l.file.WriteAt(encodeSpans(list...), l.end)
	if err == nil {
		err = retry(func() error { return unix.Fdatasync(int(l.file.Fd())) })
	}
	if err == nil {
		l.end += int64(n)
	}
	return err
}

func (l *arrivedList) remove() error {
	if err := os.Remove(l.file.Name()); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return atomicfile.SyncDir(filepath.Dir(l.file.Name()))
}
