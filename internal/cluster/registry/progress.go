// SPDX-License-Identifier: Apache-2.0

package registry

import "maps"

// Progress has the Count of each DiskFile that was written since a host's Storage record, by VM and address. A host stores it
// every few seconds while a guest writes, so it is a record of its own that does not grow with the disks that are idle.
type Progress map[string]map[string]uint64

// ProgressSince returns the counts that have risen since an earlier report.
func (st Storage) ProgressSince(earlier Storage) Progress {
	p := Progress{}
	for vm, files := range st.VMs {
		for address, d := range files.Disks {
			if was, known := earlier.VMs[vm].Disks[address]; known && d.Series == was.Series && d.Count > was.Count {
				if p[vm] == nil {
					p[vm] = map[string]uint64{}
				}
				p[vm][address] = d.Count
			}
		}
	}
	return p
}

// With returns a copy of the report that has later counts.
func (st Storage) With(p Progress) Storage {
	st.VMs = maps.Clone(st.VMs)
	for vm, counts := range p {
		files, known := st.VMs[vm]
		if !known {
			continue
		}
		files.Disks = maps.Clone(files.Disks)
		for address, count := range counts {
			if d, known := files.Disks[address]; known {
				d.Count = count
				files.Disks[address] = d
			}
		}
		st.VMs[vm] = files
	}
	return st
}
