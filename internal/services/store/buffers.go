// SPDX-License-Identifier: Apache-2.0

package store

import (
	"math/bits"
	"sync"
)

// readBuffers has the buffers of reads, by the logarithm of their capacity. Clearing and collecting a new one costs about as much
// as checking its data.
var readBuffers [33]sync.Pool

// borrow returns n bytes of any content, until giveBack.
func borrow(n uint32) *[]byte {
	class := bits.Len32(max(n, 1) - 1)
	b, _ := readBuffers[class].Get().(*[]byte)
	if b == nil {
		b = new(make([]byte, 1<<class))
	}
	*b = (*b)[:n]
	return b
}

func giveBack(b *[]byte) { readBuffers[bits.Len(uint(cap(*b)-1))].Put(b) }
