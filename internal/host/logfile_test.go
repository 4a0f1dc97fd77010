// SPDX-License-Identifier: Apache-2.0

package host

import (
	"bytes"
	"fmt"
	"os"
	"path/filepath"
	"testing"
)

// A log stays within its limit and keeps its newest lines whole, also if an earlier release has left it too large.
func TestLogFileHasALimit(t *testing.T) {
	path := filepath.Join(t.TempDir(), "log")
	all := bytes.Repeat([]byte("line from before\n"), 1000)
	if err := os.WriteFile(path, all, 0o600); err != nil {
		t.Fatal(err)
	}
	log, err := OpenLogFile(path, 0o600, 200, 100)
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = log.Close() }()
	for i := range 100 {
		line := fmt.Appendf(nil, "line %d\n", i)
		if _, err := log.Write(line); err != nil {
			t.Fatal(err)
		}
		all = append(all, line...)
		if got, _ := os.ReadFile(path); len(got) > 200 || len(got) < 80 || !bytes.HasSuffix(all, got) || !bytes.HasPrefix(got, []byte("line")) {
			t.Fatalf("after line %d the log is %q", i, got)
		}
	}
}
