// SPDX-License-Identifier: Apache-2.0

package btrfs

import (
	"fmt"

	"github.com/anchore/go-lzo"
)

var errLZO = fmt.Errorf("%w: a damaged LZO extent", ErrFormat)

// unpackLZO reads a total length, and segments that each begin with theirs. The length of a segment never spans two sectors.
func unpackLZO(b []byte, size uint64) ([]byte, error) {
	const sector = 4096
	if len(b) < 4 || int(le.Uint32(b)) > len(b) {
		return nil, errLZO
	}
	b = b[:le.Uint32(b)]
	out, done := make([]byte, size+sector), 0
	for at := 4; at+4 <= len(b) && uint64(done) < size; {
		length := int(le.Uint32(b[at:]))
		if at += 4; length > len(b)-at {
			return nil, errLZO
		}
		n, err := lzo.Decompress(b[at:][:length], out[done:])
		if err != nil {
			return nil, errLZO
		}
		done, at = done+n, at+length
		if rest := sector - at%sector; rest < 4 {
			at += rest
		}
	}
	return out[:done], nil
}
