// SPDX-License-Identifier: Apache-2.0

package member

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"tandem/client"
	"tandem/internal/base/certs"
	"tandem/internal/cluster/etcd"
	"tandem/internal/cluster/node/health"
	"tandem/internal/cluster/node/local"
	"tandem/internal/cluster/node/peers"
	"tandem/internal/cluster/node/planner"
	"tandem/internal/cluster/node/records"
	"tandem/internal/cluster/node/recordstest"
	"tandem/internal/cluster/node/system"
	"tandem/internal/cluster/registry"
)

// A member of etcd without a host is removed after a while; one of a host that is only away stays.
func TestStranger(t *testing.T) {
	s := &registry.Snapshot{Nodes: []client.Node{{Name: "a"}, {Name: "away"}}}
	seats := []seat{{Member: etcd.Member{ID: 1, Name: "a"}, up: true}, {Member: etcd.Member{ID: 2, Name: "away"}, gone: true},
		{Member: etcd.Member{ID: 3}}, {Member: etcd.Member{ID: 4, Name: "joins"}, up: true}}
	if is := stranger(seats, s); is.ID != 0 {
		t.Errorf("%+v", is)
	}
	seats[2].gone = true
	if is := stranger(seats, s); is.ID != 3 {
		t.Errorf("%+v", is)
	}
	if is := stranger(seats, nil); is.ID != 0 {
		t.Errorf("%+v, though nothing is known", is)
	}
}

// An address that this host lacks is said to be just that, and no port is blamed.
func TestLacks(t *testing.T) {
	mb := &Member{local: &local.Host{Options: local.Options{System: system.Linux{}}}}
	err := mb.checkAddress(t.Context(), &local.Settings{Address: "192.0.2.1", Port: 1, Embedded: true})
	if err == nil || !strings.Contains(err.Error(), "--address") || strings.Contains(err.Error(), "port") {
		t.Error(err)
	}
}

// A joining host tells its secret only to a server of the CA that the token names.
func TestFingerprint(t *testing.T) {
	ours, _ := certs.NewCA("ours")
	theirs, _ := certs.NewCA("theirs")
	want, err := certs.Fingerprint(ours.CertPEM)
	if err != nil {
		t.Fatal(err)
	}
	parse := func(cas ...*certs.CA) (list []*x509.Certificate) {
		for i, ca := range cas {
			pair, err := ca.Pair("node")
			if err != nil {
				t.Fatal(err)
			}
			if i == 0 {
				list = append(list, pair.Leaf)
			}
			c, err := tls.X509KeyPair(ca.CertPEM, ca.KeyPEM)
			if err != nil {
				t.Fatal(err)
			}
			list = append(list, c.Leaf)
		}
		return list
	}
	for _, c := range []struct {
		name  string
		chain []*x509.Certificate
		ok    bool
	}{
		{"ours", parse(ours), true},
		{"another CA", parse(theirs), false},
		{"a leaf of another CA, with our CA beside it", parse(theirs, ours), false},
		{"no CA", parse(ours)[:1], false},
	} {
		if err := verify(tls.ConnectionState{PeerCertificates: c.chain}, want); (err == nil) != c.ok {
			t.Errorf("%s: %v", c.name, err)
		}
	}
	tok := client.JoinToken{Join: []string{"10.0.0.1:7372"}, Fingerprint: want, Secret: "s"}
	if back, err := client.ParseJoinToken(" " + tok.String() + "\n"); err != nil || back.Secret != "s" || back.Fingerprint != want {
		t.Errorf("%v, %v", back, err)
	}
	for _, bad := range []string{"", "tandem1.", "tandem1.!!", tok.String()[:20], client.JoinToken{Join: tok.Join}.String()} {
		if _, err := client.ParseJoinToken(bad); err == nil {
			t.Errorf("token %q is taken", bad)
		}
	}
}

// What a member is refused leaves it as it was: its turns go on.
func TestBecomeTwice(t *testing.T) {
	lh, rc := recordstest.Host(t, "a")
	mb := &Member{local: lh, records: rc}
	if err := mb.becomeMember(&local.Settings{Name: "b"}, func() error { return errors.New("done twice") }); err != errMember {
		t.Error(err)
	}
	if mb.becoming || rc.Settings() == nil {
		t.Error("a member that was refused a second cluster stands still")
	}
}

// A certificate that was issued while the clock was ahead is replaced.
func TestCertificateFromTheFuture(t *testing.T) {
	ca, err := certs.NewCA("test")
	if err != nil {
		t.Fatal(err)
	}
	pem, _, err := ca.Issue(certs.Replica)
	if err != nil {
		t.Fatal(err)
	}
	chain, err := certs.Parse(pem)
	if err != nil {
		t.Fatal(err)
	}
	ks, is, trust := &Keys{local: &local.Host{}}, peers.Identity{Leaf: chain[0]}, registry.Trust{CA: ca.CertPEM}
	if !ks.isCurrent(is, trust) {
		t.Error("a valid certificate is replaced")
	}
	if is.Leaf.NotBefore = time.Now().AddDate(0, 4, 0); ks.isCurrent(is, trust) {
		t.Error("a certificate that is not valid yet is kept")
	}
}

// A host that catches up goes by newer CAs only, whoever answers first.
func TestFollows(t *testing.T) {
	var cas [3]*certs.CA
	var vouched [3][]byte // as Trust has it
	for i := range cas {
		var err error
		if cas[i], err = certs.NewCA("hosts"); err != nil {
			t.Fatal(err)
		}
		if i > 0 {
			v, err := cas[i-1].Vouch(cas[i])
			if err != nil {
				t.Fatal(err)
			}
			vouched[i] = append(v, vouched[i-1]...)
		}
	}
	pem := func(list ...int) (b []byte) {
		for _, i := range list {
			b = append(b, cas[i].CertPEM...)
		}
		return b
	}
	for _, c := range []struct {
		theirs, ours []int
		want         bool
	}{
		{[]int{0}, []int{0}, true}, {[]int{1, 0}, []int{0}, true}, {[]int{2}, []int{0}, true}, {[]int{1}, []int{1, 0}, true},
		{[]int{0}, []int{1}, false}, {[]int{0}, []int{1, 0}, false}, {[]int{1}, []int{2}, false}, {[]int{1, 0}, []int{1}, false},
	} {
		if is := follows(registry.Trust{CA: pem(c.theirs...), Vouched: vouched[c.theirs[0]]}, pem(c.ours...)); is != c.want {
			t.Errorf("%v follows %v: %v", c.theirs, c.ours, is)
		}
	}
	if follows(registry.Trust{}, pem(0)) {
		t.Error("nothing is followed")
	}
}

// A VM whose other host may have continued alone is not restarted here on the strength of a claim.
func TestDependentHostIsNotFenced(t *testing.T) {
	lh, rc := recordstest.Host(t, "b")
	mb := &Member{local: lh, records: rc}
	if err := local.SaveJSON(filepath.Join(lh.State, local.DependentsFile), []string{"a"}); err != nil {
		t.Fatal(err)
	}
	s := &registry.Snapshot{VMs: []registry.VM{{Name: "db"}}, Claims: map[string]registry.Claim{"db": {Epoch: 3, Owner: "P", Node: "a"}}, States: map[string]registry.State{"db": {}}}
	members, dependents := []etcd.Member{{ID: 1, Name: "a"}, {ID: 2, Name: "b"}, {ID: 3, Name: "w"}}, loadDependents(lh.State)
	for _, heard := range []bool{false, true} {
		rc.SetVotes(t.Context(), records.Votes{MayBeAlone: mb.noteDependents(&dependents, members, map[uint64]bool{1: heard, 2: true, 3: true})}, nil)
		if _, o, _ := planner.NewPlanner(lh, rc, health.NewMonitor(lh, rc)).Plan(s, time.Now(), nil); o.VMs[0].Fence != heard {
			t.Errorf("a is heard: %v, but a claim fences it: %v", heard, o.VMs[0].Fence)
		}
	}
}
