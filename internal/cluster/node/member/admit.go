// SPDX-License-Identifier: Apache-2.0

package member

import (
	"context"
	"crypto/rand"
	"crypto/tls"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"os"
	"strings"
	"time"

	"tandem/client"
	"tandem/internal/base/certs"
	"tandem/internal/base/connlimit"
	"tandem/internal/base/release"
	"tandem/internal/cluster/api"
	"tandem/internal/cluster/etcd"
	"tandem/internal/cluster/node/keyring"
	"tandem/internal/cluster/node/local"
	"tandem/internal/cluster/node/peers"
	"tandem/internal/cluster/node/records"
	"tandem/internal/cluster/node/unique"
	"tandem/internal/cluster/registry"
)

// Admitter lets other hosts join, and serves them afterwards.
type Admitter struct {
	local      *local.Host
	records    *records.Records
	peers      *peers.Peers
	keys       *Keys
	keyring    *keyring.Keyring
	servePeers func(*http.ServeMux)
}

// NewAdmitter connects an Admitter to the parts that it uses.
func NewAdmitter(lh *local.Host, rc *records.Records, ps *peers.Peers, keys *Keys, ring *keyring.Keyring, servePeers func(*http.ServeMux)) *Admitter {
	return &Admitter{local: lh, records: rc, peers: ps, keys: keys, keyring: ring, servePeers: servePeers}
}

// NewToken returns a join token, which is valid for a day.
func (ad *Admitter) NewToken(ctx context.Context) (string, error) {
	c, err := ad.records.Connected()
	if err != nil {
		return "", err
	}
	s, err := c.Load(ctx)
	if err != nil {
		return "", err
	}
	t := client.JoinToken{Join: []string{ad.records.Settings().JoinAddr()}, Secret: rand.Text()}
	if t.Fingerprint, err = certs.Fingerprint(s.Trust.CA); err != nil {
		return "", err
	}
	for _, o := range s.Nodes {
		if _, up := s.Alive[o.Name]; up && o.Join != "" && o.Join != t.Join[0] {
			t.Join = append(t.Join, o.Join)
		}
	}
	return t.String(), c.PutToken(ctx, hashOf(t.Secret), client.TokenLife)
}

// joinTLS presents this host's newest certificate and its CA. It asks for the client's certificate, because a member is
// recognized by that certificate's key. A client that asks for keyring.ServerName is shown this host's machine key instead.
func (ad *Admitter) joinTLS(hello *tls.ClientHelloInfo) (*tls.Config, error) {
	if hello.ServerName == keyring.ServerName {
		return ad.keyring.TLS()
	}
	pair, err := tls.LoadX509KeyPair(ad.local.PKI(local.HostPair+".pem"), ad.local.PKI(local.HostPair+".key"))
	if err != nil {
		return nil, err
	}
	is, err := ad.peers.Identity()
	if err != nil {
		return nil, err
	}
	cas, err := certs.Parse(is.CA)
	if err != nil {
		return nil, err
	}
	pair.Certificate = append(pair.Certificate, cas[0].Raw)
	return &tls.Config{MinVersion: tls.VersionTLS13, Certificates: []tls.Certificate{pair}, ClientAuth: tls.RequestClientCert}, nil
}

// maxPeerConnections leaves room for the daemons' own requests beside those that they pass on for their clients.
const maxPeerConnections = 4 * api.MaxConnections

// ServeJoins admits hosts that know the secret of a join token, and serves the other daemons, until ctx ends.
func (ad *Admitter) ServeJoins(ctx context.Context, addr string, serveMachines func(*http.ServeMux)) {
	mux, connected := http.NewServeMux(), http.NewServeMux()
	serveMachines(mux)
	connected.HandleFunc("POST "+client.JoinPath, ad.admit)
	ad.servePeers(connected)
	mux.HandleFunc("/", func(w http.ResponseWriter, r *http.Request) {
		if _, err := ad.records.Connected(); err != nil {
			api.Tell(w, fmt.Errorf("the daemon on %s is not connected to etcd: tandem status says why", ad.records.Self()))
			return
		}
		connected.ServeHTTP(w, r)
	})
	srv := &http.Server{Handler: mux, ReadTimeout: 10 * time.Second, MaxHeaderBytes: 64 << 10, ErrorLog: slog.NewLogLogger(ad.local.Log.Handler(), slog.LevelDebug),
		TLSNextProto: map[string]func(*http.Server, *tls.Conn, http.Handler){}, // HTTP/1.1 only, which can be upgraded
		TLSConfig:    &tls.Config{MinVersion: tls.VersionTLS13, GetConfigForClient: ad.joinTLS}}
	connlimit.Apply(srv, maxPeerConnections)
	ad.local.Go(func() {
		ln, err := ad.local.Listen(ctx, addr)
		if err != nil {
			ad.local.Log.Warn("no host can join through this node", "err", err)
			return
		}
		_ = srv.ServeTLS(ln, "", "")
	})
	context.AfterFunc(ctx, func() { srv.Close() })
}

// maxMachines bounds the servers and witnesses of a cluster, each of which keeps connections to all others.
const maxMachines = 256

// admitTime is how long an admission waits for etcd. It is shorter than askTime, so that the joining host gets the reason for a
// failure before its own request times out.
const admitTime = askTime - 5*time.Second

func (ad *Admitter) admit(w http.ResponseWriter, r *http.Request) {
	var q admissionRequest
	var a admission
	err := json.NewDecoder(http.MaxBytesReader(w, r.Body, client.MaxJoin)).Decode(&q)
	if err == nil {
		ctx, cancel := context.WithTimeout(r.Context(), admitTime)
		defer cancel()
		err = local.RetryWhile(ctx, records.Silent, func() (err error) {
			a, err = ad.admission(ctx, q)
			return err
		})
	}
	if err != nil {
		ad.local.Log.Warn("a host was not admitted", "from", r.RemoteAddr, "err", err)
		a = admission{Error: err.Error()}
	}
	w.Header().Set("Content-Type", "application/json")
	_ = json.NewEncoder(w).Encode(a)
}

func (ad *Admitter) admission(ctx context.Context, q admissionRequest) (a admission, err error) {
	c, err := ad.records.Connected()
	if err != nil {
		return a, err
	}
	switch known, err := c.HasToken(ctx, hashOf(q.Secret)); {
	case err != nil:
		return a, err
	case !known:
		return a, errors.New("the token is unknown or has expired (it is valid for one day): run tandem cluster token for a new one")
	}
	ip := net.ParseIP(q.Address)
	if !etcd.ValidName(q.Name) || ip == nil || !strings.HasPrefix(q.Peer, "https://"+net.JoinHostPort(q.Address, "")) {
		return a, fmt.Errorf("name %q or address %q is not valid", q.Name, q.Address)
	}
	if err := release.Check(q.Name, release.Number(q.Release)); err != nil {
		return a, err
	}
	s, err := c.Load(ctx)
	if err != nil {
		return a, err
	}
	if _, is := s.Node(q.Name); is {
		return a, fmt.Errorf("there is a node %s already: choose another name, or run tandem cluster remove %s first", q.Name, q.Name)
	}
	if len(s.Nodes) >= maxMachines {
		return a, fmt.Errorf("the cluster has %d machines, and the limit is %d: run tandem cluster remove for those that are gone, or create another cluster", len(s.Nodes), maxMachines)
	}
	var list []etcd.Member
	if ad.records.Settings().Embedded {
		if list, err = c.Members(ctx); err != nil {
			return a, err
		}
	}
	if err := checkAddressFree(s, list, q); err != nil {
		return a, err
	}
	if err := c.ReserveName(ctx, q.Name, q.Peer); err != nil {
		return a, err
	}
	defer func() {
		if err != nil {
			_ = c.ReleaseName(ctx, q.Name, q.Peer) // otherwise the reservation expires
		}
	}()
	if err := ad.forgetPredecessor(ctx, c, s, q); err != nil {
		return a, err
	}
	if a, err = ad.keys.issue(s.Trust, q.Request, q.Name, q.Address, q.Witness); err != nil {
		return a, err
	}
	a.Cluster, a.Embedded, a.URLs = ad.records.Settings().Cluster, ad.records.Settings().Embedded, ad.records.Settings().EtcdURLs()
	if !a.Embedded {
		for _, f := range []struct {
			path string
			to   *[]byte
		}{{ad.records.Settings().CA, &a.EtcdCA}, {ad.records.Settings().Cert, &a.EtcdCert}, {ad.records.Settings().Key, &a.EtcdKey}} {
			if f.path == "" {
				continue
			}
			if *f.to, err = os.ReadFile(f.path); err != nil {
				return a, err
			}
		}
		return a, nil
	}
	if len(list)-len(records.Voters(list)) >= etcd.MaxLearners && len(records.Voters(list)) >= fewVoters {
		return a, nil // there are enough spares, so the new host uses etcd without a member of its own
	}
	a.Members, err = c.AddMember(ctx, q.Name, q.Peer)
	return a, err
}

// checkAddressFree refuses a host whose address belongs to another machine or to a VM.
func checkAddressFree(s *registry.Snapshot, members []etcd.Member, q admissionRequest) error {
	for _, m := range members {
		if _, is := s.Node(m.Name); is && m.Peer == q.Peer {
			return fmt.Errorf("%s is the address of node %s: give this host's own address, or run tandem cluster remove %s first if this host replaces that node", q.Address, m.Name, m.Name)
		}
	}
	_, err := unique.Rules{}.Node(s, client.Node{Name: q.Name, Address: q.Address})
	return err
}

// forgetPredecessor deletes what is left of a removed machine with the new host's name. Its removal may have been interrupted.
func (ad *Admitter) forgetPredecessor(ctx context.Context, c *etcd.Client, s *registry.Snapshot, q admissionRequest) error {
	if _, hadDisks := s.Storage[q.Name]; hadDisks && q.Witness { // A server replaces that report with its own.
		if err := c.SaveStorage(ctx, s, q.Name, nil); err != nil {
			return err
		}
	}
	return ad.records.ForgetServer(ctx, q.Name)
}

// CreateToken returns a new join token.
func (ad *Admitter) CreateToken(ctx context.Context) (map[string]string, error) {
	token, err := ad.NewToken(ctx)
	return map[string]string{"token": token}, err
}

// WithdrawTokens revokes all join tokens.
func (ad *Admitter) WithdrawTokens(ctx context.Context) (struct{}, error) {
	c, err := ad.records.Connected()
	if err != nil {
		return struct{}{}, err
	}
	return struct{}{}, c.DropTokens(ctx)
}
