// SPDX-License-Identifier: Apache-2.0

package observe

import (
	"net/http"

	"tandem/client"
	"tandem/internal/cluster/registry"
)

// CheckFree refuses a name that a VM has.
func CheckFree(s *registry.Snapshot, name string) error {
	if err := s.Free(name); err != nil {
		return client.Failure{Code: http.StatusConflict, Reason: client.VMExists, Err: err}
	}
	return nil
}
