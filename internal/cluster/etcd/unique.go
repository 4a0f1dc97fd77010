// SPDX-License-Identifier: Apache-2.0

package etcd

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"tandem/client"
	"tandem/internal/cluster/registry"
)

// Rules say what only one record may have, such as an address or a disk. Each method compares a record that is about to be stored
// with the others in s. It reports whether the record takes anything of that kind which its stored form lacks, and returns an
// error if that is not free.
type Rules interface {
	VM(ctx context.Context, s *registry.Snapshot, v registry.VM) (takes bool, _ error)
	Node(s *registry.Snapshot, n client.Node) (takes bool, _ error)
	Agents(s *registry.Snapshot, vm string, r registry.AddressAgents) (takes bool, _ error)
}

// Enforce applies rules to all later writes of the client. It must be called before the client is shared.
func (c *Client) Enforce(r Rules) { c.rules = r }

// ruled are the prefixes of the records that Rules compare.
var ruled = []string{"vms/", "nodes/", "address-agents/"}

// check applies the client's rules to a record.
func (c *Client) check(ctx context.Context, s *registry.Snapshot, key string, record any) (takes bool, _ error) {
	if c.rules == nil {
		return false, nil
	}
	switch r := record.(type) {
	case registry.VM:
		return c.rules.VM(ctx, s, r)
	case client.Node:
		return c.rules.Node(s, r)
	case registry.AddressAgents:
		return c.rules.Agents(s, strings.TrimPrefix(key, agentsKey), r)
	}
	return false, nil
}

// swapIf is swap with further conditions.
//
// A record that takes something unique is stored only if none of the records that it was compared with has been written since.
// Otherwise it is compared with the new ones, so that simultaneous requests fail only if they really want the same thing.
func (c *Client) swapIf(ctx context.Context, s *registry.Snapshot, also []clientv3.Cmp, key string, v any, more ...clientv3.Op) error {
	for others := s; ; {
		takes, err := c.check(ctx, others, key, v)
		if err != nil {
			return err
		}
		if !takes {
			return c.replace(ctx, s, also, key, v, more...)
		}
		when, checked := slices.Clone(also), others.Revision
		for _, prefix := range ruled {
			when = append(when, clientv3.Compare(clientv3.ModRevision(root+prefix), "<", checked+1).WithPrefix())
		}
		if err := c.replace(ctx, s, when, key, v, more...); !errors.Is(err, ErrChanged) {
			return err
		}
		if others, err = c.Current(ctx); err != nil {
			return err
		}
		if others.Mods[key] != s.Mods[key] || !ruledChangedSince(others, checked) {
			return ErrChanged
		}
	}
}

func ruledChangedSince(s *registry.Snapshot, revision int64) bool {
	for key, written := range s.Mods {
		if written > revision && isUnder(key, ruled) {
			return true
		}
	}
	return false
}

const (
	joiningKey = root + "joining/"
	// joinTime is how long a name stays reserved for a host that was admitted, and has not stored its record yet.
	joinTime = 2 * time.Minute
)

// ReserveName keeps a name for the host that joins with the address peer, so that no second host gets a certificate for that name.
func (c *Client) ReserveName(ctx context.Context, name, peer string) error {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	holder, revision, err := c.value(ctx, joiningKey+name)
	if err != nil {
		return err
	}
	if len(holder) == 0 || string(holder) == peer {
		var lease *clientv3.LeaseGrantResponse
		if lease, err = c.c.Grant(ctx, int64(joinTime/time.Second)); err != nil {
			return failed(err)
		}
		err = c.writeIfAll(ctx, []clientv3.Cmp{absent(root + "nodes/" + name), unchanged(joiningKey+name, revision)},
			clientv3.OpPut(joiningKey+name, peer, clientv3.WithLease(lease.ID)))
		if !errors.Is(err, ErrChanged) {
			return err
		}
	}
	return fmt.Errorf("another host is joining as %s: choose another name, or try again in two minutes if that host has given up", name)
}

// ReleaseName ends a host's reservation after its join has failed.
func (c *Client) ReleaseName(ctx context.Context, name, peer string) error {
	holder, revision, err := c.value(ctx, joiningKey+name)
	if err != nil || string(holder) != peer {
		return err
	}
	return c.writeIf(ctx, unchanged(joiningKey+name, revision), clientv3.OpDelete(joiningKey+name))
}
