// SPDX-License-Identifier: Apache-2.0

// Package access serves the API to other machines, keeps its tokens, and decides which requests reach the inside of a guest,
// or anything outside a token's scope.
//
// # Why are API tokens checked against cached records?
//
// Each node keeps all records in memory and follows changes. So requests put no load on etcd, and the dashboard can
// still explain an etcd outage. The price is that during such an outage a node accepts a token that was revoked
// elsewhere. Expired tokens are always refused.
//
// # Why does a token for some VMs need --image?
//
// An image can be an imported server with all its data, or the live disk of tandem run. A tenant who may boot any image
// could read those. For the same reason such a token names no disk in a store: the daemon can't tell whose an export is
// once its VM is deleted, while a replicated disk stays in a directory with its VM's name.
package access

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"log"
	"maps"
	"net/http"
	"path/filepath"
	"slices"
	"time"

	"tandem/client"
	"tandem/internal/base/certs"
	"tandem/internal/base/connlimit"
	"tandem/internal/base/deadpeer"
	"tandem/internal/cluster/api"
	"tandem/internal/cluster/etcd"
	"tandem/internal/cluster/node/local"
	"tandem/internal/cluster/node/peers"
	"tandem/internal/cluster/node/records"
	"tandem/internal/cluster/registry"
)

// Gate serves the API to other machines, and keeps its tokens.
type Gate struct {
	local   *local.Host
	records *records.Records
	peers   *peers.Peers
}

// NewGate connects a Gate to the parts that it uses.
func NewGate(lh *local.Host, rc *records.Records, ps *peers.Peers) *Gate {
	return &Gate{local: lh, records: rc, peers: ps}
}

// ServeRemote serves the API and the dashboard over TLS, if an address was given. Until
// this host is in a cluster nobody gets further than the handshake.
func (gt *Gate) ServeRemote(ctx context.Context, h http.Handler) (*http.Server, error) {
	if gt.local.API == "" {
		return &http.Server{}, nil // it serves nothing
	}
	if (gt.local.APICert == "") != (gt.local.APIKey == "") {
		return nil, errors.New("--api-cert and --api-key belong together: give both or neither")
	}
	if gt.local.APICert != "" {
		if _, err := certs.LoadKeyPair(gt.local.APICert, gt.local.APIKey); err != nil {
			return nil, fmt.Errorf("--api-cert %s, --api-key %s: %w; give PEM files of a certificate and its key", gt.local.APICert, gt.local.APIKey, err)
		}
	}
	ln, err := gt.local.Listen(ctx, gt.local.API)
	if err != nil {
		return nil, fmt.Errorf("--api %s: %w; choose an address of this host and a free port", gt.local.API, err)
	}
	srv := &http.Server{Handler: h, ReadHeaderTimeout: 5 * time.Second, IdleTimeout: 2 * time.Minute, MaxHeaderBytes: 16 << 10,
		ErrorLog: log.New(io.Discard, "", 0), // of handshakes, which anybody can make fail
		TLSConfig: &tls.Config{MinVersion: tls.VersionTLS13, GetConfigForClient: func(*tls.ClientHelloInfo) (*tls.Config, error) {
			return gt.remoteTLS()
		}}}
	connlimit.Apply(srv, api.MaxConnections)
	gt.local.Go(func() { _ = srv.ServeTLS(deadpeer.Listener(ln, 2*time.Minute), "", "") })
	gt.local.Log.Info("serving the API and the dashboard", "url", "https://"+ln.Addr().String()+"/")
	return srv, nil
}

// remoteTLS reads the certificates for each handshake, so that new ones need no restart.
func (gt *Gate) remoteTLS() (*tls.Config, error) {
	pair, pool, err := certs.Load(filepath.Join(gt.local.State, local.PKIDir), local.HostPair)
	if err == nil && gt.local.APICert != "" {
		pair, err = certs.LoadKeyPair(gt.local.APICert, gt.local.APIKey)
	}
	if err != nil {
		return nil, err
	}
	return &tls.Config{MinVersion: tls.VersionTLS13, Certificates: []tls.Certificate{pair}, NextProtos: []string{"h2", "http/1.1"},
		ClientCAs: pool, ClientAuth: tls.VerifyClientCertIfGiven, VerifyConnection: func(s tls.ConnectionState) error {
			if len(s.PeerCertificates) == 0 {
				return nil
			}
			_, err := gt.peers.Admitted(&s) // it may have been revoked
			return err
		}}, nil
}

const (
	maxTokens    = 1000
	maxTokenLife = 10 * 365 * 24 * time.Hour
)

// FindToken looks a token up in the records as they were last read, so tokens keep working while etcd does not answer.
func (gt *Gate) FindToken(id string) (client.Token, bool) {
	t, ok := gt.records.Newest().Tokens[id]
	if !ok {
		return client.Token{}, false
	}
	return TokenOf(t)
}

// Unread reports that this host is in a cluster, and has not read its records since the daemon started.
func (gt *Gate) Unread() bool { return gt.records.Seen() == nil && gt.records.Self() != "" }

// Tokens lists the API tokens, without their secrets.
func (gt *Gate) Tokens(ctx context.Context) ([]client.Token, error) {
	s, err := gt.records.Current(ctx)
	if err != nil {
		return nil, err
	}
	list := []client.Token{}
	for _, id := range slices.Sorted(maps.Keys(s.Tokens)) {
		if t, ok := TokenOf(s.Tokens[id]); ok {
			list = append(list, t)
		}
	}
	slices.SortStableFunc(list, func(a, b client.Token) int { return a.Made.Compare(b.Made) })
	return list, nil
}

// CreateToken creates an API token.
func (gt *Gate) CreateToken(ctx context.Context, q client.TokenRequest) (client.MadeToken, error) {
	name, life := cmp.Or(q.Name, q.Role.String()), time.Duration(q.Seconds)*time.Second
	switch {
	case q.Role == client.Public:
		return client.MadeToken{}, api.Refuse("the token needs a role: choose view, operate or admin")
	case q.NoConsole && q.Role != client.Operate:
		return client.MadeToken{}, api.Refuse("no_console applies only to the role operate: view cannot open consoles, and admin always can")
	case !etcd.ValidName(name):
		return client.MadeToken{}, api.Refuse("%q is not a valid token name: use at most 63 letters, digits, '-', '_' and '.'", name)
	case q.Seconds < 0 || q.Seconds > int64(maxTokenLife/time.Second):
		return client.MadeToken{}, api.Refuse("a lifetime of %d seconds: give 1 second to ten years, or set never_expires", q.Seconds)
	case q.Lasting && life > 0:
		return client.MadeToken{}, api.Refuse("give either expires_in_seconds or never_expires")
	case !q.Lasting && life == 0:
		life = client.DefaultTokenLife
	}
	if err := q.Check(); err != nil {
		return client.MadeToken{}, api.Fail(http.StatusBadRequest, err)
	}
	c, s, err := gt.records.Load(ctx)
	if err != nil {
		return client.MadeToken{}, err
	}
	if len(s.Tokens) >= maxTokens {
		return client.MadeToken{}, api.Refuse("there are already %d tokens, which is the limit: revoke some first", len(s.Tokens))
	}
	text, t := api.NewToken(name, q.Role, time.Now(), life)
	t.NoConsole, t.Scope = q.NoConsole, q.Scope
	if err := c.PutAPIToken(ctx, recordOf(t)); err != nil {
		return client.MadeToken{}, err
	}
	gt.awaitToken(ctx, t.ID, true)
	return client.MadeToken{Token: t, Text: text}, nil
}

// RevokeToken revokes an API token.
func (gt *Gate) RevokeToken(ctx context.Context, id string) (struct{}, error) {
	c, err := gt.records.Connected()
	if err != nil {
		return struct{}{}, err
	}
	switch was, err := c.DropAPIToken(ctx, id); {
	case err != nil:
		return struct{}{}, err
	case !was:
		return struct{}{}, api.NotFound("token", id)
	}
	gt.awaitToken(ctx, id, false)
	return struct{}{}, nil
}

// awaitToken waits until this host's records show a change, so that the caller's next request finds it. Other hosts follow in
// a moment.
func (gt *Gate) awaitToken(ctx context.Context, id string, there bool) {
	gt.records.AwaitFor(ctx, 2*time.Second, func(*registry.Snapshot) bool {
		_, is := gt.FindToken(id)
		return is == there
	})
}
