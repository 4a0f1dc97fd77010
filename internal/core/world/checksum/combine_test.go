// SPDX-License-Identifier: Apache-2.0

package checksum

import "testing"

// One CRC over a piece agrees with its sectors' checksums, and notices a change in any sector.
func TestMatchesAsWhole(t *testing.T) {
	data := make([]byte, 9*Sector)
	for i := range data {
		data[i] = byte(i * i >> 3)
	}
	p := Piece{Compute(data), data}
	for i := range p.Sums.Len() {
		if !p.matchesAsWhole() {
			t.Fatal("a sound piece does not match")
		}
		data[i*Sector+i] ^= 1
		if p.matchesAsWhole() || p.FirstDamaged() != i {
			t.Errorf("damage in sector %d is not found", i)
		}
		data[i*Sector+i] ^= 1
	}
}

// BenchmarkCheck compares the two ways to check a MiB.
func BenchmarkCheck(b *testing.B) {
	data := make([]byte, 1<<20)
	p := Piece{Compute(data), data}
	b.Run("by sector", func(b *testing.B) {
		for b.Loop() {
			for i := range p.Sums.Len() {
				p.Damaged(i)
			}
		}
	})
	b.Run("as a whole", func(b *testing.B) {
		for b.Loop() {
			p.matchesAsWhole()
		}
	})
}
