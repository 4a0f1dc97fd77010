// SPDX-License-Identifier: Apache-2.0

package etcd

import (
	"cmp"
	"context"
	"encoding/json"
	"slices"
	"strings"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	clientv3 "go.etcd.io/etcd/client/v3"

	"tandem/client"
	"tandem/internal/cluster/registry"
)

// Dump holds the permanent records of one member, in the order in which they were written. A new etcd can be filled from it.
type Dump struct {
	Revision int64    `json:"revision"`
	Records  []Record `json:"records"`
}

// Record is one key of etcd.
type Record struct {
	Key   string `json:"key"`
	Value []byte `json:"value"`
}

const (
	apiTokensKey = root + "api-tokens/"
	originsKey   = root + "origins/"
)

// Read returns the keys under a prefix as far as this member has applied its log. It needs no quorum. The revision is 0
// if the member has stopped.
func (s *Server) Read(prefix string) (kvs []*mvccpb.KeyValue, revision int64) {
	answer := make(chan *pb.RangeResponse, 1)
	s.e.Server.GoAttach(func() { // which keeps the member from closing its database meanwhile
		resp, _ := s.e.Server.Range(context.Background(), &pb.RangeRequest{Key: []byte(prefix), RangeEnd: []byte(clientv3.GetPrefixRangeEnd(prefix)), Serializable: true})
		answer <- resp
	})
	select {
	case resp := <-answer:
		return resp.GetKvs(), resp.GetHeader().GetRevision()
	case <-s.e.Server.StoppingNotify():
	case <-time.After(requestTimeout): // its drive hangs
	}
	return nil, 0
}

// RevisionOf returns the revision that a member has applied, or 0 if the member has stopped.
func RevisionOf(m Embedded) int64 {
	_, revision := m.Read(identityKey)
	return revision
}

// DumpOf returns the records of a member, or nil if it has stopped or has none yet.
func DumpOf(m Embedded) *Dump {
	kvs, revision := m.Read(root)
	if !slices.ContainsFunc(kvs, func(kv *mvccpb.KeyValue) bool { return string(kv.Key) == identityKey }) {
		return nil
	}
	slices.SortStableFunc(kvs, func(a, b *mvccpb.KeyValue) int { return cmp.Compare(a.ModRevision, b.ModRevision) })
	d := &Dump{Revision: revision}
	for _, kv := range kvs {
		if key := string(kv.Key); kv.Lease == 0 || strings.HasPrefix(key, apiTokensKey) {
			d.Records = append(d.Records, Record{key, kv.Value})
		}
	}
	return d
}

// Snapshot decodes the records.
func (d *Dump) Snapshot() (*registry.Snapshot, error) {
	kvs := map[string]*mvccpb.KeyValue{}
	for at, r := range d.Records {
		kvs[r.Key] = &mvccpb.KeyValue{Key: []byte(r.Key), Value: r.Value, ModRevision: int64(at + 1)}
	}
	s, err := new(decoder).decode(kvs, d.Revision)
	if err == nil {
		s.Dumped = true
	}
	return s, err
}

// Variables returns a VM's UEFI variables.
func (d *Dump) Variables(vm string) client.Variables {
	if at := slices.IndexFunc(d.Records, func(r Record) bool { return r.Key == variablesKey(vm) }); at >= 0 {
		return d.Records[at].Value
	}
	return nil
}

// Edition identifies the state of the defining records. When it changes, a new Dump is needed.
type Edition struct {
	generation uint64
	count      int
	revision   int64
}

// EditionOf returns the Edition of a view.
func EditionOf(s *registry.Snapshot) Edition {
	e := Edition{generation: s.Identity.Generation}
	for key, revision := range s.Mods {
		if isUnder(key, definitions) {
			e.count, e.revision = e.count+1, max(e.revision, revision)
		}
	}
	return e
}

// Limits of one transaction, well below those of etcd.
const (
	fillOps   = 100
	fillBytes = 256 << 10
)

// Fill writes a Dump into an empty etcd, as the records of this client's cluster. Nobody uses them before the next BeginGeneration.
func (c *Client) Fill(ctx context.Context, d *Dump) error {
	var ops []clientv3.Op
	var id registry.Identity
	size := 0
	for _, r := range d.Records {
		if r.Key == identityKey {
			_ = json.Unmarshal(r.Value, &id) // BeginGeneration needs none of its fields
			continue
		}
		if len(ops) == fillOps || size+len(r.Value) > fillBytes {
			if _, err := c.c.Txn(ctx).Then(ops...).Commit(); err != nil {
				return failed(err)
			}
			ops, size = nil, 0
		}
		lease, lasts, err := c.leaseFor(ctx, r)
		if err != nil {
			return err
		}
		if lasts {
			ops, size = append(ops, clientv3.OpPut(r.Key, string(r.Value), clientv3.WithLease(lease))), size+len(r.Value)
		}
	}
	id.ID = c.cfg.Cluster
	if _, err := c.c.Txn(ctx).Then(append(ops, clientv3.OpPut(identityKey, encode(id)))...).Commit(); err != nil {
		return failed(err)
	}
	return nil
}

// leaseFor returns a new lease for an API token that expires, and no lease for any other record. lasts is false if the token has expired.
func (c *Client) leaseFor(ctx context.Context, r Record) (_ clientv3.LeaseID, lasts bool, _ error) {
	var t client.APIToken
	if !strings.HasPrefix(r.Key, apiTokensKey) || json.Unmarshal(r.Value, &t) != nil || t.Expires.IsZero() {
		return clientv3.NoLease, true, nil
	}
	if time.Now().After(t.Expires) {
		return clientv3.NoLease, false, nil
	}
	lease, err := c.c.Grant(ctx, int64(time.Until(t.Expires)/time.Second)+1)
	if err != nil {
		return clientv3.NoLease, false, failed(err)
	}
	return lease.ID, true, nil
}

// SaveOrigin records that this cluster has recovered another one.
func (c *Client) SaveOrigin(ctx context.Context, s *registry.Snapshot, o client.Origin) error {
	return c.swap(ctx, s, originsKey+o.Cluster, o)
}
