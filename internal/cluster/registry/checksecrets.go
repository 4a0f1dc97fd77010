// SPDX-License-Identifier: Apache-2.0

package registry

import (
	"time"

	"tandem/client"
)

// CheckSecrets are the passwords of a VM's checks. They are kept apart from the VM's record, which the API returns.
type CheckSecrets struct {
	Made   time.Time              `json:"made"` // VM.Made
	ByName map[string]CheckSecret `json:"by_name"`
}

// CheckSecret is one password.
type CheckSecret struct {
	Value string `json:"value"`
	ID    string `json:"id"` // random, and new with each value, so that no result of a check outlives a change of its password
}

// SecretsOf returns a VM's secrets by name. The map must not be modified.
func (s *Snapshot) SecretsOf(v client.VM) map[string]CheckSecret {
	if r := s.CheckSecrets[v.Name]; r.Made.Equal(v.Made) {
		return r.ByName
	}
	return nil
}
