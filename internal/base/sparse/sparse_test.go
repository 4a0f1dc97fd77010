// SPDX-License-Identifier: Apache-2.0

package sparse

import (
	"errors"
	"io"
	"maps"
	"testing"

	"golang.org/x/sys/unix"
)

// noHoles is a file system that cannot report holes.
type noHoles struct{}

func (noHoles) Seek(int64, int) (int64, error) { return 0, errors.ErrUnsupported }

// The ranges cover all data up to the size, and no hole that the file system reports.
func TestRanges(t *testing.T) {
	const part = 4 << 20
	fd, err := unix.MemfdCreate("sparse", unix.MFD_CLOEXEC)
	if err != nil {
		t.Fatal(err)
	}
	defer unix.Close(fd)
	for _, at := range []int64{part, 3 * part} {
		if _, err := unix.Pwrite(fd, make([]byte, part), at); err != nil {
			t.Fatal(err)
		}
	}
	for _, c := range []struct {
		name string
		file io.Seeker
		size uint64
		want map[uint64]uint64
	}{
		{"a hole at the end", Descriptor(fd), 5 * part, map[uint64]uint64{part: 2 * part, 3 * part: 4 * part}},
		{"cut off in the data", Descriptor(fd), part + 100, map[uint64]uint64{part: part + 100}},
		{"only a hole", Descriptor(fd), 100, nil},
		{"no reports", noHoles{}, part, map[uint64]uint64{0: part}},
	} {
		if got := maps.Collect(Ranges(c.file, c.size)); !maps.Equal(got, c.want) {
			t.Errorf("%s: %v", c.name, got)
		}
	}
}
