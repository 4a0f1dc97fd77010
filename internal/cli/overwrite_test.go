// SPDX-License-Identifier: Apache-2.0

package cli

import (
	"bytes"
	"encoding/json"
	"errors"
	"os"
	"path/filepath"
	"testing"

	"tandem/client"
	"tandem/internal/host/snapshot"
)

// An output replaces an empty file or one of its own kind, and nothing else.
func TestOutputReplacesOnlyItsKind(t *testing.T) {
	const name = "20260102-030405.678"
	dir := t.TempDir()
	backup, err := json.MarshalIndent(client.Backup{Version: client.BackupVersion}, "", "  ")
	if err := errors.Join(err, os.WriteFile(filepath.Join(dir, name+".machine"), nil, 0o600)); err != nil {
		t.Fatal(err)
	}
	e, err := snapshot.OpenExport(t.Context(), dir, name, snapshot.PlainMemory)
	if err != nil {
		t.Fatal(err)
	}
	defer e.Close()
	var export bytes.Buffer
	if err := e.Write(&export, func(client.Progress) {}); err != nil {
		t.Fatal(err)
	}
	files := map[string][]byte{"empty": nil, "backup": backup, "export": export.Bytes(), "key": []byte(backupKeyPrefix + "00\n"), "disk": make([]byte, 4096),
		"recording": []byte("TANDEMLG\x03"), "picture": []byte("\x89PNG\r\n\x1a\n")}
	for own, kind := range map[string]outputKind{"backup": backupOutput, "export": exportOutput, "recording": recordingOutput, "picture": pictureOutput} {
		if err := errors.Join(kind.mayReplace(filepath.Join(dir, "new")), kind.mayReplace(os.DevNull)); err != nil {
			t.Errorf("%s: %v", own, err)
		}
		for file, content := range files {
			path := filepath.Join(dir, file)
			if err := os.WriteFile(path, content, 0o600); err != nil {
				t.Fatal(err)
			}
			if err := kind.mayReplace(path); (err == nil) != (file == own || file == "empty") {
				t.Errorf("%s over %s: %v", own, file, err)
			}
		}
	}
}
