// SPDX-License-Identifier: Apache-2.0

package etcd

import (
	"cmp"
	"context"
	"crypto/rand"

	clientv3 "go.etcd.io/etcd/client/v3"

	"tandem/client"
	"tandem/internal/cluster/condition"
	"tandem/internal/cluster/registry"
)

// SaveFilling stores the record of a create, clone or restore that is writing a VM's disks. nil deletes it.
func (c *Client) SaveFilling(ctx context.Context, s *registry.Snapshot, vm string, f *registry.Filling) error {
	return saveBeside(ctx, c, s, s.Fillings, "fillings/", vm, f)
}

// SaveSchedule stores a VM's schedule of snapshots. nil deletes it.
func (c *Client) SaveSchedule(ctx context.Context, s *registry.Snapshot, vm string, r *registry.Schedule) error {
	return saveBeside(ctx, c, s, s.Schedules, "schedules/", vm, r)
}

// SaveTemplate marks a VM as a template. nil removes the mark.
func (c *Client) SaveTemplate(ctx context.Context, s *registry.Snapshot, vm string, t *registry.Template) error {
	return saveBeside(ctx, c, s, s.Templates, "templates/", vm, t)
}

// SaveVerification stores when a VM's disks are verified, and the last result.
func (c *Client) SaveVerification(ctx context.Context, s *registry.Snapshot, vm string, r *registry.Verification) error {
	return saveBeside(ctx, c, s, s.Verifications, "verifications/", vm, r)
}

// SaveProof stores the results of the tests of a VM.
func (c *Client) SaveProof(ctx context.Context, s *registry.Snapshot, vm string, p *registry.Proof) error {
	return saveBeside(ctx, c, s, s.Proofs, "proofs/", vm, p)
}

// SaveCheckSecrets changes the passwords of a VM's checks.
func (c *Client) SaveCheckSecrets(ctx context.Context, s *registry.Snapshot, vm string, r *registry.CheckSecrets) error {
	return saveBeside(ctx, c, s, s.CheckSecrets, "check-secrets/", vm, r)
}

// SaveAddressAgents stores the agents of a VM's routed addresses. nil deletes them.
func (c *Client) SaveAddressAgents(ctx context.Context, s *registry.Snapshot, vm string, r *registry.AddressAgents) error {
	return saveBeside(ctx, c, s, s.AddressAgents, "address-agents/", vm, r)
}

// SaveArchiveCheck stores when a restore of a VM was last rehearsed, and the result.
func (c *Client) SaveArchiveCheck(ctx context.Context, s *registry.Snapshot, vm string, r *registry.ArchiveCheck) error {
	return saveBeside(ctx, c, s, s.ArchiveChecks, "archive-checks/", vm, r)
}

// SaveArchive stores the record of an archive. nil deletes the record, but not the archive.
func (c *Client) SaveArchive(ctx context.Context, s *registry.Snapshot, name string, a *registry.Archive) error {
	return saveBeside(ctx, c, s, s.Archives, "archives/", name, a)
}

// AddFork records that a VM continues from data that may not be its newest. The caller sets only the fields of fork that describe that data.
func (c *Client) AddFork(ctx context.Context, s *registry.Snapshot, v client.VM, fork registry.Fork) error {
	fork.ID, fork.Epoch, fork.Servers = rand.Text(), cmp.Or(fork.Epoch, s.Claims[v.Name].Epoch), s.Servers()
	return saveBeside(ctx, c, s, s.Forks, "forks/", v.Name, s.WithFork(v, fork))
}

// RestoreFork adds a fork that the records have lost, together with the claim that has followed it. Nobody knows any more
// what the other copies had then, so each of them may be newer.
func (c *Client) RestoreFork(ctx context.Context, s *registry.Snapshot, v client.VM, id string, cl registry.Claim) error {
	forks, key := s.WithFork(v, registry.Fork{ID: id, Epoch: s.Claims[v.Name].Epoch, Servers: s.Servers()}), claimKey(v.Name)
	return c.swapIf(ctx, s, []clientv3.Cmp{unchanged(key, s.Mods[key])}, root+"forks/"+v.Name, *forks, clientv3.OpPut(key, encode(toStored(cl))))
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

// saveBeside replaces a record if it is unchanged since s was read, and updates all, which is the map of s that has the record.
func saveBeside[T any](ctx context.Context, c *Client, s *registry.Snapshot, all map[string]T, kind, vm string, v *T) error {
	var record any
	if v != nil {
		record = *v
	}
	if err := c.swap(ctx, s, root+kind+vm, record); err != nil {
		return err
	}
	if v == nil {
		delete(all, vm)
	} else {
		all[vm] = *v
	}
	return nil
}

// SaveOptions changes the settings of the cluster.
func (c *Client) SaveOptions(ctx context.Context, s *registry.Snapshot, o client.ClusterOptions) error {
	return c.swap(ctx, s, root+"options/all", o)
}

// SaveFenceDevice stores the fence device of a server. nil deletes it.
func (c *Client) SaveFenceDevice(ctx context.Context, s *registry.Snapshot, host string, d *registry.FenceDevice) error {
	return saveBeside(ctx, c, s, s.FenceDevices, "fence-devices/", host, d)
}
