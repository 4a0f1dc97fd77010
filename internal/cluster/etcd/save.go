// SPDX-License-Identifier: Apache-2.0

package etcd

import (
	"cmp"
	"context"
	"crypto/rand"
	"fmt"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"tandem/client"
	"tandem/internal/cluster/condition"
	"tandem/internal/cluster/registry"
)

// owner is the part of a side record that names its VM, because a write may be under way while that VM is deleted. The record's own
// type does not know this field, so keepUnknown preserves it.
type owner struct {
	Made time.Time `json:"made"` // VM.Made
}

// storedSide returns a VM's side record as it is stored, or else one that only names the VM.
func storedSide(s *registry.Snapshot, key string, v registry.VM) []byte {
	if stored := s.Stored[key]; len(stored) > 0 {
		return stored
	}
	return []byte(encode(owner{v.Made}))
}

// SaveSide replaces one of a VM's registry.SideRecords. nil deletes it.
func (c *Client) SaveSide[T any](ctx context.Context, s *registry.Snapshot, v registry.VM, record *T) error {
	if now, exists := s.VM(v.Name); exists && !now.Is(v) {
		return ErrChanged
	}
	_, key := namedIn[T](s, v.Name)
	s.Stored[key] = storedSide(s, key, v)
	return c.Save(ctx, s, v.Name, record)
}

// Save replaces a record of which s has a map, such as an archive or a fence device, if it is unchanged since s was read. nil
// deletes it. It updates s too.
func (c *Client) Save[T any](ctx context.Context, s *registry.Snapshot, name string, record *T) error {
	all, key := namedIn[T](s, name)
	if record == nil {
		err := c.swap(ctx, s, key, nil)
		if err == nil {
			delete(all, name)
		}
		return err
	}
	err := c.swap(ctx, s, key, *record)
	if err == nil {
		all[name] = *record
	}
	return err
}

// namedIn returns the map of s that has the records of a type, and the key of one of them.
func namedIn[T any](s *registry.Snapshot, name string) (all map[string]T, key string) {
	for _, k := range kinds {
		if k.in == nil {
			continue
		}
		if all, is := k.in(s).(*map[string]T); is {
			return *all, root + k.prefix + name
		}
	}
	panic(fmt.Sprintf("etcd: a snapshot has no map of %T", all))
}

// AddFork records that a VM continues from data that may not be its newest. The caller sets only the fields of fork that describe that data.
func (c *Client) AddFork(ctx context.Context, s *registry.Snapshot, v registry.VM, fork registry.Fork) error {
	fork.ID, fork.Epoch, fork.Servers = rand.Text(), cmp.Or(fork.Epoch, s.Claims[v.Name].Epoch), s.Servers()
	return c.SaveSide(ctx, s, v, s.WithFork(v, fork))
}

// RestoreFork adds a fork that the records have lost, together with the claim that has followed it. Nobody knows any more
// what the other copies had then, so each of them may be newer.
func (c *Client) RestoreFork(ctx context.Context, s *registry.Snapshot, v registry.VM, id string, cl registry.Claim) error {
	forks, key := s.WithFork(v, registry.Fork{ID: id, Epoch: s.Claims[v.Name].Epoch, Servers: s.Servers()}), claimKey(v.Name)
	forksKey := root + "forks/" + v.Name
	s.Stored[forksKey] = storedSide(s, forksKey, v)
	return c.swapIf(ctx, s, []clientv3.Cmp{unchanged(key, s.Mods[key])}, forksKey, *forks, clientv3.OpPut(key, encode(toStored(cl))))
}

// SaveShutdown stores the record of a shutdown of the whole cluster. nil deletes it.
func (c *Client) SaveShutdown(ctx context.Context, s *registry.Snapshot, r *registry.Shutdown) error {
	var record any
	if r != nil {
		record = *r
	}
	err := c.swap(ctx, s, root+"power/shutdown", record)
	if err == nil {
		s.Shutdown = r
	}
	return err
}

// SaveNoted changes what is stored about conditions.
func (c *Client) SaveNoted(ctx context.Context, s *registry.Snapshot, m condition.Memory) error {
	return c.swap(ctx, s, root+"conditions/all", m)
}

// SaveOptions changes the settings of the cluster.
func (c *Client) SaveOptions(ctx context.Context, s *registry.Snapshot, o client.ClusterOptions) error {
	return c.swap(ctx, s, root+"options/all", o)
}
