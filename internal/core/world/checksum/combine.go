// SPDX-License-Identifier: Apache-2.0

package checksum

import "hash/crc32"

// One CRC over many sectors is faster than one for each. A CRC is linear, so the expected value follows from the sectors' checksums:
//
//	crc(A, B) = shift(crc(A)) xor crc(B)

// shifts has the effect of one more sector on each byte of a CRC.
var shifts = func() (table [4][256]uint32) {
	zeros := make([]byte, Sector)
	for i := range table {
		for b := range table[i] {
			table[i][b] = crc32.Update(uint32(b)<<(8*i), castagnoli, zeros) ^ uint32(ofZeros)
		}
	}
	return table
}()

// matchesAsWhole reports whether all sectors have checksums, and match them. If it is false, each sector must be checked.
func (p Piece) matchesAsWhole() bool {
	var want uint32
	for i := range p.Sums.Len() {
		sum := p.Sums.At(i)
		if sum <= Unreadable {
			return false
		}
		want = shifts[0][byte(want)] ^ shifts[1][byte(want>>8)] ^ shifts[2][byte(want>>16)] ^ shifts[3][want>>24] ^ uint32(sum)
	}
	return crc32.Checksum(p.Data, castagnoli) == want
}
