// SPDX-License-Identifier: Apache-2.0

package client

// Progress counts the bytes of data that are copied. Holes are not counted.
type Progress struct {
	Done  uint64 `json:"done_bytes,omitempty"`  // Progress of taking it, or else of the copy to `copying_to`. Holes are not counted.
	Total uint64 `json:"total_bytes,omitempty"` // Absent while it is unknown.
}

// Percent is 0 to 99: work that is still reported has not ended.
func (p Progress) Percent() int { return int(min(99, 100*float64(p.Done)/float64(max(p.Total, 1)))) }
