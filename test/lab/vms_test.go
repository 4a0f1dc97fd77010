// SPDX-License-Identifier: Apache-2.0

package lab

import (
	"os"
	"path/filepath"
	"testing"
)

// One byte that differs is found, also where the other file has a hole.
func TestCompareDisks(t *testing.T) {
	const size = 8 << 20
	disk := func(ones ...int64) string {
		f := Must(os.Create(filepath.Join(t.TempDir(), "disk")))
		defer f.Close()
		Must(f.WriteAt([]byte{0}, size-1))
		for _, at := range ones {
			Must(f.WriteAt([]byte{1}, at))
		}
		return f.Name()
	}
	for _, at := range []int64{0, 5<<20 + 1, size - 1} {
		same, holeInB, holeInA := CompareDisks(disk(at), disk(at)), CompareDisks(disk(at), disk()), CompareDisks(disk(), disk(at))
		if same != nil || holeInA == nil || holeInB == nil {
			t.Errorf("a byte at %d: in both %v, only in the first %v, only in the second %v", at, same, holeInB, holeInA)
		}
	}
}
