// SPDX-License-Identifier: Apache-2.0

package node

import (
	"bytes"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"tandem/client"
	"tandem/internal/base/certs"
	"tandem/internal/base/tier"
	"tandem/internal/cluster/etcd"
	"tandem/internal/cluster/node/local"
	"tandem/internal/cluster/registry"
)

// A cluster whose CA and secrets are like those of release 0.8 has no plain secret in any file after a rotation, also on a
// witness that was off meanwhile. Its members still work, and a server that is removed lacks the next key.
func TestPlainSecretsAreRemoved(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	const password = "correct-horse-4711"
	c := newTrio(t)
	a := c.clients["a"]
	load := func() (s *registry.Snapshot) {
		patiently(t, "the certificates are settled", func() bool {
			list, err := a.Certificates(t.Context())
			if err == nil && !slices.ContainsFunc(list, func(i client.CertificateInfo) bool { return i.Under }) {
				s, _ = connect(t, c.state("a")).Load(t.Context())
			}
			return s != nil
		})
		return s
	}
	c.useOldKindOfCA(load())
	load()
	c.create("db")
	c.must(a.SetSecret(t.Context(), "db", client.SecretRequest{Name: "login", Value: password}))
	patiently(t, "the witness has the plain text", func() bool { return contains(c.state("w"), password) })

	c.stops["w"]()
	c.must(a.Rotate(t.Context()))
	patiently(t, "the old CA is dropped", func() bool {
		cas, _ := os.ReadFile(filepath.Join(c.state("a"), local.PKIDir, "ca.pem"))
		return certs.AllStrict(cas)
	})
	c.start("w")
	patiently(t, "all members have rewritten their files", func() bool {
		return !slices.ContainsFunc([]string{"a", "b", "w"}, func(host string) bool { return etcd.HasPlainSecrets(filepath.Join(c.state(host), local.EtcdDir)) })
	})
	if contains(c.dir, password) {
		t.Error("a file still has the password")
	}
	canOpen := func(want map[string]bool) {
		sealed := load().CheckSecrets["db"].ByName["login"].Value
		for host, can := range want {
			if got, err := (&local.Host{Options: local.Options{State: c.state(host)}}).OpenSecret(sealed); (got == password) != can {
				t.Errorf("%s reads %q: %v", host, got, err)
			}
		}
	}
	canOpen(map[string]bool{"a": true, "b": true, "w": false})
	c.whole()
	c.must(a.Revoke(t.Context(), "b"))
	canOpen(map[string]bool{"a": true, "b": false, "w": false})
}

// useOldKindOfCA starts a rotation as release 0.8 does.
func (c *trio) useOldKindOfCA(s *registry.Snapshot) {
	pki := filepath.Join(c.state("a"), local.PKIDir)
	whole, unread := os.ReadFile(filepath.Join(pki, local.CAKeyFile))
	present, damaged := certs.ParseCA(whole)
	next, err := certs.NewCA("old kind")
	c.must(unread, damaged, err)
	vouched, err := present.Vouch(next)
	c.must(err, os.WriteFile(filepath.Join(pki, local.NextKeyFile), next.Whole(), 0o600),
		connect(c.T, c.state("a")).SaveTrust(c.Context(), s, registry.Trust{Round: 2, CA: slices.Concat(next.CertPEM, present.CertPEM), Vouched: vouched, Since: time.Now()}))
}

func contains(dir, text string) (found bool) {
	_ = filepath.WalkDir(dir, func(path string, _ fs.DirEntry, _ error) error { // files come and go
		data, _ := os.ReadFile(path)
		found = found || bytes.Contains(data, []byte(text))
		return nil
	})
	return found
}
