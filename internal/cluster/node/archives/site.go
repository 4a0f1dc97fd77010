// SPDX-License-Identifier: Apache-2.0

package archives

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"maps"
	"slices"
	"time"

	"tandem/client"
	"tandem/internal/cluster/etcd"
	"tandem/internal/cluster/registry"
	"tandem/internal/cluster/vmspec"
	"tandem/internal/core/history"
	"tandem/internal/services/archive"
)

// siteBackup is the backup of a cluster that each of its archives keeps. The definitions of the VMs are in their bases.
//
// It has the secrets that the archive's own VMs need, and the targets of notifications. It lacks those that would let the key of one
// archive open another, or switch the old servers off.
type siteBackup struct {
	VMs     map[string]siteVM    `json:"vms"`
	Secrets client.BackupSecrets `json:"secrets"`
	Lacks   []string             `json:"lacks,omitempty"` // the kinds of things that the cluster has, and that are left out

	time time.Time // of this version; zero if the archive has none
}

type siteVM struct {
	Archived bool `json:"archived,omitempty"` // in this archive
	On       bool `json:"on,omitempty"`
}

// SiteKeeper keeps a cluster's backup in its archives.
type SiteKeeper struct {
	*Rewinder
	stored map[string]storedSite // by the archive's ID
}

type storedSite struct {
	text []byte
	at   time.Time // when the archive was last seen to have it
}

// siteLife is how long the archive is trusted to keep a backup.
const siteLife = time.Hour

// NewSiteKeeper returns the controller of the cluster's backup.
func (rw *Rewinder) NewSiteKeeper() *SiteKeeper { return &SiteKeeper{Rewinder: rw} }

// Keep uploads the backups that have changed. Of the servers that are up, only the first does that.
func (k *SiteKeeper) Keep(ctx context.Context, c *etcd.Client, s *registry.Snapshot, now time.Time) (failed error) {
	servers := slices.DeleteFunc(s.ServerNames(), func(name string) bool { return !s.IsAlive(name) })
	if len(s.Archives) == 0 || len(servers) == 0 || servers[0] != k.Records.Self() {
		k.stored = nil
		return nil
	}
	ledger, err := c.Ledger(ctx)
	if err != nil {
		return err
	}
	stored := map[string]storedSite{}
	for name, r := range unsealed(k.Records, s).Archives {
		backup, keep, err := k.siteOf(s, name, ledger.AllTargets())
		text, _ := json.Marshal(backup) // it has nothing that could fail
		last := k.stored[r.ID]
		if err == nil && (!bytes.Equal(text, last.text) || now.Sub(last.at).Abs() > siteLife) {
			if err = storeSite(archive.RetryFor(ctx, archive.ShortRetry), r, s.Identity.ID, backup, keep); err == nil {
				last = storedSite{text, now}
			}
		}
		stored[r.ID], failed = last, errors.Join(failed, err)
	}
	k.stored = stored
	return failed
}

// siteOf returns the backup for an archive, and how long its old versions stay.
func (k *SiteKeeper) siteOf(s *registry.Snapshot, name string, targets []client.NotifyTarget) (b siteBackup, keep time.Duration, _ error) {
	var archived []registry.VM
	b.VMs, keep = map[string]siteVM{}, vmspec.Parse(client.Spec{}).Archive().Keep
	for _, v := range s.VMs {
		if settings := v.Spec.Archive(); !v.Deleted {
			if b.VMs[v.Name] = (siteVM{Archived: settings.Name == name, On: v.Power}); settings.Name == name {
				archived, keep = append(archived, v), max(keep, settings.Keep, settings.Daily)
			}
		}
	}
	all, err := k.Creator.Secrets(s, targets, archived)
	for kind, count := range map[string]int{"other archives": len(all.Archives) - 1, "fence devices": len(all.FenceDevices), "API tokens": len(s.Tokens)} {
		if count > 0 {
			b.Lacks = append(b.Lacks, kind)
		}
	}
	slices.Sort(b.Lacks)
	b.Secrets = client.BackupSecrets{Targets: all.Targets, Checks: all.Checks, AddressAgents: all.AddressAgents}
	return b, keep, err
}

// storeSite uploads a backup unless the archive has it. A cluster that has never written to an archive leaves no secrets there.
func storeSite(ctx context.Context, r registry.Archive, cluster string, b siteBackup, keep time.Duration) error {
	a, err := open(r, time.Time{})
	if err != nil {
		return err
	}
	var old json.RawMessage
	text, _ := json.Marshal(b) // it has nothing that could fail
	last, err := a.Site(ctx, cluster, archive.Forever, &old)
	writes := slices.ContainsFunc(slices.Collect(maps.Values(b.VMs)), func(v siteVM) bool { return v.Archived })
	if err != nil || last == 0 && !writes {
		return err
	}
	if !bytes.Equal(old, text) {
		err = a.NoteSite(ctx, cluster, max(archive.Now(), last+1), b)
	}
	if err == nil && !r.AppendOnly {
		_ = a.PruneSites(ctx, keep, time.Now()) // the pruning of the VMs reports what is in the way
	}
	return err
}

// readSite returns a cluster's backup as it was at a time, or the newest if that is zero or too early.
func readSite(ctx context.Context, a *archive.Archive, cluster string, at time.Time) (b siteBackup, err error) {
	var found history.Millis
	if !at.IsZero() {
		found, err = a.Site(ctx, cluster, archive.MillisOf(at), &b)
	}
	if err == nil && found == 0 {
		found, err = a.Site(ctx, cluster, archive.Forever, &b)
	}
	if found != 0 {
		b.time = archive.TimeOf(found)
	}
	return b, err
}

// SecretSetters are the handlers of the routes that add what has a secret.
type SecretSetters struct {
	Target func(ctx context.Context, name string, t client.NotifyTarget) (struct{}, error)
	Check  func(ctx context.Context, vm string, q client.SecretRequest) (struct{}, error)
	Agent  func(ctx context.Context, vm string, a client.AddressAgent) (struct{}, error)
}

// missingSecrets returns what adds each of those secrets that a cluster lacks. It never replaces one.
func (set SecretSetters) missingSecrets(s *registry.Snapshot, targets []client.NotifyTarget, all client.BackupSecrets) map[client.SecretItem]func(context.Context) (struct{}, error) {
	adders := map[client.SecretItem]func(context.Context) (struct{}, error){}
	for _, t := range all.Targets {
		if !slices.ContainsFunc(targets, func(own client.NotifyTarget) bool { return own.Name == t.Name }) {
			adders[client.SecretItem{Kind: client.SecretOfTarget, Name: t.Name}] = func(ctx context.Context) (struct{}, error) { return set.Target(ctx, t.Name, t) }
		}
	}
	for _, c := range all.Checks {
		if v, _ := s.VM(c.VM); s.SecretsOf(v)[c.Name].Value == "" {
			adders[client.CheckItem(c.VM, c.Name)] = func(ctx context.Context) (struct{}, error) { return set.Check(ctx, c.VM, c.SecretRequest) }
		}
	}
	for vm, agents := range all.AddressAgents {
		for _, a := range agents {
			if v, _ := s.VM(vm); s.AgentOf(v, a.Address).ID == "" {
				adders[client.AgentItem(vm, a)] = func(ctx context.Context) (struct{}, error) { return set.Agent(ctx, vm, a) }
			}
		}
	}
	return adders
}
