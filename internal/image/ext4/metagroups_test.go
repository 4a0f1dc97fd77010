// SPDX-License-Identifier: Apache-2.0

package ext4

import (
	"fmt"
	"os"
	"path/filepath"
	"testing"
)

// Files are found in all groups of a file system whose descriptors are spread, as they are after it has grown.
func TestMetaGroups(t *testing.T) {
	const files = 800 // in 100 groups
	dir := t.TempDir()
	for i := range files {
		must(t, os.WriteFile(filepath.Join(dir, fmt.Sprint(i)), fmt.Append(nil, i), 0o644))
	}
	for _, features := range []string{"^64bit", "64bit", "^sparse_super", "sparse_super2"} {
		file := filepath.Join(t.TempDir(), "disk")
		tool(t, "mke2fs", "-t", "ext4", "-b", "1024", "-g", "256", "-N", "1024", "-O", "meta_bg,^resize_inode,"+features, "-d", dir, file, "32M")
		r := reader(t, file)
		for i := range files {
			if got, err := r.ReadFile(fmt.Sprint("/", i), 10); string(got) != fmt.Sprint(i) {
				t.Fatalf("%s: file %d has %q: %v", features, i, got, err)
			}
		}
	}
}
