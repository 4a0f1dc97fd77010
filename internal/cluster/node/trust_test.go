// SPDX-License-Identifier: Apache-2.0

package node

import (
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"tandem/client"
	"tandem/internal/base/certs"
	"tandem/internal/cluster/etcd"
	"tandem/internal/cluster/node/local"
	"tandem/internal/cluster/registry"
)

// Three daemons with members of etcd get a new CA while one of them is off. That one gets
// what it has missed as all come back, and a certificate of before opens nothing. Then it
// is revoked at once.
func TestRotation(t *testing.T) {
	t.Parallel()
	dir, err := os.MkdirTemp("", "tdm")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { os.RemoveAll(dir) }) // after the daemons have stopped, because etcd exits without its files
	ctx, port := t.Context(), ports(t, 9)
	a, stopA := runDaemon(t, dir, "a")
	token, err := a.Init(ctx, client.InitRequest{Name: "a", Address: "127.0.0.1", Port: port})
	if err != nil {
		t.Fatal(err)
	}
	b, stopB := runDaemon(t, dir, "b")
	c, stop := runDaemon(t, dir, "c")
	for i, d := range []*client.Client{b, c} {
		if err := d.Join(ctx, client.JoinRequest{Token: token, Name: []string{"b", "c"}[i], Address: "127.0.0.1", Port: port + 3*(i+1)}); err != nil {
			t.Fatal(err)
		}
	}
	good := func(want int) func() bool {
		return func() bool {
			list, err := b.Certificates(ctx)
			n := 0
			for _, i := range list {
				if i.State == "good" {
					n++
				}
			}
			return err == nil && n == want && !slices.ContainsFunc(list, func(i client.CertificateInfo) bool { return i.Under })
		}
	}
	patiently(t, "all have certificates", good(4)) // the CA's is one
	old, _, err := certs.Load(filepath.Join(dir, "c", "s", local.PKIDir), local.HostPair)
	if err != nil {
		t.Fatal(err)
	}
	opens := func() bool {
		conn, err := tls.Dial("tcp", fmt.Sprint("127.0.0.1:", port), &tls.Config{InsecureSkipVerify: true, NextProtos: []string{"h2"},
			Certificates: []tls.Certificate{old}})
		if err != nil {
			return false
		}
		defer conn.Close()
		conn.SetDeadline(time.Now().Add(10 * time.Second))
		_, err = conn.Read(make([]byte, 1)) // HTTP/2's server speaks first; one that refuses ends it
		return err == nil
	}
	if !opens() {
		t.Fatal("etcd refuses a certificate that is good")
	}
	stop()
	if err := a.Rotate(ctx); err != nil {
		t.Fatal(err)
	}
	patiently(t, "the CA before is forgotten", good(3))
	if opens() {
		t.Error("a certificate of the CA before is good still")
	}
	// All come back at once, that one first: nobody can tell it anything yet.
	stopA()
	stopB()
	runDaemon(t, dir, "c")
	runDaemon(t, dir, "a")
	b, _ = runDaemon(t, dir, "b")
	patiently(t, "the third has caught up", good(4))
	if err := b.Revoke(ctx, "c"); err != nil { // before the members of etcd have heard each other for the 5 s that it wants
		t.Fatal(err)
	}
	patiently(t, "the CA before is forgotten again", good(3))
}

// A cluster that was made before there was a Trust keeps its CA, and can have another one. So
// can one whose newest CA was lost with the host that made it.
func TestInherit(t *testing.T) {
	t.Parallel()
	dir, err := os.MkdirTemp("", "tdm")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { os.RemoveAll(dir) }) // after the daemons have stopped, because etcd exits without its files
	ctx, port := t.Context(), ports(t, 6)
	a, stop := runDaemon(t, dir, "a")
	if _, err := a.Init(ctx, client.InitRequest{Name: "a", Address: "127.0.0.1", Port: port}); err != nil {
		t.Fatal(err)
	}
	good := func() bool {
		list, err := a.Certificates(ctx)
		return err == nil && !slices.ContainsFunc(list, func(i client.CertificateInfo) bool { return i.State != "good" })
	}
	patiently(t, "there is a certificate", good)

	state := filepath.Join(dir, "a", "s")
	set, err := local.LoadSettings(state)
	if err != nil {
		t.Fatal(err)
	}
	whole, err := os.ReadFile(filepath.Join(state, local.PKIDir, local.CAKeyFile))
	if err != nil {
		t.Fatal(err)
	}
	ca, err := certs.ParseCA(whole)
	if err != nil {
		t.Fatal(err)
	}
	c, err := etcd.Dial(set.EtcdConfig(state))
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	trust := func(is registry.Trust) {
		t.Helper()
		for {
			s, err := c.Load(ctx)
			if err == nil {
				err = c.SaveTrust(ctx, s, is)
			}
			if err == nil {
				return
			}
			if !errors.Is(err, etcd.ErrChanged) {
				t.Fatal(err)
			}
		}
	}
	if err := os.WriteFile(filepath.Join(state, local.PKIDir, local.CAKeyFile), ca.KeyPEM, 0o600); err != nil {
		t.Fatal(err)
	}
	trust(registry.Trust{})
	stop()
	// The daemon has crashed between a new key and its certificate.
	request, key, err := certs.Request("a")
	if err != nil {
		t.Fatal(err)
	}
	cert, err := ca.Sign(request, local.DefaultCertificateLife, "a", net.IPv4(127, 0, 0, 1))
	if err != nil {
		t.Fatal(err)
	}
	if err := errors.Join(local.SaveJSON(filepath.Join(state, local.PKIDir, local.KeptFile), map[string]any{"admission": map[string][]byte{"ca": ca.CertPEM, "cert": cert}, "key": key}),
		os.WriteFile(filepath.Join(state, local.PKIDir, local.HostPair+".key"), key, 0o600)); err != nil {
		t.Fatal(err)
	}
	a, _ = runDaemon(t, dir, "a")
	patiently(t, "the CA is written down", good)
	token, err := a.Token(ctx)
	if err != nil {
		t.Fatal(err)
	}
	b, _ := runDaemon(t, dir, "b")
	if err := b.Join(ctx, client.JoinRequest{Token: token, Name: "b", Address: "127.0.0.1", Port: port + 3}); err != nil {
		t.Fatal(err)
	}
	patiently(t, "both have certificates", good)

	lost, err := certs.NewCA("lost")
	if err != nil {
		t.Fatal(err)
	}
	vouched, err := ca.Vouch(lost)
	if err != nil {
		t.Fatal(err)
	}
	trust(registry.Trust{Round: 1, CA: append(lost.CertPEM, ca.CertPEM...), Vouched: vouched, Since: time.Now()})
	if good() {
		t.Error("certificates are good of a CA that nobody has")
	}
	if err := b.Rotate(ctx); err != nil {
		t.Fatal(err)
	}
	patiently(t, "both have certificates of a newer CA", good)
}

// patiently waits for what members of etcd do one after another.
func patiently(t *testing.T, what string, ok func() bool) {
	t.Helper()
	began := time.Now()
	for ; !ok(); time.Sleep(100 * time.Millisecond) {
		if time.Since(began) > 5*time.Minute {
			t.Fatalf("never: %s", what)
		}
	}
	t.Logf("%s, after %.1f s", what, time.Since(began).Seconds())
}
