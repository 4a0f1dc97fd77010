// SPDX-License-Identifier: Apache-2.0

package etcd

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"time"

	"go.etcd.io/etcd/api/v3/mvccpb"
	clientv3 "go.etcd.io/etcd/client/v3"

	"tandem/client"
	"tandem/internal/cluster/registry"
)

const agentsKey = root + "address-agents/"

// Load is like Current, but the caller may change any part of the result.
func (c *Client) Load(ctx context.Context) (*registry.Snapshot, error) {
	if err := c.confirm(ctx); err != nil {
		return nil, err
	}
	v := &c.view
	v.mu.Lock()
	shared, err := v.snapshot()
	revision := v.revision
	v.mu.Unlock()
	if err != nil {
		return nil, err
	}
	s := shared.DeepClone()
	s.Revision = revision
	return s, nil
}

// read returns the cluster's identity and the records under some prefixes, by key.
func (c *Client) read(ctx context.Context, prefixes []string) (_ map[string]*mvccpb.KeyValue, revision int64, _ error) {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	var gets []clientv3.Op
	for _, p := range prefixes {
		gets = append(gets, clientv3.OpGet(root+p, clientv3.WithPrefix()))
	}
	resp, err := c.transact(ctx, nil, gets, nil)
	if err != nil {
		return nil, 0, err
	}
	kvs := map[string]*mvccpb.KeyValue{}
	for _, r := range resp.Responses {
		for _, kv := range r.GetResponseRange().GetKvs() {
			kvs[string(kv.Key)] = kv
		}
	}
	return kvs, resp.Header.Revision, nil
}

func isUnder(key string, prefixes []string) bool {
	name, ours := strings.CutPrefix(key, root)
	return ours && slices.ContainsFunc(prefixes, func(p string) bool { return strings.HasPrefix(name, p) })
}

// ChangedVMs returns the names of the VMs whose own records differ between two snapshots. only is false if other records differ too.
func ChangedVMs(earlier, later *registry.Snapshot) (vms map[string]bool, only bool) {
	if earlier.Identity != later.Identity || earlier.Revision > later.Revision {
		return nil, false
	}
	vms = map[string]bool{}
	for _, mods := range []map[string]int64{earlier.Mods, later.Mods} {
		for key := range mods {
			if earlier.Mods[key] == later.Mods[key] {
				continue
			}
			if !isUnder(key, ofOneVM) {
				return nil, false
			}
			vms[strings.Split(strings.TrimPrefix(key, root), "/")[1]] = true
		}
	}
	return vms, true
}

// ErrChanged says that a record was changed by someone else since it was read.
var ErrChanged = errors.New("it was changed by someone else at the same time: try again")

// swap replaces a record that is still as in the snapshot; nil removes it.
func (c *Client) swap(ctx context.Context, s *registry.Snapshot, key string, v any, more ...clientv3.Op) error {
	return c.swapIf(ctx, s, nil, key, v, more...)
}

// replace is swapIf without the Rules. The fields of the record that this release does not know stay as they are.
func (c *Client) replace(ctx context.Context, s *registry.Snapshot, also []clientv3.Cmp, key string, v any, more ...clientv3.Op) error {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	if holder, ok := v.(registry.SecretHolder); ok {
		sealed, err := registry.ChangeSecrets(holder, s.Trust.Seal)
		if err != nil {
			return err
		}
		v, also = sealed, append(also, sameTrust(s))
	}
	op := clientv3.OpDelete(key)
	if v != nil {
		op = clientv3.OpPut(key, keepUnknown(s.Stored[key], v))
	}
	resp, err := c.transact(ctx, append(also, c.ours(), unchanged(key, s.Mods[key])), append([]clientv3.Op{op}, more...), nil)
	switch {
	case err != nil:
		return err
	case !resp.Succeeded:
		return ErrChanged
	}
	s.Mods[key], s.Stored[key] = resp.Header.Revision, op.ValueBytes()
	if v == nil {
		delete(s.Mods, key)
		delete(s.Stored, key)
	}
	return nil
}

// SaveNode changes a member's record.
func (c *Client) SaveNode(ctx context.Context, s *registry.Snapshot, n client.Node) error {
	return c.swap(ctx, s, root+"nodes/"+n.Name, n)
}

// SaveDeadNode is SaveNode for a server that is known to be off. Its last report ends at once, and not with its lease.
func (c *Client) SaveDeadNode(ctx context.Context, s *registry.Snapshot, n client.Node) error {
	return c.swap(ctx, s, root+"nodes/"+n.Name, n, clientv3.OpDelete(aliveKey(n.Name)))
}

// SaveTrust changes by which CAs nodes know each other, and removes the records of nodes that
// are not trusted any more.
func (c *Client) SaveTrust(ctx context.Context, s *registry.Snapshot, t registry.Trust, out ...string) error {
	var more []clientv3.Op
	for _, name := range out {
		more = append(more, clientv3.OpDelete(root+"nodes/"+name), clientv3.OpDelete(inventoriesKey+name), clientv3.OpDelete(root+"fence-devices/"+name),
			clientv3.OpDelete(joiningKey+name))
		if name != c.cfg.Node { // this transaction may change its own fence
			more = append(more, clientv3.OpDelete(fencesKey+name))
		}
	}
	return c.swap(ctx, s, trustKey, t, more...)
}

// CreateVM makes a VM; it fails if there is one of that name.
func (c *Client) CreateVM(ctx context.Context, s *registry.Snapshot, v registry.VM, secrets registry.Secrets) error {
	if err := s.Free(v.Name); err != nil {
		return err
	}
	secrets, err := registry.ChangeSecrets(secrets, s.Trust.Seal) // if a rotation overtakes this, the VM's start replaces them
	if err != nil {
		return err
	}
	err = c.swap(ctx, s, root+"vms/"+v.Name, v,
		append(dropDiscards(s, v), dropEvents(v.Name), dropDays(v.Name), putVariables(v.Name, v.Variables), clientv3.OpPut(root+"secrets/"+v.Name, encode(secrets)))...)
	if errors.Is(err, ErrChanged) {
		if now, _ := c.Current(ctx); now != nil { // without it, the first error says enough
			if other, exists := now.VM(v.Name); exists && !other.Is(v) {
				return client.Failure{Code: http.StatusConflict, Err: now.Free(v.Name)}
			}
		}
	}
	return err
}

// SaveVM changes what is wanted.
func (c *Client) SaveVM(ctx context.Context, s *registry.Snapshot, v registry.VM) error {
	return c.swap(ctx, s, root+"vms/"+v.Name, v, dropDiscards(s, v)...)
}

// SaveMovedVM is SaveVM for a VM that has begun to use another disk. Its record must say so whatever the Rules are.
func (c *Client) SaveMovedVM(ctx context.Context, s *registry.Snapshot, v registry.VM) error {
	return c.replace(ctx, s, nil, root+"vms/"+v.Name, v, dropDiscards(s, v)...)
}

// SaveVMAndAgents is SaveVM, and replaces the VM's address agents in the same transaction. Their secrets must be those of s.
func (c *Client) SaveVMAndAgents(ctx context.Context, s *registry.Snapshot, v registry.VM, agents []registry.AddressAgent) error {
	key := agentsKey + v.Name
	op := clientv3.OpDelete(key)
	if len(agents) > 0 {
		op = clientv3.OpPut(key, keepUnknown(storedSide(s, key, v), registry.AddressAgents{Agents: agents}))
	}
	return c.swapIf(ctx, s, []clientv3.Cmp{unchanged(key, s.Mods[key])}, root+"vms/"+v.Name, v, append(dropDiscards(s, v), op)...)
}

// SaveVMOfClaim is SaveVM, if the VM's claim is still that of the snapshot too.
func (c *Client) SaveVMOfClaim(ctx context.Context, s *registry.Snapshot, v registry.VM) error {
	claim := unchanged(claimKey(v.Name), s.Mods[claimKey(v.Name)])
	return c.swapIf(ctx, s, []clientv3.Cmp{claim}, root+"vms/"+v.Name, v, dropDiscards(s, v)...)
}

// ForgetVM removes all of a VM but its claim and its events.
func (c *Client) ForgetVM(ctx context.Context, s *registry.Snapshot, name string) error {
	ops := []clientv3.Op{putVariables(name, nil), dropDays(name), clientv3.OpDelete(root+"copies/"+name+"/", clientv3.WithPrefix())}
	for _, prefix := range append([]string{"secrets/", "states/"}, sides...) {
		ops = append(ops, clientv3.OpDelete(root+prefix+name))
	}
	return c.swap(ctx, s, root+"vms/"+name, nil, ops...)
}

// Secrets reads a VM's certificates.
func (c *Client) Secrets(ctx context.Context, vm string) (s registry.Secrets, err error) {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	resp, err := c.transact(ctx, nil, []clientv3.Op{clientv3.OpGet(root + "secrets/" + vm)}, nil)
	if err != nil {
		return s, err
	}
	kvs := ranged(resp, 0).Kvs
	if len(kvs) == 0 {
		return s, fmt.Errorf("etcd: VM %s has no certificates", vm)
	}
	return s, json.Unmarshal(kvs[0].Value, &s)
}

// RenewSecrets replaces a VM's certificates that were made in an earlier round, and returns
// those that are there then.
func (c *Client) RenewSecrets(ctx context.Context, vm string, next registry.Secrets) (registry.Secrets, error) {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	key := root + "secrets/" + vm
	resp, err := c.transact(ctx, nil, []clientv3.Op{clientv3.OpGet(key)}, nil)
	if err != nil {
		return next, err
	}
	var is registry.Secrets
	kvs := ranged(resp, 0).Kvs
	if len(kvs) == 0 {
		return next, fmt.Errorf("etcd: VM %s has no certificates", vm)
	}
	if err := json.Unmarshal(kvs[0].Value, &is); err != nil || is.Round >= next.Round {
		return is, err
	}
	resp, err = c.transact(ctx, []clientv3.Cmp{c.ours(), unchanged(key, kvs[0].ModRevision)}, []clientv3.Op{clientv3.OpPut(key, encode(next))}, nil)
	if err == nil && !resp.Succeeded {
		err = ErrChanged
	}
	return next, err
}

// SaveState changes what was done about a VM, if its claim is still that of the
// snapshot: only the owner of the epoch acts.
func (c *Client) SaveState(ctx context.Context, s *registry.Snapshot, vm string, st registry.State) error {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	key := root + "states/" + vm
	resp, err := c.transact(ctx, []clientv3.Cmp{c.ours(), unchanged(key, s.Mods[key]), unchanged(claimKey(vm), s.Mods[claimKey(vm)])},
		[]clientv3.Op{clientv3.OpPut(key, keepUnknown(s.Stored[key], st))}, nil)
	switch {
	case err != nil:
		return err
	case !resp.Succeeded:
		return ErrChanged
	}
	s.Mods[key] = resp.Header.Revision
	s.States[vm] = st
	return nil
}

// SaveCopy writes what a node sees of its own process; nobody else writes it.
func (c *Client) SaveCopy(ctx context.Context, vm, node string, copy registry.Copy) error {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	resp, err := c.transact(ctx, []clientv3.Cmp{c.ours()}, []clientv3.Op{clientv3.OpPut(root+"copies/"+vm+"/"+node, encode(copy))}, nil)
	if err == nil && !resp.Succeeded {
		err = ErrForgot
	}
	return err
}

// HasCopy reports whether the records have exactly what SaveCopy would write.
func HasCopy(s *registry.Snapshot, vm, node string, c registry.Copy) bool {
	return string(s.Stored[root+"copies/"+vm+"/"+node]) == encode(c)
}

// BeginAfter has the epochs of a VM go on after one that another cluster has used: stores and
// switches remember it.
func (c *Client) BeginAfter(ctx context.Context, s *registry.Snapshot, vm string, epoch uint64, token string) error {
	if s.Claims[vm].Epoch >= epoch {
		return nil
	}
	claim := registry.Claim{Epoch: epoch, Owner: token, Node: c.cfg.Node}
	err := c.swap(ctx, s, claimKey(vm), claim)
	if err == nil {
		s.Claims[vm] = claim
	}
	return err
}

// TakeEpoch claims an epoch for nobody, so that no copy of an older one can go on.
func (c *Client) TakeEpoch(ctx context.Context, vm string, epoch uint64, token string) error {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	won, cur, err := c.tryClaim(ctx, vm, registry.Claim{Epoch: epoch, Owner: token, Node: c.cfg.Node}, held{})
	switch {
	case err != nil:
		return err
	case !won:
		return fmt.Errorf("epoch %d is owned by %s: %w", cur.Epoch, cur.Owner, ErrChanged)
	}
	return c.guard.raise(cur.revision)
}

// PutToken lets hosts that know the secret of a hash join, for some time.
func (c *Client) PutToken(ctx context.Context, hash string, life time.Duration) error {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	lease, err := c.c.Grant(ctx, int64(life/time.Second))
	if err != nil {
		return failed(err)
	}
	_, err = c.transact(ctx, []clientv3.Cmp{c.ours()}, []clientv3.Op{clientv3.OpPut(tokensKey+hash, "1", clientv3.WithLease(lease.ID))}, nil)
	return err
}

const tokensKey = root + "tokens/"

// DropTokens lets nobody join who knows a secret of before.
func (c *Client) DropTokens(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	_, err := c.transact(ctx, []clientv3.Cmp{c.ours()}, []clientv3.Op{clientv3.OpDelete(tokensKey, clientv3.WithPrefix())}, nil)
	return err
}

// HasToken reports whether a secret of that hash lets a host join.
func (c *Client) HasToken(ctx context.Context, hash string) (bool, error) {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	resp, err := c.transact(ctx, nil, []clientv3.Op{clientv3.OpGet(tokensKey + hash)}, nil)
	if err != nil {
		return false, err
	}
	return len(ranged(resp, 0).Kvs) == 1, nil
}

// PutAPIToken keeps a token, for as long as it is good.
func (c *Client) PutAPIToken(ctx context.Context, t client.APIToken) error {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	var opts []clientv3.OpOption
	if !t.Expires.IsZero() {
		lease, err := c.c.Grant(ctx, int64(time.Until(t.Expires)/time.Second)+1)
		if err != nil {
			return failed(err)
		}
		opts = append(opts, clientv3.WithLease(lease.ID))
	}
	revoked := revokedKey + t.ID
	resp, err := c.transact(ctx, []clientv3.Cmp{c.ours(), clientv3.Compare(clientv3.ModRevision(revoked), "=", 0)},
		[]clientv3.Op{clientv3.OpPut(root+"api-tokens/"+t.ID, encode(t), opts...)}, []clientv3.Op{clientv3.OpGet(revoked)})
	switch {
	case err != nil || resp.Succeeded:
		return err
	case len(ranged(resp, 0).Kvs) > 0:
		return ErrRevoked
	}
	return ErrForgot
}

// revokedKey has an empty record for each token that was revoked, so that no cluster backup brings the token back.
const revokedKey = root + "revoked-tokens/"

// ErrRevoked says that a token can't be stored again.
var ErrRevoked = errors.New("the token was revoked")

// DropAPIToken revokes a token, and reports whether there was one.
func (c *Client) DropAPIToken(ctx context.Context, id string) (bool, error) {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	key := root + "api-tokens/" + id
	resp, err := c.transact(ctx, []clientv3.Cmp{c.ours(), clientv3.Compare(clientv3.ModRevision(key), ">", 0)},
		[]clientv3.Op{clientv3.OpDelete(key), clientv3.OpPut(revokedKey+id, "{}")}, nil)
	if err != nil {
		return false, err
	}
	return resp.Succeeded, nil
}
