// SPDX-License-Identifier: Apache-2.0

package vms

import (
	"cmp"
	"context"
	"encoding/json"
	"maps"
	"net/http"
	"slices"

	"tandem/client"
	"tandem/internal/base/seal"
	"tandem/internal/cluster/api"
	"tandem/internal/cluster/etcd"
	"tandem/internal/cluster/registry"
)

// backUpSecrets lists in a backup everything that has a secret. With a key, it also adds the secrets, encrypted with that key.
func (cr *Creator) backUpSecrets(ctx context.Context, c *etcd.Client, s *registry.Snapshot, b *client.Backup, key seal.PublicKey) error {
	ledger, err := c.Ledger(ctx)
	if err != nil {
		return err
	}
	all, unreadable := cr.Secrets(s, ledger.AllTargets(), registry.ParseVMs(b.VMs))
	if b.SecretItems = all.Items(); key == "" {
		return nil
	}
	if unreadable != nil {
		return api.Fail(http.StatusConflict, unreadable)
	}
	text, _ := json.Marshal(all) // it has nothing that could fail
	if b.Secrets, err = key.Seal(string(text)); err != nil {
		return api.Refuse("seal_to: %w; give an X25519 public key in Base64 for URLs, without padding", err)
	}
	return nil
}

// Secrets returns all that has a secret in a cluster and in some of its VMs. After an error, some of the secrets are missing from that.
func (cr *Creator) Secrets(s *registry.Snapshot, targets []client.NotifyTarget, vms []registry.VM) (_ client.BackupSecrets, unreadable error) {
	var err error
	open := func(sealed string) string {
		secret, err := cr.records.OpenSecret(sealed)
		unreadable = cmp.Or(unreadable, err)
		return secret
	}
	all := client.BackupSecrets{Targets: targets, FenceDevices: map[string]client.FenceDevice{}, AddressAgents: map[string][]client.AddressAgent{}}
	for _, h := range s.Nodes {
		if d, exists := s.FenceDevices[h.Name]; exists {
			all.FenceDevices[h.Name], err = d.Open(cr.records.OpenSecret)
			unreadable = cmp.Or(unreadable, err)
		}
	}
	for _, name := range slices.Sorted(maps.Keys(s.Archives)) {
		a := s.Archives[name]
		all.Archives = append(all.Archives, client.ArchiveRequest{Name: name, Address: a.Address, AppendOnly: a.AppendOnly, CA: &a.CA,
			Key: open(a.Key), AccessKey: open(a.AccessKey), SecretKey: open(a.SecretKey),
			ArchiveSettings: client.ArchiveSettings{Proxy: new(open(a.Proxy)), UploadRate: &a.UploadRate, DownloadRate: &a.DownloadRate, Interval: &a.Interval}})
	}
	for _, v := range vms {
		card, _ := v.Spec.Route()
		for _, address := range card.Addresses {
			if a := s.AgentOf(v, address); a.ID != "" {
				whole, err := a.Open(cr.records.OpenSecret)
				all.AddressAgents[v.Name], unreadable = append(all.AddressAgents[v.Name], whole), cmp.Or(unreadable, err)
			}
		}
		for _, name := range slices.Sorted(maps.Keys(s.SecretsOf(v))) {
			all.Checks = append(all.Checks, client.VMSecret{VM: v.Name, SecretRequest: client.SecretRequest{Name: name, Value: open(s.SecretsOf(v)[name].Value)}})
		}
	}
	return all, unreadable
}
