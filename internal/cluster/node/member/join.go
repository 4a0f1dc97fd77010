// SPDX-License-Identifier: Apache-2.0

package member

import (
	"bytes"
	"cmp"
	"context"
	"crypto/rand"
	"crypto/sha256"
	"crypto/subtle"
	"crypto/tls"
	"crypto/x509"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"time"

	"tandem/client"
	"tandem/internal/base/certs"
	"tandem/internal/base/release"
	"tandem/internal/base/seal"
	"tandem/internal/cluster/api"
	"tandem/internal/cluster/etcd"
	"tandem/internal/cluster/node/keyring"
	"tandem/internal/cluster/node/local"
	"tandem/internal/cluster/registry"
)

func hashOf(secret string) string {
	sum := sha256.Sum256([]byte(secret))
	return hex.EncodeToString(sum[:])
}

var errMember = errors.New("this host is already in a cluster")

// Init founds a cluster, and returns a token for the others.
func (mb *Member) Init(ctx context.Context, r client.InitRequest) (token string, err error) {
	s := &local.Settings{Name: r.Name, Address: r.Address, Port: cmp.Or(r.Port, client.DefaultPort), Domain: r.Domain, Labels: r.Labels,
		Cluster: rand.Text(), Embedded: len(r.Etcd) == 0, URLs: r.Etcd, CA: r.EtcdCA, Cert: r.EtcdCert, Key: r.EtcdKey}
	if err := s.Check(); err != nil {
		return "", err
	}
	if mb.local.Witness {
		return "", errors.New("a witness cannot create a cluster: run tandem node and tandem cluster init on a host that will run VMs")
	}
	if s.Embedded {
		s.URLs, s.Members = []string{s.ClientURL()}, s.Name+"="+s.PeerURL()
	}
	err = mb.becomeMember(s, func() error {
		if err := mb.checkAddress(ctx, s); err != nil {
			return err
		}
		// The machines of its last cluster will know this host, if it recovers that.
		if err := mb.keyring.Change(func(k *keyring.State) { *k = keyring.State{Seed: k.Seed, Machines: k.Machines} }); err != nil {
			return err
		}
		ca, sealKey, err := mb.keys.newStrictCA("tandem cluster " + s.Cluster)
		if err != nil {
			return err
		}
		if err := etcd.WriteFile(mb.local.PKI(local.CAKeyFile), ca.Whole(), 0o600); err != nil {
			return err
		}
		t := registry.Trust{Round: 1, CA: ca.CertPEM, Since: time.Now().UTC(), SealKey: sealKey}
		if err := mb.keys.renew(ctx, s, t, nil); err != nil {
			return err
		}
		if err := mb.connect(ctx, s, unguided{}); err != nil {
			return err
		}
		if err := mb.records.Client().Found(ctx); err != nil {
			return err
		}
		first, err := mb.records.Client().Load(ctx)
		if err == nil {
			err = mb.records.Client().SaveTrust(ctx, first, t)
		}
		if err == nil {
			err = mb.records.Client().SaveOptions(ctx, first, client.ClusterOptions{TieBreaker: s.Embedded})
		}
		if err != nil {
			return err
		}
		return mb.register(ctx)
	})
	if err != nil {
		return "", err
	}
	mb.awaitUp(ctx)
	return mb.admitter.NewToken(ctx)
}

// awaitUp waits a moment until a new server has reported itself and its drive, so that the next command can put a VM on it.
func (mb *Member) awaitUp(ctx context.Context) {
	mb.local.Kick()
	mb.records.Changed.Raise()
	mb.records.AwaitFor(ctx, local.FindTime, func(s *registry.Snapshot) bool {
		_, up := s.Alive[mb.records.Self()]
		_, hasDrive := s.Storage[mb.records.Self()]
		return mb.local.Witness || up && hasDrive
	})
}

// becomeMember runs the steps that make this host a member, and undoes them if one fails.
func (mb *Member) becomeMember(s *local.Settings, f func() error) error {
	mb.mu.Lock()
	taken := mb.records.Settings() != nil || mb.becoming || mb.life.Err() != nil
	if !taken {
		mb.becoming = true
		mb.local.Add(1) // a daemon that stops waits for the undoing
		defer mb.local.Done()
	}
	mb.mu.Unlock()
	if taken {
		return errMember
	}
	err := f()
	if err == nil {
		err = s.Save(mb.local.State)
	}
	if err != nil {
		mb.Disconnect()
		for _, name := range []string{local.PKIDir, local.EtcdDir, local.EtcdFile, local.GuardFile, local.SettingsFile} {
			os.RemoveAll(filepath.Join(mb.local.State, name))
		}
	}
	mb.mu.Lock()
	defer mb.mu.Unlock()
	mb.becoming = false
	if err != nil {
		mb.records.SetSettings(nil)
	}
	if err != nil && mb.stopPort != nil {
		mb.stopPort()
		mb.stopPort = nil
	}
	return err
}

// register enters this node in the registry.
func (mb *Member) register(ctx context.Context) error {
	c, err := mb.records.Connected()
	if err != nil {
		return err
	}
	for {
		s, err := c.Load(ctx)
		if err != nil {
			return err
		}
		rec := mb.records.Settings().Record()
		rec.MachineKey = mb.keyring.Public()
		if is, err := mb.peers.Identity(); err == nil {
			rec.Certificate.Key = certs.KeyID(is.Leaf) // the rest follows: see tend
		}
		if server := mb.embedded(); server != nil {
			rec.Member = server.ID()
		}
		if was, is := s.Node(rec.Name); is {
			if was.MachineKey != "" && was.MachineKey != rec.MachineKey && was.Join != rec.Join {
				return fmt.Errorf("another host, at %s, has joined as %s: join with another name", was.Address, rec.Name)
			}
			was.Member, rec = rec.Member, was
		}
		if err = c.SaveNode(ctx, s, rec); !errors.Is(err, etcd.ErrChanged) {
			return err
		}
	}
}

// admission is what a member asks and gets.
type admissionRequest struct {
	Secret  string `json:"secret"`
	Name    string `json:"name"`
	Address string `json:"address"`
	Peer    string `json:"peer"`
	Witness bool   `json:"witness"`
	Request []byte `json:"request"` // for a certificate

	Release client.Release `json:"release,omitempty"`
}

type admission struct {
	Cluster  string   `json:"cluster"`
	Cert     []byte   `json:"cert"`
	CA       []byte   `json:"ca"`
	CAKey    []byte   `json:"ca_key,omitempty"` // not for a witness
	Embedded bool     `json:"embedded"`
	Members  string   `json:"members,omitempty"`
	URLs     []string `json:"urls"`
	// Of an external etcd.
	EtcdCA   []byte `json:"etcd_ca,omitempty"`
	EtcdCert []byte `json:"etcd_cert,omitempty"`
	EtcdKey  []byte `json:"etcd_key,omitempty"`
	Error    string `json:"error,omitempty"`

	SealKeys seal.Keys `json:"seal_keys,omitempty"` // not for a witness
}

// Join makes this host a member: it is admitted by one, its etcd member starts without
// a vote, and gets one when it has caught up.
func (mb *Member) Join(ctx context.Context, r client.JoinRequest) error {
	t, err := client.ParseJoinToken(r.Token)
	if err != nil {
		return err
	}
	if r.Witness && !mb.local.Witness {
		return errors.New("this host runs tandem node, not tandem witness: run 'systemctl disable --now tandem-node' first, or leave out --witness")
	}
	s := &local.Settings{Name: r.Name, Address: r.Address, Port: cmp.Or(r.Port, client.DefaultPort), Domain: r.Domain, Labels: r.Labels, Witness: mb.local.Witness, Joins: true}
	if err := s.Check(); err != nil {
		return err
	}
	err = mb.becomeMember(s, func() (err error) {
		defer func() {
			if err != nil && s.Members != "" {
				mb.Disconnect()
				if err := mb.withdrawMember(s); err != nil {
					mb.local.Log.Warn("could not undo the failed join; the cluster will clean up in a few minutes", "err", err)
				}
			}
			s.Joining = false
		}()
		if err := mb.checkAddress(ctx, s); err != nil { // before anybody counts on it
			return err
		}
		request, key, err := certs.Request(s.Name)
		if err != nil {
			return err
		}
		a, err := mb.ask(ctx, t, admissionRequest{t.Secret, s.Name, s.Address, s.PeerURL(), s.Witness, request, client.Release(release.Current)})
		if err != nil {
			return err
		}
		s.Cluster, s.Embedded, s.Members, s.URLs = a.Cluster, a.Embedded, a.Members, a.URLs
		s.NoMember = a.Embedded && a.Members == ""
		switch {
		case s.Witness && !s.Embedded:
			return errors.New("this cluster uses an external etcd, so it needs no witness")
		case s.Witness && s.NoMember:
			return errors.New("this cluster's etcd already has the maximum number of members, so it needs no witness")
		}
		if err := mb.checkAddress(ctx, s); err != nil {
			return err
		}
		if err := mb.keys.save(s, a, key); err != nil {
			return err
		}
		if err := mb.keyring.Reset(); err != nil {
			return err
		}
		// From here on the member may take part: a crash must not forget that.
		s.Joining = true
		if err := s.Save(mb.local.State); err != nil {
			return err
		}
		if err := mb.connect(ctx, s, unguided{}); err != nil {
			return err
		}
		return mb.finishJoin(ctx)
	})
	if err == nil {
		mb.awaitUp(ctx)
	}
	return err
}

// askTime bounds the question to one node.
const askTime = 30 * time.Second

// ask asks the nodes of a token, one after the other, to be admitted. Only a server
// whose certificate is of the CA with the token's fingerprint is told the secret.
func (mb *Member) ask(ctx context.Context, t client.JoinToken, r admissionRequest) (a admission, err error) {
	body, err := json.Marshal(r)
	if err != nil {
		return a, err
	}
	caller := http.Client{Timeout: askTime, Transport: &http.Transport{DialContext: mb.local.System.DialContext, TLSClientConfig: &tls.Config{
		MinVersion: tls.VersionTLS13, InsecureSkipVerify: true, // checked below, by the fingerprint instead of a pool
		VerifyConnection: func(s tls.ConnectionState) error { return verify(s, t.Fingerprint) },
	}}}
	defer caller.CloseIdleConnections()
	var errs []error
	for _, addr := range t.Join {
		req, err := http.NewRequestWithContext(ctx, http.MethodPost, "https://"+addr+client.JoinPath, bytes.NewReader(body))
		if err != nil {
			return a, err
		}
		resp, err := caller.Do(req)
		if err != nil {
			errs = append(errs, err)
			continue
		}
		err = json.NewDecoder(io.LimitReader(resp.Body, client.MaxJoin)).Decode(&a)
		resp.Body.Close()
		switch {
		case err != nil:
			errs = append(errs, fmt.Errorf("%s: %w", addr, err))
			continue
		case resp.StatusCode == http.StatusServiceUnavailable:
			errs, a = append(errs, fmt.Errorf("%s: %s", addr, a.Error)), admission{}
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

// joinTime bounds a join, including the start of etcd.
const joinTime = 3 * time.Minute

// InitCluster founds a cluster at an operator's request.
func (mb *Member) InitCluster(_ context.Context, q client.InitRequest) (map[string]string, error) {
	ctx, cancel := context.WithTimeout(mb.life, joinTime)
	defer cancel()
	token, err := mb.Init(ctx, q)
	if err != nil {
		return nil, api.Fail(http.StatusBadRequest, err)
	}
	return map[string]string{"token": token}, nil
}

// JoinCluster joins a cluster at an operator's request.
func (mb *Member) JoinCluster(_ context.Context, q client.JoinRequest) (struct{}, error) {
	ctx, cancel := context.WithTimeout(mb.life, joinTime)
	defer cancel()
	if err := mb.Join(ctx, q); err != nil {
		return struct{}{}, api.Fail(http.StatusBadRequest, err)
	}
	return struct{}{}, nil
}
