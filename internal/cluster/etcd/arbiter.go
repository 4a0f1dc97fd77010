// SPDX-License-Identifier: Apache-2.0

package etcd

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"net/url"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"go.etcd.io/etcd/api/v3/mvccpb"
	clientv3 "go.etcd.io/etcd/client/v3"

	"tandem/client"
	"tandem/internal/cluster/registry"
	"tandem/internal/core/world"
	"tandem/internal/host/confine"
	"tandem/internal/machine/event"
)

func worldRecord(c registry.Claim) world.Record {
	return world.Record{Epoch: event.Epoch(c.Epoch), Owner: c.Owner, DiskGeneration: c.Disk, Backups: c.Backups}
}

var (
	vmName = regexp.MustCompile(`^[A-Za-z0-9_][A-Za-z0-9_.-]{0,62}$`)
	token  = regexp.MustCompile(`^[!-~]{1,128}$`)
)

// ValidName reports a name that a VM or a node may have.
func ValidName(s string) bool { return vmName.MatchString(s) }

// Arbiter is a world.Arbiter for one VM. A claim is one transaction: it is entered
// only if the record is still the one that was read, of the epoch before.
//
// It is made through all members of etcd at once, and the first answer counts: which
// of them is dead, silent or cut off from the others makes no difference then. The
// same claim entered twice is one.
type Arbiter struct {
	Via Provider // it may be replaced before the first use

	path, vm string // of the Config, which a node rewrites as members come and go
	id       string
	ties     TieDir
	timeout  time.Duration        // of one question to all members
	known    atomic.Pointer[held] // what was read or claimed last, for the claim that follows
	notes    sync.WaitGroup       // that are being written to our disk, and claims that are under way

	mu      sync.Mutex
	members map[string]*Client // by endpoint
	trusted []byte             // the CAs that they go by

	rehearsed string // the endpoint that answered the last Rehearse
}

// OpenArbiter names the record of vm in the etcd that the file at path describes.
func OpenArbiter(path, vm string) (*Arbiter, error) {
	if !vmName.MatchString(vm) {
		return nil, fmt.Errorf("etcd: %q is not a valid VM name: use at most 63 letters, digits, '-', '_' and '.'", vm)
	}
	cfg, err := LoadConfig(path)
	if err != nil {
		return nil, err
	}
	return &Arbiter{Via: Real{}, path: path, vm: vm, id: cfg.Cluster, ties: cfg.Ties, timeout: claimTimeout, members: map[string]*Client{}}, nil
}

// ID tells clusters apart: both sides of a pair must see the same.
func (a *Arbiter) ID() string { return a.id }

// Needs are what a claim opens.
func (a *Arbiter) Needs() confine.Needs {
	n := confine.Needs{Read: []string{filepath.Dir(a.path)}}
	cfg, err := LoadConfig(a.path)
	if err != nil {
		return n
	}
	n.Read = append(n.Read, cfg.CA, cfg.Cert, cfg.Key)
	if cfg.Ties != "" {
		n.Read = append(n.Read, string(cfg.Ties))
	}
	if cfg.Guard != "" {
		n.Write = []string{filepath.Dir(cfg.Guard)}
	}
	for _, at := range cfg.Endpoints {
		if u, err := url.Parse(at); err == nil {
			n.Host(u.Hostname())
		}
	}
	return n
}

// Close ends the connections.
func (a *Arbiter) Close() error {
	a.notes.Wait()
	a.mu.Lock()
	defer a.mu.Unlock()
	var errs []error
	for at, c := range a.members {
		errs = append(errs, c.Close())
		delete(a.members, at)
	}
	return errors.Join(errs...)
}

// Read implements world.Arbiter.
func (a *Arbiter) Read() (world.Record, error) {
	v, err := a.ask(func(ctx context.Context, c *Client) (v verdict, err error) {
		v.cur, err = c.claim(ctx, a.vm)
		return v, err
	})
	if err == nil {
		a.known.Store(&v.cur)
	}
	return worldRecord(v.cur.Claim), err
}

// Claim implements world.Arbiter.
func (a *Arbiter) Claim(epoch event.Epoch, owner string, gen uint64, backups ...string) (won bool, cur world.Record, err error) {
	if epoch == 0 || !token.MatchString(owner) {
		return false, cur, fmt.Errorf("etcd: claim epoch %d of VM %s for owner %q: epochs count from 1 and an owner is 1 to 128 printable characters", epoch, a.vm, owner)
	}
	known := held{}
	if k := a.known.Swap(nil); k != nil { // if it is wrong, it is so once
		known = *k
	}
	v, err := a.decide(registry.Claim{Epoch: uint64(epoch), Owner: owner, Disk: gen, Backups: strings.Join(backups, " ")}, known)
	if err == nil && v.won {
		a.known.Store(&v.cur) // so that the next claim of a primary needs no read either
		// From here on an etcd that doesn't know of this claim is one that forgot. Nobody waits
		// for our disk: if this host is lost before, so is the copy that has won. Should the
		// file not be writable, the daemon says so, which raises it every second.
		a.notes.Go(func() { v.guard.raise(v.cur.revision) })
	}
	if err != nil {
		return false, cur, fmt.Errorf("claim epoch %d of VM %s: %w", epoch, a.vm, err)
	}
	return v.won, worldRecord(v.cur.Claim), nil
}

// verdict is an answer of etcd, and what must not fall behind it.
type verdict struct {
	won   bool
	cur   held
	guard guard

	variables client.Variables
}

const (
	// claimTimeout is longer than an election: members without a leader keep a
	// question, and answer it when there is one again.
	claimTimeout = 5 * time.Second
	// askAgain is when a question is put once more beside those that are not answered:
	// one that was passed on to a leader that then died is lost.
	askAgain = 300 * time.Millisecond
)

// answer is what one member says, or why it says nothing.
type answer struct {
	verdict
	at  string
	err error
}

// ask puts a question to all members and returns the first answer. A connection that
// failed is not used for the next question, and who is asked is read again each time.
func (a *Arbiter) ask(question func(context.Context, *Client) (verdict, error)) (verdict, error) {
	return a.askUntil(context.Background(), question)
}

func (a *Arbiter) askUntil(ctx context.Context, question func(context.Context, *Client) (verdict, error)) (verdict, error) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if err := a.connect(); err != nil {
		return verdict{}, err
	}
	ctx, cancel := context.WithTimeout(ctx, a.timeout)
	defer cancel()
	failed := map[string]error{}
	defer a.drop(failed)
	var asked sync.WaitGroup
	defer asked.Wait()
	defer cancel()
	answers := make(chan answer, len(a.members)*(2+int(a.timeout/askAgain)))
	open := 0
	round := func() {
		for at, c := range a.members {
			open++ // also for one that has failed: it may have restarted, and be the only one that will ever answer
			asked.Go(func() {
				v, err := question(ctx, c)
				answers <- answer{v, at, err}
			})
		}
	}
	again := time.NewTicker(askAgain)
	defer again.Stop()
	for round(); open > 0; {
		select {
		case <-again.C:
			if ctx.Err() == nil {
				round()
			}
		case r := <-answers:
			open--
			if r.err == nil {
				delete(failed, r.at)
				return r.verdict, nil
			}
			failed[r.at] = cmp.Or(failed[r.at], r.err)
		}
	}
	return verdict{}, reason(failed)
}

// drop ends the connections that failed.
func (a *Arbiter) drop(failed map[string]error) {
	for at := range failed {
		a.members[at].Close()
		delete(a.members, at)
	}
}

// connect makes the connections that the node's file asks for.
func (a *Arbiter) connect() error {
	cfg, err := LoadConfig(a.path)
	if err != nil {
		return err
	}
	switch {
	case cfg.Cluster != a.id:
		return fmt.Errorf("etcd: %s now belongs to cluster %s, but this VM belongs to %s", a.path, cfg.Cluster, a.id)
	case len(cfg.Endpoints) == 0:
		return fmt.Errorf("etcd: %s lists no etcd member: restart tandem node, which writes the file again", a.path)
	}
	trusted, err := os.ReadFile(cfg.CA)
	if err != nil && cfg.CA != "" {
		return fmt.Errorf("etcd's CA: %w", err)
	}
	for at, c := range a.members {
		if !slices.Contains(cfg.Endpoints, at) || !bytes.Equal(trusted, a.trusted) {
			c.Close()
			delete(a.members, at)
		}
	}
	a.trusted = trusted
	for _, at := range cfg.Endpoints {
		if a.members[at] != nil {
			continue
		}
		one := cfg
		one.Endpoints = []string{at}
		if a.members[at], err = a.Via.Dial(one); err != nil {
			delete(a.members, at)
			return err
		}
		a.members[at].fence = nil
	}
	return nil
}

// reason says why no member answered: each error once, with who gave it.
func reason(failed map[string]error) error {
	members := slices.Sorted(maps.Keys(failed))
	var errs []error
	for _, at := range members {
		alike := slices.DeleteFunc(slices.Clone(members), func(other string) bool { return failed[other].Error() != failed[at].Error() })
		if alike[0] == at {
			errs = append(errs, fmt.Errorf("%s: %w", strings.Join(alike, ", "), failed[at]))
		}
	}
	return errors.Join(errs...)
}

func claimKey(vm string) string { return root + "claims/" + vm }

// held is a record with the revision that it was written in.
type held struct {
	registry.Claim
	revision int64
}

// claim reads the newest record.
func (c *Client) claim(ctx context.Context, vm string) (cur held, err error) {
	resp, err := c.transact(ctx, nil, []clientv3.Op{clientv3.OpGet(claimKey(vm))}, nil)
	if err != nil {
		return cur, err
	}
	return decodeHeld(vm, ranged(resp, 0).Kvs)
}

// decodeHeld reads what etcd says of a claim; nothing if there is none.
func decodeHeld(vm string, kvs []*mvccpb.KeyValue) (cur held, err error) {
	if len(kvs) == 0 {
		return cur, nil
	}
	if cur.Claim, err = decodeClaim(kvs[0].Value); err != nil {
		return held{}, fmt.Errorf("etcd: the claim of VM %s: %w", vm, err)
	}
	cur.revision = kvs[0].ModRevision
	return cur, nil
}

func decodeClaim(b []byte) (c registry.Claim, err error) {
	if err = json.Unmarshal(b, &c); err != nil || c.Epoch == 0 || !token.MatchString(c.Owner) {
		return registry.Claim{}, fmt.Errorf("the record is damaged (%.60q): stop both copies of the VM, then restore it", b)
	}
	return fromStored(c), nil
}

// tryClaim claims once. An error leaves the question open: the transaction may have
// been entered. Asked again, the record says who won. If the record was known, and is of
// the epoch before, it is not read again: the transaction compares it.
func (c *Client) tryClaim(ctx context.Context, vm string, want registry.Claim, known held) (won bool, cur held, err error) {
	if cur = known; cur.revision == 0 || cur.Reserved || cur.Epoch+1 != want.Epoch {
		if cur, err = c.claim(ctx, vm); err != nil {
			return false, cur, err
		}
	}
	if cur.Epoch+1 < want.Epoch {
		return false, cur, fmt.Errorf("etcd: the newest record is for epoch %d: epoch %d was never claimed here", cur.Epoch, want.Epoch-1)
	}
	if cur.Epoch < want.Epoch && cur.Reserved {
		return false, cur, ErrReserved
	}
	if cur.Epoch < want.Epoch {
		key := claimKey(vm)
		resp, err := c.transact(ctx, []clientv3.Cmp{c.ours(), unchanged(key, cur.revision)},
			[]clientv3.Op{clientv3.OpPut(key, encode(want))}, []clientv3.Op{clientv3.OpGet(key)})
		switch {
		case err != nil:
			// An answer that was lost is looked for at once.
			var back error
			if cur, back = c.claim(ctx, vm); back != nil || cur.Epoch < want.Epoch {
				return false, cur, errors.Join(err, back)
			}
		case resp.Succeeded:
			cur = held{want, resp.Header.Revision}
		default:
			if cur, err = decodeHeld(vm, ranged(resp, 0).Kvs); err != nil {
				return false, cur, err
			}
			if cur.Epoch+1 == want.Epoch { // a reservation was made or ended
				return c.tryClaim(ctx, vm, want, cur)
			}
			if cur.Epoch < want.Epoch { // what was known is not what is there
				return false, cur, fmt.Errorf("etcd: the record of epoch %d has changed", cur.Epoch)
			}
		}
	}
	return cur.Epoch == want.Epoch && cur.Owner == want.Owner, cur, nil
}

var _ world.Arbiter = (*Arbiter)(nil)
