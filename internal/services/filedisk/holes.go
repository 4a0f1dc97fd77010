// SPDX-License-Identifier: Apache-2.0

package filedisk

import "tandem/internal/base/sparse"

// NextData returns the first range at or after off that may hold data. Everything between off
// and start reads as zeros. If only a hole is left, start and end are the size of the disk.
func (f *File) NextData(off uint64) (start, end uint64, err error) {
	size := f.Size()
	if f.device {
		return min(off, size), size, nil
	}
	retained := size
	if f.retained != nil {
		retained = f.retained.nextData(off, size)
	}
	missing, lacks := f.arrival.nextMissing(off) // before the file is asked, which may get that data meanwhile
	start, end = sparse.Next(f.f, off, size)
	if lacks && missing.Start < min(start, retained) {
		return missing.Start, missing.End, nil
	}
	if retained < start {
		return retained, start, nil
	}
	return start, end, nil
}
