// SPDX-License-Identifier: Apache-2.0

// Package etcd keeps what a cluster must agree on in etcd: who holds each VM
// (Arbiter, the paper's test-and-set, §2.3), which hosts there are, what operators
// want and what was observed (package registry). The etcd is an external one or the one
// that runs inside `tandem node` (Server).
//
//	/tandem/cluster             Identity: which cluster this is, and its generation
//	/tandem/nodes/NODE          Node: a member, for good
//	/tandem/alive/NODE          Alive: that it is heard, by a lease
//	/tandem/vms/VM              VM: what is wanted
//	/tandem/secrets/VM          the certificates of a VM's replicas
//	/tandem/claims/VM           who holds it: never deleted, as stores remember epochs too
//	/tandem/states/VM           State: what was done about it
//	/tandem/copies/VM/NODE      Copy: what NODE's daemon says of its process
//	/tandem/events/VM/TIME-…    Event, a bounded number for each VM
//	/tandem/availability/VM/DAY availability.Day: when the VM has served, for five years
//	/tandem/tokens/HASH         a secret that lets a host join, by a lease
//	/tandem/api-tokens/ID       APIToken: what a token of the API allows, by a lease if it expires
//	/tandem/revoked-tokens/ID   empty: that token was revoked
//	/tandem/trust/ca            Trust: the CAs by which nodes know each other
//	/tandem/progress/NODE       Progress: how far its replicated disks have been written
//	/tandem/fences/NODE       changes when writes of NODE that got no answer must no longer be applied
//	/tandem/origins/CLUSTER     Origin: a cluster that this one was recovered from
//	/tandem/probe               unused; releases before 0.8 wrote it
//
// # An etcd that forgot
//
// A majority of disks that were wiped, or a backup put in their place, would bring
// back records from before a claim: the same epoch could be won twice. So each node
// keeps on its own disk what etcd must not fall behind (the guard file): the
// cluster's identity, its generation and the newest revision seen. An etcd that
// shows less counts as unreachable. Running pairs go on, nothing is claimed and
// nothing is planned, until an operator has looked and confirms (Confirm), which
// counts the generation up; the other nodes follow that.
//
// What this can't see: a backup that is newer than what every node that still
// answers has seen. A primary that claimed an epoch while its backup's host was cut
// off, and whose claim is then lost by such a restore, needs both failures at once.
//
// # Why do etcd's members authorize by certificate, and not with etcd's roles?
//
// Roles are switched on for all members at once, which would lock out older daemons and running replicas during an
// upgrade. They do not protect the peer port, and can't refuse a damaged claim, which would keep every daemon from
// reading the records. A rule in each member needs no stored state and no further round trip.
//
// # Why does a daemon ask only its own member of etcd?
//
// etcd's client takes turns among its addresses, so for some seconds after a host has died, every third request is
// lost. A write cannot simply be sent again, because it may have happened. The daemon's own member dies only together
// with it. If that member has no vote, no leader or no working drive, the daemon asks the voters that work. Claims
// cannot wait for that choice, so they go to all members at once.
//
// # Why does etcd not check a peer's source address?
//
// A host may be reached at one address and connect from another. Its certificate proves membership.
package etcd

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"
	"google.golang.org/grpc"
	"google.golang.org/grpc/backoff"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"tandem/internal/base/async"
	"tandem/internal/base/certs"
	"tandem/internal/base/textfile"
	"tandem/internal/cluster/registry"
)

const (
	root        = "/tandem/"
	identityKey = root + "cluster"

	dialTimeout = 2 * time.Second
	// requestTimeout bounds one request. It is longer than an election takes when the
	// leader's host dies, which a request that is sent again then meets.
	requestTimeout = 2 * time.Second
	// reconnectMax is the longest pause before a member that was lost is tried again.
	reconnectMax = time.Second
)

// Config says how etcd is reached. A node keeps it as a file for its replicas.
type Config struct {
	Endpoints []string `json:"endpoints"`      // https://HOST:PORT
	CA        string   `json:"ca,omitempty"`   // PEM files
	Cert      string   `json:"cert,omitempty"` // our own, if etcd asks for one
	Key       string   `json:"key,omitempty"`
	Cluster   string   `json:"cluster"` // registry.Identity.ID
	Node      string   `json:"node"`    // who claims
	Guard     string   `json:"guard"`   // file on the node's own disk
	Ties      TieDir   `json:"ties,omitempty"`
}

// LoadConfig reads a Config that a node has written.
func LoadConfig(path string) (cfg Config, err error) {
	b, err := textfile.Read(path, 1<<20)
	if err != nil {
		return cfg, fmt.Errorf("etcd: %w; tandem node writes this file", err)
	}
	if err := json.Unmarshal(b, &cfg); err != nil {
		return cfg, fmt.Errorf("etcd: %s is damaged (%w); restart tandem node, which writes it again", path, err)
	}
	return cfg, nil
}

// Client is a connection to the cluster's etcd. Its methods may be called by
// several goroutines.
type Client struct {
	cfg    Config
	via    Provider
	conn   Conn
	c      *clientv3.Client
	guard  guard
	fence  *fence // nil for an Arbiter, whose writes all have conditions, and must take one round trip
	rules  Rules  // nil unless Enforce was called
	view   view
	probes stopwatch
	leader atomic.Pointer[Client] // a Hearing's connection to the leader, or nil

	remembered atomic.Int64  // see Remember
	term       atomic.Uint64 // of raft, in the last answer
	forgot     atomic.Bool   // the last answer was that of an etcd that has lost data
}

// ErrForgot is wrapped by errors of an etcd that was wiped or restored.
var ErrForgot = errors.New("etcd has lost data or was rolled back")

// Dial connects to etcd; it does not wait for an answer.
func Dial(cfg Config) (*Client, error) {
	conf, err := loadTLS(cfg)
	if err != nil {
		return nil, err
	}
	c, err := clientv3.New(clientv3.Config{
		Endpoints: cfg.Endpoints, TLS: conf, DialTimeout: dialTimeout,
		DialKeepAliveTime: 10 * time.Second, DialKeepAliveTimeout: 2 * time.Second,
		DialOptions: []grpc.DialOption{grpc.WithNoProxy(), grpc.WithIdleTimeout(0), grpc.WithConnectParams(grpc.ConnectParams{MinConnectTimeout: dialTimeout,
			Backoff: backoff.Config{BaseDelay: 50 * time.Millisecond, Multiplier: 1.6, Jitter: 0.2, MaxDelay: reconnectMax}})},
		Logger: zap.NewNop(),
	})
	if err != nil {
		return nil, fmt.Errorf("etcd at %v: %w", cfg.Endpoints, err)
	}
	return Over(Real{}, c, realConn{c.ActiveConnection(), c}, cfg), nil
}

// Over returns a Client that uses a connection of a Provider.
func Over(via Provider, c *clientv3.Client, conn Conn, cfg Config) *Client {
	return &Client{cfg: cfg, via: via, conn: conn, c: c, fence: &fence{}, guard: guard{path: cfg.Guard, cluster: cfg.Cluster}, view: view{fresh: map[string]registry.Fresh{}}}
}

// Close ends the connection.
func (c *Client) Close() error { return c.c.Close() }

// ID tells clusters apart.
func (c *Client) ID() string { return c.cfg.Cluster }

// SetEndpoints says which members to ask from now on. An empty list changes nothing.
func (c *Client) SetEndpoints(list []string) {
	if len(list) > 0 && !slices.Equal(list, c.conn.Endpoints()) {
		c.conn.SetEndpoints(list...)
	}
}

func loadTLS(cfg Config) (*tls.Config, error) {
	conf := &tls.Config{MinVersion: tls.VersionTLS12}
	if cfg.CA != "" {
		b, err := certs.ReadFile(cfg.CA)
		if err != nil {
			return nil, fmt.Errorf("etcd's CA: %w", err)
		}
		conf.RootCAs = x509.NewCertPool()
		if !conf.RootCAs.AppendCertsFromPEM(b) {
			return nil, fmt.Errorf("etcd's CA: %s holds no certificate", cfg.CA)
		}
	}
	if cfg.Cert != "" {
		if _, err := certs.LoadKeyPair(cfg.Cert, cfg.Key); err != nil {
			return nil, fmt.Errorf("the certificate for etcd: %w", err)
		}
		conf.GetClientCertificate = func(*tls.CertificateRequestInfo) (*tls.Certificate, error) { // which may be another one by then
			pair, err := certs.LoadKeyPair(cfg.Cert, cfg.Key)
			return &pair, err
		}
	}
	for _, e := range cfg.Endpoints {
		if len(e) < 8 || e[:8] != "https://" {
			return nil, fmt.Errorf("etcd at %s: only https:// is supported, because anyone who can write to etcd can take over any VM", e)
		}
	}
	return conf, nil
}

// Found makes this etcd the home of a new cluster; a cluster that is there is kept
// and refused.
func (c *Client) Found(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, 5*requestTimeout)
	defer cancel()
	id := registry.Identity{ID: c.cfg.Cluster, Generation: 1, Made: time.Now().UTC()}
	resp, err := c.c.Txn(ctx).If(absent(identityKey)).Then(clientv3.OpPut(identityKey, encode(id))).Else(clientv3.OpGet(identityKey)).Commit()
	if err != nil {
		return fmt.Errorf("etcd: create the cluster's record: %w", err)
	}
	if !resp.Succeeded {
		var is registry.Identity
		if kvs := resp.Responses[0].GetResponseRange().GetKvs(); len(kvs) == 1 && json.Unmarshal(kvs[0].Value, &is) == nil && is.ID == id.ID {
			return nil
		}
		return errors.New("etcd: it holds another tandem cluster: join that cluster, or remove the keys under " + root)
	}
	return c.guard.set(1, resp.Header.Revision)
}

// Confirm accepts an etcd that was wiped or restored from a backup: what it says
// counts from now on, for every node. The operator has made sure that what it
// forgot does no harm.
func (c *Client) Confirm(ctx context.Context) error { return c.BeginGeneration(ctx, 0, time.Now()) }

// BeginGeneration is Confirm for a generation that must be higher than some other. decided is the time of the operator's
// decision, and is zero if the daemon acts by itself.
func (c *Client) BeginGeneration(ctx context.Context, above uint64, decided time.Time) error {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	got, err := c.c.Get(ctx, identityKey)
	if err != nil {
		return failed(err)
	}
	id := registry.Identity{ID: c.cfg.Cluster, Made: time.Now().UTC()}
	guard := absent(identityKey)
	if len(got.Kvs) == 1 {
		if err := json.Unmarshal(got.Kvs[0].Value, &id); err != nil || id.ID != c.cfg.Cluster {
			return fmt.Errorf("etcd: it holds another cluster (%.60q): check that the etcd addresses are right", got.Kvs[0].Value)
		}
		guard = clientv3.Compare(clientv3.ModRevision(identityKey), "=", got.Kvs[0].ModRevision)
	}
	floor, err := c.guard.read()
	if err != nil {
		return err
	}
	id.Generation, id.By = max(id.Generation, floor.Generation, above)+1, c.cfg.Node
	if decided.After(id.Confirmed) { // this host's clock may be behind
		id.Confirmed = decided.UTC()
	}
	resp, err := c.c.Txn(ctx).If(guard).Then(clientv3.OpPut(identityKey, encode(id))).Commit()
	switch {
	case err != nil:
		return failed(err)
	case !resp.Succeeded:
		return errors.New("etcd: another node confirmed at the same time")
	}
	return c.guard.set(id.Generation, resp.Header.Revision)
}

// Remember writes down how far etcd has come, so that less is known for a loss.
func (c *Client) Remember() error { return c.remember(&c.view.revision) }

// RememberSparingly is Remember for a witness's memory card. It leaves the revisions that only record the progress of disks to the servers.
func (c *Client) RememberSparingly() error { return c.remember(&c.view.notable) }

// remember is given a field of the view.
func (c *Client) remember(field *int64) error {
	c.view.mu.Lock()
	identity, revision := c.view.kvs[identityKey], *field
	c.view.mu.Unlock()
	var id registry.Identity
	if revision == c.remembered.Load() || json.Unmarshal(identity.GetValue(), &id) != nil {
		return nil
	}
	err := c.guard.update(func(r *guardRecord) bool {
		later := r.Generation == id.Generation && revision > r.Revision // the view may be from before a confirmed restore
		r.Revision = revision
		return later
	})
	if err == nil {
		c.remembered.Store(revision)
	}
	return err
}

// ErrSilent is that too few members of etcd answer.
var ErrSilent = errors.New("etcd does not answer")

// failed says why etcd did not do what it was asked for.
func failed(err error) error {
	var e rpctypes.EtcdError
	if errors.Is(err, rpctypes.ErrNoSpace) {
		return ErrFull
	}
	if errors.Is(err, context.DeadlineExceeded) || errors.As(err, &e) && e.Code() == codes.Unavailable || status.Code(err) == codes.Unavailable {
		return fmt.Errorf("%w (%w)", ErrSilent, err)
	}
	return fmt.Errorf("etcd: %w", err)
}

// transact runs operations of which the first must be the read of the identity, and
// judges the answer by it.
func (c *Client) transact(ctx context.Context, when []clientv3.Cmp, then, otherwise []clientv3.Op) (*clientv3.TxnResponse, error) {
	if c.forgot.Load() && !onlyReads(then) { // each write would bring its revision closer to the one that hides the loss
		if _, err := c.transact(ctx, nil, nil, nil); err != nil {
			return nil, err
		}
	}
	floor, err := c.guard.read() // before the question: meanwhile others may raise it
	if err != nil {
		return nil, err
	}
	id := clientv3.OpGet(identityKey)
	then, otherwise = append([]clientv3.Op{id}, then...), append([]clientv3.Op{id}, otherwise...)
	writes := !onlyReads(then) || !onlyReads(otherwise)
	commit := func(ctx context.Context) (*clientv3.TxnResponse, error) {
		if writes && c.fence != nil {
			return c.commitFenced(ctx, when, then, otherwise)
		}
		return c.c.Txn(ctx).If(when...).Then(then...).Else(otherwise...).Commit()
	}
	var resp *clientv3.TxnResponse
	for end := time.Now().Add(electionWait); ; {
		if writes {
			resp, err = c.write(ctx, commit)
			break
		}
		resp, err = commit(ctx)
		elects := errors.Is(err, rpctypes.ErrLeaderChanged) || errors.Is(err, rpctypes.ErrNoLeader)
		if !elects || time.Now().After(end) {
			break
		}
		async.Sleep(ctx, electionWait/30)
	}
	if err != nil {
		return nil, failed(err)
	}
	var is registry.Identity
	if kvs := resp.Responses[0].GetResponseRange().GetKvs(); len(kvs) == 1 {
		if err := json.Unmarshal(kvs[0].Value, &is); err != nil {
			return nil, fmt.Errorf("%w: its record of the cluster is damaged", ErrForgot)
		}
	}
	c.term.Store(resp.Header.RaftTerm)
	c.view.saw(resp.Header.Revision)
	err = c.guard.check(floor, is, resp.Header.Revision)
	c.forgot.Store(errors.Is(err, ErrForgot))
	return resp, err
}

// electionWait is how long a read is asked for again while etcd elects a leader. A
// write that was answered so may have happened, which its caller must find out.
const electionWait = 3 * time.Second

func onlyReads(ops []clientv3.Op) bool {
	return !slices.ContainsFunc(ops, func(op clientv3.Op) bool { return !op.IsGet() })
}

// ours compares the cluster's record, so that nothing is ever written to an etcd
// that was wiped.
func (c *Client) ours() clientv3.Cmp {
	return clientv3.Compare(clientv3.CreateRevision(identityKey), ">", 0)
}

func absent(key string) clientv3.Cmp {
	return clientv3.Compare(clientv3.CreateRevision(key), "=", 0)
}

func unchanged(key string, revision int64) clientv3.Cmp {
	return clientv3.Compare(clientv3.ModRevision(key), "=", revision)
}

func encode(v any) string {
	b, err := json.Marshal(v)
	if err != nil {
		panic(err) // our own types always can
	}
	return string(b)
}

// ranged returns what operation i of a transaction read, the identity not counted.
func ranged(resp *clientv3.TxnResponse, i int) *pb.RangeResponse {
	if r := resp.Responses[i+1].GetResponseRange(); r != nil {
		return r
	}
	return &pb.RangeResponse{}
}
