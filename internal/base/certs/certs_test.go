// SPDX-License-Identifier: Apache-2.0

package certs

import (
	"crypto/ecdsa"
	"crypto/x509"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"
)

func newDir(t *testing.T) (string, *CA) {
	t.Helper()
	dir := filepath.Join(t.TempDir(), "pki")
	ca, err := NewCA("vm web")
	if err != nil {
		t.Fatal(err)
	}
	if err := ca.Save(dir); err != nil {
		t.Fatal(err)
	}
	if err := ca.SavePair(dir, "a"); err != nil {
		t.Fatal(err)
	}
	return dir, ca
}

// What was saved loads again, and certificates of the loaded CA are of the saved one.
func TestSaveLoad(t *testing.T) {
	dir, ca := newDir(t)
	again, err := LoadCA(dir)
	if err != nil {
		t.Fatal(err)
	}
	pair, err := again.Pair("b")
	if err != nil {
		t.Fatal(err)
	}
	_, pool, err := Load(dir, "a")
	if err != nil {
		t.Fatal(err)
	}
	for i, p := range []*x509.CertPool{pool, ca.Pool()} {
		for _, usage := range []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth, x509.ExtKeyUsageClientAuth} {
			if _, err := pair.Leaf.Verify(x509.VerifyOptions{Roots: p, KeyUsages: []x509.ExtKeyUsage{usage}}); err != nil {
				t.Errorf("pool %d: %v", i, err)
			}
		}
	}
	for _, name := range []string{"ca.key", "a.key"} {
		info, err := os.Stat(filepath.Join(dir, name))
		if err != nil || info.Mode().Perm() != 0o600 {
			t.Errorf("%s: mode %v, %v", name, info.Mode(), err)
		}
	}
}

// A leaf can't issue certificates: the CA's word is the only one.
func TestLeafIsNoCA(t *testing.T) {
	_, ca := newDir(t)
	cert, key, err := ca.Issue("mallory")
	if err != nil {
		t.Fatal(err)
	}
	dir := t.TempDir()
	os.WriteFile(filepath.Join(dir, "ca.pem"), cert, 0o600)
	os.WriteFile(filepath.Join(dir, "ca.key"), key, 0o600)
	if _, err := LoadCA(dir); err == nil || !strings.Contains(err.Error(), "not a tandem CA") {
		t.Error(err)
	}
}

// Each way in which files can be wrong has an error that names file and remedy.
func TestErrors(t *testing.T) {
	stranger, err := NewCA("vm mail")
	if err != nil {
		t.Fatal(err)
	}
	foreign, foreignKey, err := stranger.Issue("a")
	if err != nil {
		t.Fatal(err)
	}
	put := func(dir, name string, b []byte) {
		if err := os.WriteFile(filepath.Join(dir, name), b, 0o600); err != nil {
			t.Fatal(err)
		}
	}
	for _, c := range []struct {
		name  string
		spoil func(dir string, ca *CA)
		want  []string
	}{
		{"no CA", func(dir string, _ *CA) { os.Remove(filepath.Join(dir, "ca.pem")) }, []string{"ca.pem is missing", "copy it"}},
		{"no certificate", func(dir string, _ *CA) { os.Remove(filepath.Join(dir, "a.pem")) }, []string{"a.pem is missing", "issue one"}},
		{"no key", func(dir string, _ *CA) { os.Remove(filepath.Join(dir, "a.key")) }, []string{"a.key is missing", "issue one"}},
		{"key of another", func(dir string, _ *CA) { put(dir, "a.key", foreignKey) }, []string{"don't belong together", "issue one"}},
		{"CA damaged", func(dir string, _ *CA) { put(dir, "ca.pem", []byte("hello")) }, []string{"ca.pem holds no certificate", "copy it"}},
		{"of another CA", func(dir string, _ *CA) { put(dir, "a.pem", foreign); put(dir, "a.key", foreignKey) },
			[]string{"a.pem is not issued by the CA", "issue it again"}},
		{"expired", func(dir string, ca *CA) {
			request, key, err := Request("a")
			if err != nil {
				t.Fatal(err)
			}
			cert, err := ca.Sign(request, time.Millisecond, "a")
			if err != nil {
				t.Fatal(err)
			}
			put(dir, "a.pem", cert)
			put(dir, "a.key", key)
			time.Sleep(1100 * time.Millisecond) // certificates count seconds
		}, []string{"a.pem expired on", "issue one"}},
	} {
		t.Run(c.name, func(t *testing.T) {
			dir, ca := newDir(t)
			c.spoil(dir, ca)
			_, _, err := Load(dir, "a")
			if err == nil {
				t.Fatal("it loads")
			}
			for _, w := range c.want {
				if !strings.Contains(err.Error(), w) {
					t.Errorf("%v\ndoesn't say %q", err, w)
				}
			}
		})
	}
}

// Nothing that exists is replaced, and names can't lead out of the directory.
func TestSaveKeeps(t *testing.T) {
	dir, ca := newDir(t)
	before, _ := os.ReadFile(filepath.Join(dir, "ca.key"))
	other, _ := NewCA("other")
	if err := other.Save(dir); err == nil || !strings.Contains(err.Error(), "already exists") {
		t.Error(err)
	}
	if after, _ := os.ReadFile(filepath.Join(dir, "ca.key")); string(after) != string(before) {
		t.Error("the key was replaced")
	}
	for _, name := range []string{"ca", "", "..", "../x", ".x", "a/b"} {
		if err := ca.SavePair(dir, name); err == nil {
			t.Errorf("%q was accepted", name)
		}
	}
}

// Who has heard of a CA only, or of one that has signed that, knows the certificates of its
// successors; who has heard of the newest only doesn't know those of before.
func TestSuccession(t *testing.T) {
	var cas []*CA
	var vouched []byte
	for i := range 3 {
		ca, err := NewCA("hosts")
		if err != nil {
			t.Fatal(err)
		}
		if i > 0 {
			v, err := cas[i-1].Vouch(ca)
			if err != nil {
				t.Fatal(err)
			}
			vouched = append(v, vouched...)
		}
		cas = append(cas, ca)
	}
	early := *cas[0].cert // as earlier versions made them
	early.MaxPathLenZero = true
	if _, err := (&CA{cert: &early, key: cas[0].key}).Vouch(cas[1]); !errors.Is(err, ErrLast) {
		t.Errorf("an early CA vouches for another: %v", err)
	}
	newest, err := ParseCA(cas[2].Whole())
	if err != nil {
		t.Fatal(err)
	}
	request, _, err := Request("host")
	if err != nil {
		t.Fatal(err)
	}
	young, err := newest.Sign(request, time.Hour, "host")
	if err != nil {
		t.Fatal(err)
	}
	old, err := cas[0].Sign(request, time.Hour, "host")
	if err != nil {
		t.Fatal(err)
	}
	for _, c := range []struct {
		pem  []byte
		by   *CA
		good bool
	}{
		{append(young, vouched...), cas[0], true}, {append(young, vouched...), cas[1], true}, {young, cas[2], true},
		{young, cas[0], false}, {append(old, vouched...), cas[2], false},
	} {
		chain, err := Parse(c.pem)
		if err != nil {
			t.Fatal(err)
		}
		between := x509.NewCertPool()
		for _, c := range chain[1:] {
			between.AddCert(c)
		}
		for _, usage := range []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth, x509.ExtKeyUsageClientAuth} {
			_, err = chain[0].Verify(x509.VerifyOptions{Roots: c.by.Pool(), Intermediates: between, KeyUsages: []x509.ExtKeyUsage{usage}})
			if (err == nil) != c.good {
				t.Errorf("%d certificates: %v, want good %v", len(chain), err, c.good)
			}
		}
		if left := time.Until(chain[0].NotAfter); left > time.Hour || left < 50*time.Minute {
			t.Errorf("good for %v, want an hour", left)
		}
	}
}

// LoadCA reads a CA, to issue certificates.
func LoadCA(dir string) (*CA, error) {
	p, err := loadPair(ours(dir, caName), "copy it from where the VM was created")
	if err != nil {
		return nil, err
	}
	key, ok := p.tls.PrivateKey.(*ecdsa.PrivateKey)
	if !ok || !p.leaf.IsCA {
		return nil, fmt.Errorf("%s is not a tandem CA; give the directory that the VM's CA was saved to", ours(dir, caName).cert)
	}
	return &CA{CertPEM: p.cert, KeyPEM: p.key, cert: p.leaf, key: key}, nil
}
