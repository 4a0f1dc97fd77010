// SPDX-License-Identifier: Apache-2.0

package registry

// CheckSecrets are the passwords of a VM's checks. They are kept apart from the VM's record, which the API returns.
type CheckSecrets struct {
	ByName map[string]CheckSecret `json:"by_name"`
}

// CheckSecret is one password.
type CheckSecret struct {
	Value string `json:"value"`
	ID    string `json:"id"` // random, and new with each value, so that no result of a check outlives a change of its password
}

// SecretsOf returns a VM's secrets by name. The map must not be modified.
func (s *Snapshot) SecretsOf(v VM) map[string]CheckSecret {
	return s.CheckSecrets[v.Name].ByName
}
