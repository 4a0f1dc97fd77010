// SPDX-License-Identifier: Apache-2.0

package client

import (
	"context"
	"maps"
	"net/url"
	"slices"
)

// BackupSecrets is the encrypted part of a Backup: the requests that bring back all that has a secret.
type BackupSecrets struct {
	Archives     []ArchiveRequest       `json:"archives,omitempty"`
	Targets      []NotifyTarget         `json:"targets,omitempty"`
	Checks       []VMSecret             `json:"checks,omitempty"`
	FenceDevices map[string]FenceDevice `json:"fence_devices,omitempty"` // by server

	AddressAgents map[string][]AddressAgent `json:"address_agents,omitempty"` // by VM
}

// VMSecret is a secret of a VM's checks.
type VMSecret struct {
	VM string `json:"vm"`
	SecretRequest
}

// SecretItem names something that has a secret.
type SecretItem struct {
	Kind SecretKind `json:"kind"`
	Name string     `json:"name"` // VM/NAME for the secret of a check, and VM/ADDRESS for an address agent
}

// SecretKind says what a SecretItem is.
type SecretKind string

// The kinds of SecretItem.
const (
	SecretOfArchive SecretKind = "archive"
	SecretOfTarget  SecretKind = "target"
	SecretOfCheck   SecretKind = "secret"
	SecretOfFence   SecretKind = "fence-device"
	SecretOfAgent   SecretKind = "address-agent"
)

// CheckItem names a secret of a VM's checks.
func CheckItem(vm, secret string) SecretItem { return SecretItem{SecretOfCheck, vm + "/" + secret} }

// AgentItem names the agent of a routed address.
func AgentItem(vm string, a AddressAgent) SecretItem {
	return SecretItem{SecretOfAgent, vm + "/" + a.Address.String()}
}

// Items lists the contents.
func (s BackupSecrets) Items() (items []SecretItem) {
	for _, a := range s.Archives {
		items = append(items, SecretItem{SecretOfArchive, a.Name})
	}
	for _, t := range s.Targets {
		items = append(items, SecretItem{SecretOfTarget, t.Name})
	}
	for _, c := range s.Checks {
		items = append(items, CheckItem(c.VM, c.Name))
	}
	for _, host := range slices.Sorted(maps.Keys(s.FenceDevices)) {
		items = append(items, SecretItem{SecretOfFence, host})
	}
	for _, vm := range slices.Sorted(maps.Keys(s.AddressAgents)) {
		for _, a := range s.AddressAgents[vm] {
			items = append(items, AgentItem(vm, a))
		}
	}
	return items
}

// BackupWithSecrets is like Backup, and includes the secrets, encrypted to a public key.
func (c *Client) BackupWithSecrets(ctx context.Context, publicKey string) (b Backup, err error) {
	return b, c.call(ctx, "GET", "/cluster/backup?seal_to="+url.QueryEscape(publicKey), nil, &b)
}
