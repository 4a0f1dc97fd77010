// SPDX-License-Identifier: Apache-2.0

package rewind

import (
	"bufio"
	"cmp"
	"encoding/binary"
	"io"
	"slices"
)

// store is compress for a machine that is soon read again. Its frame of Zstandard has only raw blocks (RFC 8878, §3.1.1).
func store(to io.Writer, write func(io.Writer) error) error {
	const window = (17 - 10) << 3                 // as large as a block
	out := bufio.NewWriterSize(to, 8*maxRawBlock) // it keeps the first error
	_, _ = out.Write([]byte{0x28, 0xb5, 0x2f, 0xfd, 0, window})
	blocks := bufio.NewWriterSize(rawBlocks{out}, maxRawBlock)
	err := cmp.Or(write(blocks), blocks.Flush())
	_, _ = out.Write([]byte{1, 0, 0}) // an empty last block
	return cmp.Or(err, out.Flush())
}

const maxRawBlock = 1 << 17

type rawBlocks struct{ out *bufio.Writer }

func (r rawBlocks) Write(b []byte) (_ int, err error) {
	for block := range slices.Chunk(b, maxRawBlock) {
		_, _ = r.out.Write(binary.LittleEndian.AppendUint32(nil, uint32(len(block))<<3)[:3])
		_, err = r.out.Write(block)
	}
	return len(b), err
}
