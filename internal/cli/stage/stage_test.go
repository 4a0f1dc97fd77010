// SPDX-License-Identifier: Apache-2.0

package stage

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"tandem/internal/image"
)

// A service gets minutes to start on a slow host, but one that fails is reported at once, with what it wrote.
func TestServiceFails(t *testing.T) {
	program := filepath.Join(t.TempDir(), "tandem")
	if err := os.WriteFile(program, []byte("#!/bin/sh\necho no room\nexit 1\n"), 0o700); err != nil {
		t.Fatal(err)
	}
	_, err := New(t.Context(), Options{Tandem: program, VMs: []string{"db"}, Guest: &Guest{Image: &image.Image{Disk: program}}})
	if err == nil || !strings.Contains(err.Error(), "the store has ended") || !strings.Contains(err.Error(), "no room") {
		t.Errorf("the error is %v", err)
	}
}
