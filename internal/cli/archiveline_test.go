// SPDX-License-Identifier: Apache-2.0

package cli

import (
	"encoding/pem"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// A CA is read however it was saved, and a private key beside it does not reach the cluster.
func TestCASpellings(t *testing.T) {
	server := httptest.NewTLSServer(nil)
	defer server.Close()
	der, path := server.Certificate().Raw, filepath.Join(t.TempDir(), "ca")
	text := string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der}))
	key := string(pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: []byte("secret")}))
	for _, file := range []string{text, string(der), key + text, "\ufeff" + strings.ReplaceAll(text, "\n", "\r\n"), "ca: |\n  " + strings.ReplaceAll(text, "\n", "\n  "),
		strings.ReplaceAll(text, "\n", " "), "\xff\xfe" + strings.ReplaceAll(text, "", "\x00")[1:], key} {
		if err := os.WriteFile(path, []byte(file), 0o600); err != nil {
			t.Fatal(err)
		}
		if got, err := readCA("--ca-file", path); (err != nil) != (file == key) || err == nil && *got != text {
			t.Errorf("%.40q: %v", file, err)
		}
	}
}
