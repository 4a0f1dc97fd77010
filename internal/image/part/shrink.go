// SPDX-License-Identifier: Apache-2.0

package part

import (
	"hash/crc32"
	"io"
)

// Sectors512 writes the GPT of a disk that had sectors of 4096 bytes again for one with
// sectors of 512, as a VM has it. The partitions stay where they are: the new table takes
// less room than the old one. Any other disk stays as it is.
func Sectors512(disk interface {
	io.ReaderAt
	io.WriterAt
}, size int64) error {
	mbr := make([]byte, sector)
	if _, err := disk.ReadAt(mbr, 0); err != nil || mbr[510] != 0x55 || mbr[511] != 0xaa {
		return nil
	}
	_, unit, err := readTable(disk, size)
	if err != nil || unit != large {
		return nil
	}
	h, entries, each, err := rawGPT(disk, size, 1, large)
	if err != nil {
		if h, entries, each, err = rawGPT(disk, size, size/large-1, large); err != nil {
			return err
		}
	}
	const most = 128 // entries, as everybody has: they end below the first partition
	entries = entries[:min(len(entries), most*each)]
	for e := entries; len(e) >= each; e = e[each:] {
		first, last := le.Uint64(e[32:]), le.Uint64(e[40:])
		if first != 0 {
			le.PutUint64(e[32:], first*large/sector)
			le.PutUint64(e[40:], (last+1)*large/sector-1)
		}
	}
	room := (int64(len(entries)) + sector - 1) / sector
	end := size/sector - 1
	le.PutUint32(h[80:], uint32(len(entries)/each))
	le.PutUint32(h[88:], crc32.ChecksumIEEE(entries))
	le.PutUint64(h[40:], uint64(2+room))
	le.PutUint64(h[48:], uint64(end-room-1))
	for _, t := range []struct{ at, other, entries int64 }{{1, end, 2}, {end, 1, end - room}} {
		le.PutUint64(h[24:], uint64(t.at))
		le.PutUint64(h[32:], uint64(t.other))
		le.PutUint64(h[72:], uint64(t.entries))
		clear(h[16:20])
		le.PutUint32(h[16:], crc32.ChecksumIEEE(h[:le.Uint32(h[12:])]))
		if _, err := disk.WriteAt(entries, t.entries*sector); err != nil {
			return err
		}
		if _, err := disk.WriteAt(h, t.at*sector); err != nil {
			return err
		}
	}
	// What is left of the old header would be found again.
	_, err = disk.WriteAt(make([]byte, 8), large)
	return err
}
