// SPDX-License-Identifier: Apache-2.0

package member

import (
	"context"
	"crypto/tls"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"time"

	"tandem/internal/base/certs"
	"tandem/internal/cluster/api"
	"tandem/internal/cluster/etcd"
	"tandem/internal/cluster/node/keyring"
	"tandem/internal/cluster/node/local"
	"tandem/internal/cluster/node/peerquery"
	"tandem/internal/cluster/node/peers"
	"tandem/internal/cluster/registry"
)

// This file passes certificates between machines that have no quorum.

// certificateRoute is below keyring.Path.
const certificateRoute = "certificate"

// Certificate is the answer at certificateRoute.
type Certificate struct {
	admission
	Round int `json:"round"`

	key []byte
}

// AskCertificate gets a certificate from another server's CA.
func (mb *Member) AskCertificate(ctx context.Context, set *local.Settings, from string) (c *Certificate, err error) {
	servers := mb.Caller.Servers(mb.History())
	at := slices.IndexFunc(servers, func(s peerquery.Server) bool { return s.Name == from && !s.Removed && !s.Stranger })
	if at < 0 {
		return nil, fmt.Errorf("%s is no longer a server of this cluster", from)
	}
	request, key, err := certs.Request(set.Name)
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, peers.PeerTime)
	defer cancel()
	c = &Certificate{key: key}
	if err := mb.keyring.Post(ctx, servers[at].Machine.Machine, certificateRoute, Renewal{request}, c); err != nil {
		return nil, fmt.Errorf("get a certificate from %s: %w", from, err)
	}
	_, err = tls.X509KeyPair(c.Cert, key)
	return c, err
}

// TakeCertificate stores what AskCertificate has returned.
func (mb *Member) TakeCertificate(set *local.Settings, c *Certificate) error {
	mb.keys.renewing.Lock()
	defer mb.keys.renewing.Unlock()
	if err := mb.keys.save(set, admission{Cert: c.Cert, CA: c.CA, CAKey: c.CAKey, SealKeys: c.SealKeys}, c.key); err != nil {
		return err
	}
	mb.local.Log.Info("this host has a new certificate")
	return errors.Join(mb.keys.shareWithReplicas(set), mb.keyring.Change(func(s *keyring.State) { s.CA, s.Round = fingerprint(c.CA), c.Round }))
}

// ServeMachines adds the routes that need only a machine's key.
func (mb *Member) ServeMachines(mux *http.ServeMux) {
	mux.HandleFunc("POST "+keyring.Path+peerquery.Route, api.Answer(mb.Caller.Answer))
	mux.HandleFunc("POST "+keyring.Path+certificateRoute, api.Answer(mb.issueTo))
	mux.HandleFunc("POST "+keyring.Path+fullRoute, api.Answer(mb.hearFull))
}

// issueTo issues a certificate from this server's CA to the machine that asks. It needs no quorum.
func (mb *Member) issueTo(r *http.Request) (any, error) {
	m, err := mb.Caller.Admitted(r)
	if err != nil {
		return nil, err
	}
	var q Renewal
	if err := json.NewDecoder(r.Body).Decode(&q); err != nil {
		return nil, api.Fail(http.StatusBadRequest, err)
	}
	t, err := mb.ownTrust()
	if err != nil {
		return nil, err
	}
	a, err := mb.keys.issue(t, q.Request, m.Name, m.Address, m.Witness)
	if err == nil {
		mb.local.Log.Info("a machine that was away gets a certificate", "machine", m.Name, "from", r.RemoteAddr)
	}
	return Certificate{admission: a, Round: t.Round}, err
}

// ownTrust returns the CAs in this host's files.
func (mb *Member) ownTrust() (registry.Trust, error) {
	is, err := mb.peers.Identity()
	if err != nil {
		return registry.Trust{}, err
	}
	return registry.Trust{Round: mb.PeerState().Round, CA: is.CA, Vouched: certs.Encode(is.Chain[1:]...), Since: time.Now().UTC()}, nil
}

// AdoptCA makes this host's CA the cluster's CA, if only lost servers have the key of the CA in the records.
func (mb *Member) AdoptCA(ctx context.Context, c *etcd.Client, s *registry.Snapshot) error {
	if _, lacking := mb.keys.authority(s.Trust); lacking == nil || len(s.Trust.CA) == 0 {
		return nil
	}
	t, err := mb.ownTrust()
	if err != nil {
		return err
	}
	t.Round, t.SealKey = max(t.Round, s.Trust.Round)+1, s.Trust.SealKey
	return c.SaveTrust(ctx, s, t)
}
