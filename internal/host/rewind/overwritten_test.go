// SPDX-License-Identifier: Apache-2.0

package rewind

import (
	"bytes"
	"math/rand/v2"
	"testing"

	"tandem/internal/core/history"
)

// A base that comes after the writes gives the same disk as one that came before them.
func TestBaseAfterWrites(t *testing.T) {
	const size = 3*regionSize + 700
	random, newer := rand.New(rand.NewPCG(1, 2)), overwritten{}
	base := bytes.Repeat([]byte("base"), size/4)
	want, got := bytes.Clone(base), make([]byte, size)
	for i := range 200 {
		length := sectorSize * (1 + random.Uint64N(40))
		offset := random.Uint64N(size-length) / sectorSize * sectorSize
		if i == 0 {
			offset = regionSize - sectorSize
		}
		data := bytes.Repeat([]byte{byte(i)}, int(length))
		copy(want[offset:], data)
		if copy(got[offset:], data); !newer.add(offset, length) {
			t.Fatalf("%d bytes at %d are refused", length, offset)
		}
	}
	if newer.add(1, sectorSize) || newer.add(0, 1) || newer.add(0, 1<<50) {
		t.Error("a part of a sector is noted, or a range without a bound")
	}
	for at := uint64(0); at < size; at += history.BlockSize {
		must(0, newer.writeAround(base[at:min(at+history.BlockSize, size)], at, func(b []byte, at int64) (int, error) { return copy(got[at:], b), nil }))
	}
	if !bytes.Equal(got, want) {
		t.Error("the disks differ")
	}
}
