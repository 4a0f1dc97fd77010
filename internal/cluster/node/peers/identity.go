// SPDX-License-Identifier: Apache-2.0

package peers

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"net/http"
	"os"

	"tandem/client"
	"tandem/internal/base/certs"
	"tandem/internal/cluster/api"
	"tandem/internal/cluster/node/local"
	"tandem/internal/cluster/registry"
)

// Admitted returns the host that a connection comes from, which is recognized by its key.
func (ps *Peers) Admitted(s *tls.ConnectionState) (client.Node, error) {
	refused := api.Failf(http.StatusForbidden, "only hosts of the cluster may make this request")
	if s == nil || len(s.PeerCertificates) == 0 {
		return client.Node{}, refused
	}
	leaf := s.PeerCertificates[0]
	h, ok := ps.holder(leaf, ps.records.Newest())
	if !ok && ps.IsSignedByCA(leaf) { // the key may have been recorded only a moment ago
		if _, snap, err := ps.records.Load(context.Background()); err == nil {
			h, ok = ps.holder(leaf, snap)
		}
	}
	if !ok {
		return h, refused
	}
	return h, nil
}

// holder returns the host whose record has the key of a certificate. An older daemon records no key, and is recognized by its
// address until the first rotation.
func (ps *Peers) holder(leaf *x509.Certificate, snap *registry.Snapshot) (client.Node, bool) {
	key := certs.KeyID(leaf)
	for _, h := range snap.Nodes {
		keyless := h.Certificate.Key == "" && snap.Trust.Round == 0
		if h.Certificate.Key == key || keyless && ps.IsSignedByCA(leaf) && leaf.VerifyHostname(h.Address) == nil {
			return h, true
		}
	}
	return client.Node{}, false
}

// IsSignedByCA reports whether the cluster's CA has issued a certificate.
func (ps *Peers) IsSignedByCA(leaf *x509.Certificate) bool {
	identity, err := ps.Identity()
	if err != nil {
		return false
	}
	cas, err := certs.Parse(identity.CA)
	return err == nil && leaf.CheckSignatureFrom(cas[0]) == nil
}

// Identity is this host's certificate and the CAs that it trusts.
type Identity struct {
	Leaf  *x509.Certificate
	Chain []*x509.Certificate
	CA    []byte
}

// Identity reads this host's Identity from its files.
func (ps *Peers) Identity() (i Identity, err error) {
	b, err := os.ReadFile(ps.local.PKI(local.HostPair + ".pem"))
	if err == nil {
		i.Chain, err = certs.Parse(b)
	}
	if err == nil {
		i.Leaf = i.Chain[0]
		i.CA, err = os.ReadFile(ps.local.PKI("ca.pem"))
	}
	return i, err
}

// Known lets only hosts of the cluster use a handler.
func (ps *Peers) Known(f http.HandlerFunc) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		if _, err := ps.Admitted(r.TLS); err != nil {
			api.Tell(w, err)
			return
		}
		f(w, r)
	}
}
