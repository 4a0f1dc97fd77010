// SPDX-License-Identifier: Apache-2.0

package vms

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"time"

	"tandem/client"
	"tandem/internal/base/seal"
	"tandem/internal/cluster/api"
	"tandem/internal/cluster/etcd"
	"tandem/internal/cluster/node/access"
	"tandem/internal/cluster/node/disks"
	"tandem/internal/cluster/node/processes"
	"tandem/internal/cluster/node/stores"
	"tandem/internal/cluster/observe"
	"tandem/internal/cluster/registry"
	"tandem/internal/cluster/specs"
)

// # Why does a VM restored from a cluster backup skip 1000 epochs?
//
// Switches and stores remember a VM's latest epoch and lock out older ones. The backup file cannot know how many
// failovers came after it was written.

// A cluster's backup is a file from which another cluster can create the same VMs with the same disks. It has no certificates,
// because the new cluster makes its own. Epochs continue where they were, because switches and devices remember them. A store
// reserves a disk for the VM of the old cluster, so a restore frees it. The store refuses that while the old VM is still
// running.

// Backup returns the definitions of all VMs and tokens. With a key, it includes the secrets.
func (cr *Creator) Backup(ctx context.Context, key seal.PublicKey) (client.Backup, error) {
	c, s, err := cr.records.Load(ctx)
	if err != nil {
		return client.Backup{}, err
	}
	b := definitionsOf(s)
	if err := cr.backUpSecrets(ctx, c, s, &b, key); err != nil {
		return client.Backup{}, err
	}
	b.Variables, err = cr.backUpVariables(ctx, registry.ParseVMs(b.VMs))
	return b, err
}

// BackupOf is Backup for records that are no longer in etcd. It has no secrets.
func BackupOf(d *etcd.Dump) (client.Backup, error) {
	s, err := d.Snapshot()
	if err != nil {
		return client.Backup{}, err
	}
	b := definitionsOf(s)
	b.Variables = map[string]client.Variables{}
	for _, v := range registry.ParseVMs(b.VMs) {
		if v.Spec.PCFirmware {
			b.Variables[v.Name] = d.Variables(v.Name)
		}
	}
	return b, nil
}

func definitionsOf(s *registry.Snapshot) client.Backup {
	b := client.Backup{Version: client.BackupVersion, Made: time.Now().UTC(), Cluster: s.Identity.ID, Epochs: map[string]uint64{}, VMs: []client.VM{}, Tokens: []client.APIToken{}, Schedules: map[string]client.Schedule{}, Copies: map[string]int{},
		Verifications: map[string]client.VerifyScheduleRequest{}}
	for _, v := range s.VMs {
		f := s.Provisioning(v)
		beingCreated := f != nil && len(f.New) > 0
		if v.Deleted || beingCreated {
			continue
		}
		b.VMs, b.Epochs[v.Name] = append(b.VMs, v.Text()), s.Claims[v.Name].Epoch
		if r := s.Schedule(v); r != nil {
			b.Schedules[v.Name] = observe.ScheduleOf(*r)
		}
		if plan := observe.VerificationOf(s, v); plan != nil && !plan.IsDefault {
			b.Verifications[v.Name] = client.VerifyScheduleRequest{Every: plan.Every, Rate: plan.Rate}
		}
		if copies := observe.DiskCopies(s, v); len(copies) > 0 {
			b.Copies[v.Name] = len(copies)
		}
		if s.Template(v) {
			b.Templates = append(b.Templates, v.Name)
		}
	}
	for _, id := range slices.Sorted(maps.Keys(s.Tokens)) {
		b.Tokens = append(b.Tokens, s.Tokens[id])
	}
	return b
}

// Restore creates one VM or token from a backup.
func (cr *Creator) Restore(ctx context.Context, q client.RestoreRequest) (any, error) {
	c, s, err := cr.records.Load(ctx)
	switch {
	case err != nil:
		return nil, err
	case q.Token != nil:
		return struct{}{}, restoreToken(ctx, c, *q.Token)
	case q.VM == nil:
		return nil, api.Refuse("nothing to restore: give a vm or a token from a cluster backup")
	}
	old := registry.ParseVM(*q.VM)
	if err := specs.CheckStored(old.Name, old.Spec); err != nil {
		return nil, api.Fail(http.StatusBadRequest, err)
	}
	if err := s.Free(old.Name); err != nil {
		return nil, api.Fail(http.StatusConflict, err)
	}
	if err := cmp.Or(specs.CheckCards(s, old), stores.CheckUnused(ctx, s, old.Name, old.Spec.Disks...)); err != nil {
		return nil, err
	}
	epoch := min(q.Epoch, maxEpoch) + observe.RestoreEpochs
	for _, d := range old.Spec.Disks {
		newest, err := stores.Inherit(ctx, q.Cluster, old.Name, d, q.Force)
		if err != nil {
			return nil, err
		}
		epoch = max(epoch, min(newest, maxEpoch))
	}
	for _, st := range s.Storage {
		for _, cl := range st.VMs[old.Name].Claims {
			epoch = max(epoch, min(cl.Epoch, maxEpoch))
		}
	}
	if err := c.BeginAfter(ctx, s, old.Name, epoch, processes.NewToken()); err != nil {
		return nil, err
	}
	v := registry.VM{Name: old.Name, Revision: 1, Asked: 1, Power: q.Start && old.Power, FT: old.FT, Made: old.Made, Spec: old.Spec, Detached: old.Detached,
		DiskChanges: old.DiskChanges, FormerSnapshots: old.FormerSnapshots, Succession: old.Succession, Variables: q.Variables}
	start, replicated := v.Power, len(v.Spec.ReplicatedDisks()) > 0
	v.Power = start && !replicated // A VM with replicated disks stays off until its newest copy has been chosen.
	if err := cr.register(ctx, c, s, v); err != nil {
		return nil, err
	}
	cr.records.RecordRequest(ctx, c, v.Name, 0, "restored from a backup; FT %v, started %v", v.FT, start)
	if err := restoreScheduleAndTemplate(ctx, c, s, v, q); err != nil || !replicated {
		return v, err
	}
	return cr.restoreReplicated(ctx, s, v, q.Copies, start)
}

// restoreReplicated gives a restored VM the newest copy of its replicated disks that the hosts have.
func (cr *Creator) restoreReplicated(ctx context.Context, s *registry.Snapshot, v registry.VM, had int, start bool) (registry.VM, error) {
	setPower := func(v *registry.VM) { v.Power, v.Asked = start, v.Revision }
	host, err := newestCopy(s, v, had)
	if err != nil {
		if start { // The VM can't start without a current copy, but the status then shows it as down.
			if _, err := cr.records.Change(ctx, v.Name, setPower); err != nil {
				return v, err
			}
		}
		if name := v.Spec.Archive().Name; name != "" && !slices.ContainsFunc(v.Spec.ReplicatedDisks(), func(d string) bool { return len(observe.HoldersOf(s, d)) > 0 }) {
			return v, api.Refuse("the definition is restored, but no host has its disks. If the old servers are lost, its data comes back with 'tandem archive restore %s --all --start'; "+
				"otherwise join them, run 'tandem delete %s' and restore again", name, v.Name)
		}
		return v, api.Refuse("the definition is restored, but the VM stays off: %w. Choose a copy from 'tandem disk list' with "+
			"'tandem start %s --from-stale HOST', or restore a snapshot", err, v.Name)
	}
	if err := cr.filler.DiskJobAt(ctx, s, host, v.Name, disks.DiskJob{Adopt: true}); err != nil {
		return v, err
	}
	return cr.records.Change(ctx, v.Name, setPower)
}

// restoreScheduleAndTemplate restores a VM's schedule and its mark as a template. The schedule's list of snapshots is dropped,
// because those were on the old hosts.
func restoreScheduleAndTemplate(ctx context.Context, c *etcd.Client, s *registry.Snapshot, v registry.VM, q client.RestoreRequest) (err error) {
	if r := q.Schedule; r != nil {
		err = c.SaveSide(ctx, s, v, &registry.Schedule{Every: r.Every, Keep: r.Keep, Next: r.Next})
	}
	if q.Template {
		err = errors.Join(err, c.SaveSide(ctx, s, v, &registry.Template{}))
	}
	return err
}

const maxEpoch = 1 << 40 // the highest epoch that is accepted from a backup file or a store

func restoreToken(ctx context.Context, c *etcd.Client, t client.APIToken) error {
	if _, ok := access.TokenOf(t); !ok || t.ID == "" || !etcd.ValidName(t.ID) {
		return api.Refuse("the token %q is damaged or has an unknown role", t.Name)
	}
	if !t.Expires.IsZero() && time.Now().After(t.Expires) {
		return api.Refuse("the token %s has expired", t.Name)
	}
	err := c.PutAPIToken(ctx, t)
	if errors.Is(err, etcd.ErrRevoked) {
		return client.Failure{Code: http.StatusConflict, Reason: client.TokenRevoked, Err: fmt.Errorf("the token %s was revoked in this cluster: create a new one", t.Name)}
	}
	return err
}

// backUpVariables returns the variables of all VMs that have any, by name.
func (cr *Creator) backUpVariables(ctx context.Context, vms []registry.VM) (all map[string]client.Variables, err error) {
	c, err := cr.records.Connected()
	if err != nil {
		return nil, err
	}
	for _, v := range vms {
		if !v.Spec.PCFirmware {
			continue
		}
		if all == nil {
			all = map[string]client.Variables{}
		}
		if all[v.Name], err = c.Variables(ctx, v.Name); err != nil {
			return nil, err
		}
	}
	return all, nil
}

// newestCopy finds the host whose copies of a VM's disks were current when its cluster was lost, or says why that is unknown.
//
// The rule: without the old cluster's records, the copy whose mark names the highest epoch is the newest. That holds only if all
// of the VM's copies are present, because a missing one may have a higher epoch, and only if no other copy names another owner of
// the same epoch, because only the lost records knew which owner won. had is the number of copies that the VM had.
func newestCopy(s *registry.Snapshot, v registry.VM, had int) (host string, err error) {
	var newest registry.Claim
	rival := ""
	copies, disks := 0, v.Spec.ReplicatedDisks()
	for _, h := range s.Nodes {
		files := s.Storage[h.Name].VMs[v.Name]
		if _, up := s.Alive[h.Name]; !up || !slices.ContainsFunc(disks, func(d string) bool { return files.HasAll([]string{d}) }) {
			continue
		}
		copies++
		switch {
		case len(files.Claims) == 0:
		case files.Claims[0].Epoch > newest.Epoch:
			newest, host, rival = files.Claims[0], h.Name, ""
		case files.Claims[0].Epoch == newest.Epoch && files.Claims[0] != newest:
			rival = h.Name
		}
	}
	if v.FT {
		had = max(had, 2)
	}
	switch {
	case copies < had:
		return "", fmt.Errorf("some hosts that had its replicated disks are missing, so the newest copy is unknown "+
			"(to use it, join those hosts, run 'tandem delete %s' and restore again)", v.Name)
	case rival != "":
		return "", fmt.Errorf("%s and %s both tried to continue it without the other, and only the lost cluster knew which of them did", host, rival)
	case !s.Storage[host].VMs[v.Name].HasAll(disks):
		return "", errors.New("no host has a complete set of its newest replicated disks")
	}
	return host, nil
}
