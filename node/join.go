// SPDX-License-Identifier: Apache-2.0

package node

import (
	"bytes"
	"context"
	"crypto/rand"
	"crypto/sha256"
	"crypto/subtle"
	"crypto/tls"
	"crypto/x509"
	"encoding/base64"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"time"

	"tandem/etcd"
	"tandem/host/certs"
	"tandem/registry"
)

// InitRequest makes this host the first of a cluster.
type InitRequest struct {
	Name    string   `json:"name"`
	Address string   `json:"address"`
	Port    int      `json:"port,omitempty"`
	Domain  string   `json:"domain,omitempty"`
	Labels  []string `json:"labels,omitempty"`
	// An external etcd: its addresses, and PEM files on this host.
	Etcd     []string `json:"etcd,omitempty"`
	EtcdCA   string   `json:"etcd_ca,omitempty"`
	EtcdCert string   `json:"etcd_cert,omitempty"`
	EtcdKey  string   `json:"etcd_key,omitempty"`
}

// JoinRequest makes this host one more of a cluster.
type JoinRequest struct {
	Token   string   `json:"token"`
	Name    string   `json:"name"`
	Address string   `json:"address"`
	Port    int      `json:"port,omitempty"`
	Domain  string   `json:"domain,omitempty"`
	Labels  []string `json:"labels,omitempty"`
	Witness bool     `json:"witness,omitempty"` // refuse unless the daemon is a witness
}

// Token is what a host needs to join: where, whom to believe, and a secret. The
// fingerprint makes sure that the secret is told to no one else.
type Token struct {
	Join        []string `json:"j"` // HOST:PORT of nodes
	Fingerprint string   `json:"f"` // SHA-256 of the cluster's CA certificate
	Secret      string   `json:"s"`
}

const (
	tokenPrefix = "tandem1."
	tokenLife   = 24 * time.Hour
	joinPath    = "/v1/join"
	maxJoin     = 1 << 20 // bytes of a request or an answer
)

// String is a token as people copy it.
func (t Token) String() string {
	b, _ := json.Marshal(t)
	return tokenPrefix + base64.RawURLEncoding.EncodeToString(b)
}

// ParseToken reads a token.
func ParseToken(s string) (t Token, err error) {
	text, ok := strings.CutPrefix(strings.TrimSpace(s), tokenPrefix)
	b, err := base64.RawURLEncoding.DecodeString(text)
	if err == nil {
		err = json.Unmarshal(b, &t)
	}
	if !ok || err != nil || len(t.Join) == 0 || len(t.Fingerprint) != 2*sha256.Size || t.Secret == "" {
		return t, errors.New("this is not a join token: copy the whole token that tandem cluster token printed")
	}
	return t, nil
}

func hash(secret string) string {
	sum := sha256.Sum256([]byte(secret))
	return hex.EncodeToString(sum[:])
}

var errMember = errors.New("this host is already in a cluster")

// Init founds a cluster, and returns a token for the others.
func (n *Node) Init(ctx context.Context, r InitRequest) (token string, err error) {
	s := &settings{Name: r.Name, Address: r.Address, Port: r.Port, Domain: r.Domain, Labels: r.Labels,
		Cluster: rand.Text(), Embedded: len(r.Etcd) == 0, URLs: r.Etcd, CA: r.EtcdCA, Cert: r.EtcdCert, Key: r.EtcdKey}
	if s.Port == 0 {
		s.Port = DefaultPort
	}
	if err := s.check(); err != nil {
		return "", err
	}
	if n.opt.Witness {
		return "", errors.New("a witness cannot create a cluster: run tandem node and tandem cluster init on a host that will run VMs")
	}
	s.NoSync = os.Getenv("TANDEM_TEST_NOSYNC") != ""
	if s.Embedded {
		s.URLs, s.Members = []string{s.clientURL()}, s.Name+"="+s.peerURL()
	}
	err = n.become(s, func() error {
		if err := n.free(ctx, s); err != nil {
			return err
		}
		ca, err := certs.NewCA("tandem cluster " + s.Cluster)
		if err != nil {
			return err
		}
		if err := errors.Join(os.MkdirAll(n.pki(""), 0o700), etcd.WriteFile(n.pki(caKeyFile), ca.Whole(), 0o600)); err != nil {
			return err
		}
		t := registry.Trust{Round: 1, CA: ca.CertPEM, Since: time.Now().UTC()}
		if err := n.renew(ctx, s, t, nil); err != nil {
			return err
		}
		if err := n.enter(ctx, s); err != nil {
			return err
		}
		if err := n.client.Found(ctx); err != nil {
			return err
		}
		first, err := n.client.Load(ctx)
		if err == nil {
			err = n.client.SaveTrust(ctx, first, t)
		}
		if err != nil {
			return err
		}
		return n.register(ctx)
	})
	if err != nil {
		return "", err
	}
	return n.NewToken(ctx)
}

// become runs what makes this host a member; if that fails nothing of it stays.
func (n *Node) become(s *settings, f func() error) error {
	n.mu.Lock()
	taken := n.set != nil || n.becoming
	if !taken {
		n.becoming = true
	}
	n.mu.Unlock()
	if taken {
		return errMember
	}
	err := f()
	if err == nil {
		err = s.save(n.opt.State)
	}
	if err != nil {
		n.leave()
		for _, name := range []string{pkiDir, etcdDir, etcdFile, guardFile, settingsFile} {
			os.RemoveAll(filepath.Join(n.opt.State, name))
		}
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	n.becoming = false
	if err != nil {
		n.set = nil
	}
	return err
}

// register enters this node in the registry.
func (n *Node) register(ctx context.Context) error {
	for {
		s, err := n.client.Load(ctx)
		if err != nil {
			return err
		}
		rec := n.set.record()
		if is, err := n.identity(); err == nil {
			rec.Certificate.Key = certs.KeyID(is.leaf) // the rest follows: see tend
		}
		if n.server != nil {
			rec.Member = n.server.ID()
		}
		if was, is := s.Node(rec.Name); is {
			was.Member, rec = rec.Member, was
		}
		if err = n.client.SaveNode(ctx, s, rec); !errors.Is(err, etcd.ErrChanged) {
			return err
		}
	}
}

// NewToken lets hosts join for a day.
func (n *Node) NewToken(ctx context.Context) (string, error) {
	c, err := n.connected()
	if err != nil {
		return "", err
	}
	s, err := c.Load(ctx)
	if err != nil {
		return "", err
	}
	t := Token{Join: []string{n.set.joinAddr()}, Secret: rand.Text()}
	if t.Fingerprint, err = certs.Fingerprint(s.Trust.CA); err != nil {
		return "", err
	}
	for _, o := range s.Nodes {
		if _, up := s.Alive[o.Name]; up && o.Join != "" && o.Join != t.Join[0] {
			t.Join = append(t.Join, o.Join)
		}
	}
	return t.String(), c.PutToken(ctx, hash(t.Secret), tokenLife)
}

// admission is what a member asks and gets.
type admissionRequest struct {
	Secret  string `json:"secret"`
	Name    string `json:"name"`
	Address string `json:"address"`
	Peer    string `json:"peer"`
	Witness bool   `json:"witness"`
	Request []byte `json:"request"` // for a certificate
}

type admission struct {
	Cluster  string   `json:"cluster"`
	Cert     []byte   `json:"cert"`
	CA       []byte   `json:"ca"`
	CAKey    []byte   `json:"ca_key,omitempty"` // not for a witness
	Embedded bool     `json:"embedded"`
	Members  string   `json:"members,omitempty"`
	URLs     []string `json:"urls"`
	NoSync   bool     `json:"no_sync,omitempty"`
	// Of an external etcd.
	EtcdCA   []byte `json:"etcd_ca,omitempty"`
	EtcdCert []byte `json:"etcd_cert,omitempty"`
	EtcdKey  []byte `json:"etcd_key,omitempty"`
	Error    string `json:"error,omitempty"`
}

// Join makes this host a member: it is admitted by one, its etcd member starts without
// a vote, and gets one when it has caught up.
func (n *Node) Join(ctx context.Context, r JoinRequest) error {
	t, err := ParseToken(r.Token)
	if err != nil {
		return err
	}
	if r.Witness && !n.opt.Witness {
		return errors.New("this host runs tandem node, not tandem witness: run 'systemctl disable --now tandem-node' first, or leave out --witness")
	}
	s := &settings{Name: r.Name, Address: r.Address, Port: r.Port, Domain: r.Domain, Labels: r.Labels, Witness: n.opt.Witness, Joins: true}
	if s.Port == 0 {
		s.Port = DefaultPort
	}
	if err := s.check(); err != nil {
		return err
	}
	return n.become(s, func() (err error) {
		defer func() {
			if err != nil && s.Members != "" {
				n.leave()
				if err := n.withdrawMember(s); err != nil {
					n.opt.Log.Warn("could not undo the failed join; the cluster will clean up in a few minutes", "err", err)
				}
			}
			s.Joining = false
		}()
		if err := n.free(ctx, s); err != nil { // before anybody counts on it
			return err
		}
		request, key, err := certs.Request(s.Name)
		if err != nil {
			return err
		}
		a, err := ask(ctx, t, admissionRequest{t.Secret, s.Name, s.Address, s.peerURL(), s.Witness, request})
		if err != nil {
			return err
		}
		s.Cluster, s.Embedded, s.Members, s.URLs, s.NoSync = a.Cluster, a.Embedded, a.Members, a.URLs, a.NoSync
		s.NoMember = a.Embedded && a.Members == ""
		switch {
		case s.Witness && !s.Embedded:
			return errors.New("this cluster uses an external etcd, so it needs no witness")
		case s.Witness && s.NoMember:
			return errors.New("this cluster's etcd already has the maximum number of members, so it needs no witness")
		}
		if err := n.free(ctx, s); err != nil {
			return err
		}
		if err := n.keep(s, a, key); err != nil {
			return err
		}
		// From here on the member may take part: a crash must not forget that.
		s.Joining = true
		if err := s.save(n.opt.State); err != nil {
			return err
		}
		if err := n.enter(ctx, s); err != nil {
			return err
		}
		return n.finishJoin(ctx)
	})
}

// insist repeats f while its error is one that passes, until ctx ends.
func insist(ctx context.Context, passes func(error) bool, f func() error) error {
	for {
		err := f()
		if err == nil || !passes(err) {
			return err
		}
		select {
		case <-ctx.Done():
			return err
		case <-time.After(tick):
		}
	}
}

func silent(err error) bool { return errors.Is(err, etcd.ErrSilent) }

// askTime bounds the question to one node.
const askTime = 30 * time.Second

// ask asks the nodes of a token, one after the other, to be admitted. Only a server
// whose certificate is of the CA with the token's fingerprint is told the secret.
func ask(ctx context.Context, t Token, r admissionRequest) (a admission, err error) {
	body, err := json.Marshal(r)
	if err != nil {
		return a, err
	}
	client := http.Client{Timeout: askTime, Transport: &http.Transport{TLSClientConfig: &tls.Config{
		MinVersion: tls.VersionTLS13, InsecureSkipVerify: true, // checked below, by the fingerprint instead of a pool
		VerifyConnection: func(s tls.ConnectionState) error { return verify(s, t.Fingerprint) },
	}}}
	defer client.CloseIdleConnections()
	var errs []error
	for _, addr := range t.Join {
		req, err := http.NewRequestWithContext(ctx, http.MethodPost, "https://"+addr+joinPath, bytes.NewReader(body))
		if err != nil {
			return a, err
		}
		resp, err := client.Do(req)
		if err != nil {
			errs = append(errs, err)
			continue
		}
		err = json.NewDecoder(io.LimitReader(resp.Body, maxJoin)).Decode(&a)
		resp.Body.Close()
		switch {
		case err != nil:
			errs = append(errs, fmt.Errorf("%s: %w", addr, err))
			continue
		case a.Error != "":
			return a, fmt.Errorf("%s refused the join: %s", addr, a.Error)
		}
		if fp, err := certs.Fingerprint(a.CA); err != nil || fp != t.Fingerprint {
			return a, fmt.Errorf("the CA that %s sent does not match the token", addr)
		}
		return a, nil
	}
	return a, fmt.Errorf("could not join through any node that the token names: %w", errors.Join(errs...))
}

// verify checks that a server's chain ends in the CA of a fingerprint.
func verify(s tls.ConnectionState, fingerprint string) error {
	for _, ca := range s.PeerCertificates[1:] {
		sum := sha256.Sum256(ca.Raw)
		if subtle.ConstantTimeCompare([]byte(hex.EncodeToString(sum[:])), []byte(fingerprint)) != 1 {
			continue
		}
		pool := x509.NewCertPool()
		pool.AddCert(ca)
		_, err := s.PeerCertificates[0].Verify(x509.VerifyOptions{Roots: pool})
		return err
	}
	return errors.New("the token is for another cluster: the CA's fingerprint does not match")
}

// joinTLS shows our newest certificate and its CA, for verify. Whose certificate is asked for
// shows that he has its key: see admitted.
func (n *Node) joinTLS(*tls.ClientHelloInfo) (*tls.Config, error) {
	pair, err := tls.LoadX509KeyPair(n.pki(hostPair+".pem"), n.pki(hostPair+".key"))
	if err != nil {
		return nil, err
	}
	is, err := n.identity()
	if err != nil {
		return nil, err
	}
	cas, err := certs.Parse(is.ca)
	if err != nil {
		return nil, err
	}
	pair.Certificate = append(pair.Certificate, cas[0].Raw)
	return &tls.Config{MinVersion: tls.VersionTLS13, Certificates: []tls.Certificate{pair}, ClientAuth: tls.RequestClientCert}, nil
}

// serveJoins admits hosts that know a secret, until ctx ends. It is called with mu held.
func (n *Node) serveJoins(ctx context.Context) {
	mux := http.NewServeMux()
	mux.HandleFunc("POST "+joinPath, n.admit)
	n.servePeers(mux)
	srv := &http.Server{Handler: mux, ReadTimeout: 10 * time.Second, ErrorLog: nil,
		TLSNextProto: map[string]func(*http.Server, *tls.Conn, http.Handler){}, // HTTP/1.1 only, which can be upgraded
		TLSConfig:    &tls.Config{MinVersion: tls.VersionTLS13, GetConfigForClient: n.joinTLS}}
	addr := n.set.joinAddr()
	n.wg.Go(func() {
		ln, err := listen(ctx, addr)
		if err != nil {
			n.opt.Log.Warn("no host can join through this node", "err", err)
			return
		}
		srv.ServeTLS(ln, "", "")
	})
	context.AfterFunc(ctx, func() { srv.Close() })
}

// admitTime is how long a host that asks to join waits for etcd. It is shorter than askTime,
// so that the host learns why.
const admitTime = askTime - 5*time.Second

func (n *Node) admit(w http.ResponseWriter, r *http.Request) {
	var q admissionRequest
	var a admission
	err := json.NewDecoder(http.MaxBytesReader(w, r.Body, maxJoin)).Decode(&q)
	if err == nil {
		ctx, cancel := context.WithTimeout(r.Context(), admitTime)
		defer cancel()
		err = insist(ctx, silent, func() (err error) {
			a, err = n.admission(ctx, q)
			return err
		})
	}
	if err != nil {
		n.opt.Log.Warn("a host was not admitted", "from", r.RemoteAddr, "err", err)
		a = admission{Error: err.Error()}
	}
	w.Header().Set("Content-Type", "application/json")
	json.NewEncoder(w).Encode(a)
}

func (n *Node) admission(ctx context.Context, q admissionRequest) (a admission, err error) {
	c, err := n.connected()
	if err != nil {
		return a, err
	}
	switch known, err := c.HasToken(ctx, hash(q.Secret)); {
	case err != nil:
		return a, err
	case !known:
		return a, errors.New("the token is unknown or has expired (it is valid for one day): run tandem cluster token for a new one")
	}
	ip := net.ParseIP(q.Address)
	if !etcd.ValidName(q.Name) || ip == nil || !strings.HasPrefix(q.Peer, "https://"+net.JoinHostPort(q.Address, "")) {
		return a, fmt.Errorf("name %q or address %q is not valid", q.Name, q.Address)
	}
	s, err := c.Load(ctx)
	if err != nil {
		return a, err
	}
	if _, is := s.Node(q.Name); is {
		return a, fmt.Errorf("there is a node %s already: choose another name, or run tandem cluster remove %s first", q.Name, q.Name)
	}
	if a, err = n.issue(s.Trust, q.Request, q.Name, q.Address, q.Witness); err != nil {
		return a, err
	}
	a.Cluster, a.Embedded, a.NoSync, a.URLs = n.set.Cluster, n.set.Embedded, n.set.NoSync, n.set.urls()
	if !a.Embedded {
		for _, f := range []struct {
			path string
			to   *[]byte
		}{{n.set.CA, &a.EtcdCA}, {n.set.Cert, &a.EtcdCert}, {n.set.Key, &a.EtcdKey}} {
			if f.path == "" {
				continue
			}
			if *f.to, err = os.ReadFile(f.path); err != nil {
				return a, err
			}
		}
		return a, nil
	}
	list, err := c.Members(ctx)
	if err != nil {
		return a, err
	}
	if len(list)-len(voters(list)) >= etcd.MaxLearners && len(voters(list)) >= fewVoters {
		return a, nil // spares enough: it follows etcd without a member of its own
	}
	for _, m := range list {
		if _, is := s.Node(m.Name); is && m.Peer == q.Peer {
			return a, fmt.Errorf("%s is the address of node %s: give this host's own address, or run tandem cluster remove %s first if this host replaces that node", q.Address, m.Name, m.Name)
		}
	}
	a.Members, err = c.AddMember(ctx, q.Name, q.Peer)
	return a, err
}

// connected returns the connection to etcd, or why there is none.
func (n *Node) connected() (*etcd.Client, error) {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.client, n.outside()
}

// outside is why this host has no connection to etcd, if it has none. n.mu is held.
func (n *Node) outside() error {
	switch {
	case n.client != nil:
		return nil
	case n.hindered != nil:
		return n.hindered
	case n.set != nil:
		return fmt.Errorf("this host's daemon has not reached etcd yet, at %s: try again in a moment; if this persists, check that a majority of these hosts are up", strings.Join(n.set.urls(), ", "))
	}
	return errors.New("this host is not in a cluster: run tandem cluster init, or tandem cluster join with a token")
}
