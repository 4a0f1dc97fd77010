// SPDX-License-Identifier: Apache-2.0

//go:build e2e

package failover

import (
	"path/filepath"
	"strings"
	"testing"

	"tandem/internal/base/certs"
	"tandem/internal/host"
	"tandem/internal/host/link"
	"tandem/test/lab"
)

// A backup whose certificate is another VM's is refused, says so and ends.
func TestWrongCertificate(t *testing.T) {
	cert, pool, err := certs.Load(lab.Authority(t, "ours"), certs.Replica)
	if err != nil {
		t.Fatal(err)
	}
	loop, err := host.NewWaker()
	if err != nil {
		t.Fatal(err)
	}
	primary, err := link.Listen("127.0.0.1:0", link.Config{Certificate: cert, Peers: pool}, loop)
	if err != nil {
		t.Fatal(err)
	}
	defer primary.Close()
	out, diag, code := lab.Tandem(t, "replica", "backup", "--name", "vm", "--dial", primary.Addr().String(),
		"--tls", lab.Authority(t, "theirs"), "--arbiter", t.TempDir(), "--events", filepath.Join(t.TempDir(), "events"), "--network", "none", "--image", lab.Guest(t))
	if code != 1 || !strings.Contains(diag, "certificate") || strings.Count(strings.TrimSpace(diag), "\n") != 0 {
		t.Errorf("exit code %d: %s%s", code, out, diag)
	}
}
