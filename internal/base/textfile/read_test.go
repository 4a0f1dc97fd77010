// SPDX-License-Identifier: Apache-2.0

package textfile

import (
	"os"
	"path/filepath"
	"testing"
)

// A file is read up to its limit. A larger one is refused, and so is a device without an end.
func TestRead(t *testing.T) {
	path := filepath.Join(t.TempDir(), "file")
	if err := os.WriteFile(path, []byte("four"), 0o600); err != nil {
		t.Fatal(err)
	}
	if text, err := Read(path, 4); string(text) != "four" || err != nil {
		t.Errorf("%q, %v", text, err)
	}
	for _, path := range []string{path, "/dev/zero"} {
		if text, err := Read(path, 3); err == nil {
			t.Errorf("%s gave %q", path, text)
		}
	}
}
