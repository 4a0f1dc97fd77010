// SPDX-License-Identifier: Apache-2.0

package history

import (
	"encoding/binary"
	"fmt"

	"tandem/internal/machine/event"
)

// Names has a number for each disk of a base, which no other disk of any base has. 0 is no name.
type Names [event.MaxSlots]uint64

// Encode encodes the names.
func (n Names) Encode() (b []byte) {
	for _, name := range n {
		b = binary.LittleEndian.AppendUint64(b, name)
	}
	return b
}

// DecodeNames reads what Encode wrote.
func DecodeNames(b []byte) (n Names, err error) {
	if len(b) != 8*len(n) {
		return n, fmt.Errorf("the names of a base's disks have %d bytes", len(b))
	}
	for i := range n {
		n[i] = binary.LittleEndian.Uint64(b[8*i:])
	}
	return n, nil
}
