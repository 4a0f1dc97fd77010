// SPDX-License-Identifier: Apache-2.0

// Package peers carries requests from one daemon to another.
package peers

import (
	"bytes"
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"time"

	"tandem/client"
	"tandem/internal/base/async"
	"tandem/internal/cluster/node/local"
	"tandem/internal/cluster/node/records"
	"tandem/internal/cluster/registry"
)

// Peers asks the daemons of other hosts, and recognizes them when they ask.
type Peers struct {
	local   *local.Host
	records *records.Records
}

// NewPeers connects a Peers to the parts that it uses.
func NewPeers(lh *local.Host, rc *records.Records) *Peers {
	return &Peers{local: lh, records: rc}
}

// PeerPath is the prefix of the routes between daemons. They use the port where hosts join, and authenticate each other with the
// cluster's CA.
const PeerPath = "/v1/peer/"

// peerTLS authenticates both daemons with the cluster's CA.
func (ps *Peers) peerTLS(address string) (*tls.Config, error) {
	pair, err := tls.LoadX509KeyPair(ps.local.PKI(local.HostPair+".pem"), ps.local.PKI(local.HostPair+".key")) // even an expired certificate proves the possession of its key
	if err != nil {
		return nil, err
	}
	b, err := os.ReadFile(ps.local.PKI("ca.pem"))
	if err != nil {
		return nil, err
	}
	pool := x509.NewCertPool()
	pool.AppendCertsFromPEM(b)
	return &tls.Config{MinVersion: tls.VersionTLS13, Certificates: []tls.Certificate{pair}, RootCAs: pool, ServerName: address}, nil
}

const (
	PeerTime  = 5 * time.Second // how long another daemon may take to begin its answer
	MaxAnswer = 16 << 20        // bytes of its answer
)

// DialPeer opens an authenticated connection to another daemon.
func (ps *Peers) DialPeer(ctx context.Context, peer client.Node) (net.Conn, error) {
	conf, err := ps.peerTLS(peer.Address)
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, PeerTime)
	defer cancel()
	plain, err := ps.local.System.DialContext(ctx, "tcp", peer.Join)
	if err == nil {
		conn := tls.Client(plain, conf)
		if err = conn.HandshakeContext(ctx); err == nil {
			return conn, nil
		}
		plain.Close()
	}
	return nil, fmt.Errorf("the daemon of %s does not answer: %w", peer.Name, err)
}

// PeerClient returns an HTTP client for requests to one other daemon.
func (ps *Peers) PeerClient(peer client.Node, timeout time.Duration) *http.Client {
	return &http.Client{Timeout: timeout, Transport: &http.Transport{IdleConnTimeout: PeerTime,
		DialTLSContext: func(ctx context.Context, _, _ string) (net.Conn, error) { return ps.DialPeer(ctx, peer) }}}
}

// AskPeer asks another daemon, once. A timeout of 0 is none.
func (ps *Peers) AskPeer(ctx context.Context, peer client.Node, timeout time.Duration, method, path string, in, out any) error {
	httpClient := ps.PeerClient(peer, timeout)
	defer httpClient.CloseIdleConnections()
	return ps.AskBy(ctx, httpClient, peer, method, path, in, out)
}

// AskBy is AskPeer with a client that the caller keeps.
func (ps *Peers) AskBy(ctx context.Context, httpClient *http.Client, peer client.Node, method, path string, in, out any) error {
	var body io.Reader
	if in != nil {
		b, err := json.Marshal(in)
		if err != nil {
			return err
		}
		body = bytes.NewReader(b)
	}
	req, err := http.NewRequestWithContext(ctx, method, "https://"+peer.Join+PeerPath+path, body)
	if err != nil {
		return err
	}
	resp, err := httpClient.Do(req)
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	if resp.StatusCode != http.StatusOK {
		return client.Problem(resp)
	}
	if out == nil {
		return nil
	}
	return json.NewDecoder(io.LimitReader(resp.Body, MaxAnswer)).Decode(out)
}

// AskAny asks other daemons concurrently, and returns the first answer that fits.
func AskAny[T any](ctx context.Context, ps *Peers, peers []string, method, path string, in any, fits func(T) bool) (T, error) {
	type answer struct {
		v   T
		err error
	}
	ctx, cancel := context.WithTimeout(ctx, PeerTime)
	defer cancel()
	answers := make(chan answer, len(peers))
	for _, at := range peers {
		go func() {
			var a answer
			host, _, _ := net.SplitHostPort(at)
			peer := client.Node{Name: at, Address: host, Join: at}
			a.err = ps.AskPeer(ctx, peer, PeerTime, method, path, in, &a.v)
			answers <- a
		}()
	}
	errs := []error{errors.New("no other host could handle the request")}
	for range peers {
		a := <-answers
		if a.err == nil && fits(a.v) {
			return a.v, nil
		}
		errs = append(errs, a.err)
	}
	var none T
	return none, errors.Join(errs...)
}

// OrderTime is how long a primary on another host may take to carry out an order.
const OrderTime = time.Minute

// peerAnswer is what one of several hosts has answered.
type peerAnswer[T any] struct {
	Peer  client.Node
	Value T
	Err   error
}

// AskEach asks all other servers at once. Hosts that are known to be down get little time.
func AskEach[T any](ctx context.Context, ps *Peers, s *registry.Snapshot, path string) []peerAnswer[T] {
	return async.Map(ps.records.SnapshotPeers(s), func(peer client.Node) peerAnswer[T] {
		a, timeout := peerAnswer[T]{Peer: peer}, PeerTime
		if !s.IsAlive(peer.Name) { // its daemon may have only just started
			timeout = local.Tick
		}
		a.Err = ps.AskPeer(ctx, peer, timeout, "GET", path, nil, &a.Value)
		return a
	})
}
