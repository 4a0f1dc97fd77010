// SPDX-License-Identifier: Apache-2.0

package rewind

const (
	sectorSize = 512
	// maxOverwritten bounds the regions of an overwritten, which makes 16 MiB.
	maxOverwritten = 1 << 16
)

// overwritten has a bit for each sector that a replay has written before its region was fetched. A guest seldom reads such a region,
// because its own cache has the data, so most are never downloaded.
type overwritten map[uint64][regionSize / sectorSize / 64]uint64

// add notes a write, and reports whether it could.
func (o overwritten) add(offset, length uint64) bool {
	if (offset|length)%sectorSize != 0 || uint64(len(o))+length/regionSize >= maxOverwritten {
		return false
	}
	for at, end := offset, offset+length; at < end; {
		region := at / regionSize
		bits := o[region]
		for ; at < end && at/regionSize == region; at += sectorSize {
			sector := at % regionSize / sectorSize
			bits[sector/64] |= 1 << (sector % 64)
		}
		o[region] = bits
	}
	return true
}

// writeAround calls write for the parts of some data that the replay has not overwritten. The data begins at a sector, and lies in one region.
func (o overwritten) writeAround(data []byte, offset uint64, write func(b []byte, at int64) (int, error)) error {
	bits, first := o[offset/regionSize], int(offset%regionSize/sectorSize)
	for start, end := 0, 0; start < len(data); start = end + sectorSize {
		for end = start; end < len(data); end += sectorSize {
			if sector := first + end/sectorSize; bits[sector/64]>>(sector%64)&1 != 0 {
				break
			}
		}
		if _, err := write(data[start:min(end, len(data))], int64(offset)+int64(start)); err != nil {
			return err
		}
	}
	return nil
}

// each calls f with the offset of each sector of a region that was overwritten.
func (o overwritten) each(region uint64, f func(offset uint64)) {
	bits, has := o[region]
	for sector := uint64(0); has && sector < regionSize/sectorSize; sector++ {
		if bits[sector/64]>>(sector%64)&1 != 0 {
			f(region*regionSize + sector*sectorSize)
		}
	}
}
